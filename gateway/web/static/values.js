// The table of live values. It follows them through the management API, with the page's session.
"use strict";
(() => {
  const form = document.getElementById("watch");
  const { filter, named } = form.elements;
  const table = document.querySelector(".values");
  const watching = document.getElementById("watching");
  const LEVELS = { good: "good", uncertain: "warn", stale: "warn" };
  const byName = new Intl.Collator(undefined, { numeric: true }).compare;
  const sources = new Map();
  let address = "";

  const call = async (method, url, body) => {
    const headers = { "X-CSRF-Token": form.dataset.token };
    const response = await fetch(url, { method, headers, body, keepalive: method === "DELETE" }).catch(() => {
      throw new Error("No connection to the gateway");
    });
    const answer = await response.json();
    if (!response.ok) throw Object.assign(new Error(answer.error), { status: response.status });
    return answer.result;
  };

  const add = (parent, tag, properties) => parent.appendChild(Object.assign(document.createElement(tag), properties));

  // Keeps the children in the order of their names, after the first one, which is a heading.
  const insert = (parent, tag, name) => {
    let [low, high] = [1, parent.children.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (byName(name, parent.children[middle].dataset.name) < 0) high = middle;
      else low = middle + 1;
    }
    const element = parent.insertBefore(document.createElement(tag), parent.children[low] ?? null);
    element.dataset.name = name;
    return element;
  };

  const rowOf = ({ source, name }) => {
    if (!sources.has(source)) {
      const body = insert(table, "tbody", source);
      add(add(body, "tr"), "th", { scope: "rowgroup", colSpan: 5, textContent: source });
      sources.set(source, { body, rows: new Map() });
    }
    const { body, rows } = sources.get(source);
    if (!rows.has(name)) {
      const row = insert(body, "tr", name);
      add(row, "th", { scope: "row", textContent: name || "message" });
      add(row, "td", { className: "num" });
      add(row, "td");
      add(add(row, "td"), "span");
      add(row, "td", { className: "num" });
      rows.set(name, row);
    }
    return rows.get(name);
  };

  const age = (ms) => {
    if (ms < -5000) return "clock ahead";
    const s = Math.max(0, Math.floor(ms / 1000));
    return s < 60 ? `${s} s` : s < 7200 ? `${Math.floor(s / 60)} min` : s < 172800 ? `${Math.floor(s / 3600)} h` : `${Math.floor(s / 86400)} d`;
  };

  const narrow = () => {
    const wanted = named.value.toLowerCase();
    for (const [source, { body, rows }] of sources) {
      for (const [name, row] of rows) row.hidden = !`${source}/${name}`.toLowerCase().includes(wanted);
      body.hidden = [...rows.values()].every((row) => row.hidden);
    }
  };

  const draw = ({ values, more, now }) => {
    for (const one of values) {
      const row = Object.assign(rowOf(one), { shown: one });
      row.cells[1].textContent = one.value;
      if (one.stored) add(row.cells[1], "small", { textContent: "last stored" });
      row.cells[2].textContent = one.unit;
      Object.assign(row.cells[3].firstChild, { textContent: one.quality, className: `tag ${LEVELS[one.quality] ?? "bad"}` });
    }
    const rows = [...sources.values()].flatMap((one) => [...one.rows.values()]);
    for (const row of rows) row.cells[4].textContent = row.shown.time === null ? "unknown" : age(now - row.shown.time);
    table.hidden = !rows.length;
    narrow();
    const count = `${rows.length} value${rows.length === 1 ? "" : "s"}${more ? "; narrow the topic filter to see the others" : ""}`;
    tell(rows.length ? count : "Waiting for a message. A value appears when its source next sends it.");
  };

  const tell = (text, failed) => {
    if (watching.textContent !== text) watching.textContent = text;
    watching.className = failed ? "bad" : "soft";
    table.classList.toggle("gone", Boolean(failed));
  };

  const follow = async () => {
    try {
      const { id } = await call("POST", "/api/v1/values/watch", JSON.stringify({ filter: filter.defaultValue }));
      address = `/api/v1/values/watch?id=${id}`;
      for (let seconds = 0.3; ; seconds = 1) draw(await call("GET", `${address}&seconds=${seconds}`));
    } catch (error) {
      tell(error.message, true);
      if (![401, 403, 422].includes(error.status)) setTimeout(follow, 3000);
    }
  };

  named.addEventListener("input", narrow);
  addEventListener("pagehide", () => address && call("DELETE", address).catch(() => {}));
  follow();
})();

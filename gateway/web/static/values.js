// The table of live values. It follows them through the management API, with the page's session.
"use strict";
(() => {
  const form = document.getElementById("watch");
  const { filter, named } = form.elements;
  const table = document.querySelector(".values");
  const watching = document.getElementById("watching");
  const LEVELS = { good: "good", uncertain: "warn", stale: "warn" };
  const TREND_POINTS = 60;
  const byName = new Intl.Collator(undefined, { numeric: true }).compare;
  const showAll = document.getElementById("all");
  const known = new Map();
  const labels = new Map();
  // A browser takes long to lay out a thousand rows.
  let most = 100;
  let drawn = [];
  let last = { more: false, now: 0 };
  let address = "";
  // The text that the gateway searches for, since it follows only so many values
  let searched = "";
  let turn = 0;
  let timer = 0;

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

  // The rows are made again only when other values are to be shown, so that selected text stays selected.
  const arrange = (shown) => {
    if (shown.length === drawn.length && shown.every((metric, at) => metric === drawn[at])) return;
    table.replaceChildren(table.tHead);
    let body = null;
    for (const metric of shown) {
      if (metric.source !== body?.dataset.source) {
        body = add(table, "tbody");
        body.dataset.source = metric.source;
        const title = labels.has(metric.source) ? `${labels.get(metric.source)} (${metric.source})` : metric.source;
        add(add(body, "tr"), "th", { scope: "rowgroup", colSpan: 6, textContent: title });
      }
      metric.row = add(body, "tr");
      const heading = add(metric.row, "th", { scope: "row" });
      const query = new URLSearchParams({ source: form.dataset.source || metric.source, tag: metric.name, series: metric.source });
      // A viewer may not read the history.
      if (metric.name && !document.body.matches(".viewer")) add(heading, "a", { href: `/trend?${query}`, textContent: metric.name });
      else heading.textContent = metric.name || "message";
      add(metric.row, "td", { className: "num" });
      add(metric.row, "td");
      add(metric.row, "td", { className: "trend" }).append(document.getElementById("trend").content.cloneNode(true));
      add(add(metric.row, "td"), "span");
      add(metric.row, "td", { className: "num" });
    }
    drawn = shown;
  };

  const write = (element, text) => {
    if (element.textContent !== text) element.textContent = text;
  };

  const age = (ms) => {
    if (ms < -5000) return "clock ahead";
    const s = Math.max(0, Math.floor(ms / 1000));
    return s < 60 ? `${s} s` : s < 7200 ? `${Math.floor(s / 60)} min` : s < 172800 ? `${Math.floor(s / 3600)} h` : `${Math.floor(s / 86400)} d`;
  };

  // One point is a level line: the value has not changed.
  const lineOf = (trend) => {
    const points = trend.length === 1 ? [trend[0], trend[0]] : trend;
    const low = Math.min(...points);
    const range = Math.max(...points) - low;
    const y = (value) => (range ? 18 - (16 * (value - low)) / range : 10);
    return points.map((value, at) => `${((100 * at) / (points.length - 1)).toFixed(1)},${y(value).toFixed(1)}`).join(" ");
  };

  const draw = () => {
    const wanted = named.value.toLowerCase();
    const found = [...known.values()].filter((metric) => `${metric.source}/${metric.name}`.toLowerCase().includes(wanted));
    found.sort((a, b) => byName(a.source, b.source) || byName(a.name, b.name));
    arrange(found.slice(0, most));
    for (const { row, value, rounded, trend, stored, unit, quality, time } of drawn) {
      const [, shown, units, plot, state, since] = row.cells;
      write(shown, rounded);
      shown.title = rounded === value ? "" : value;
      plot.querySelector("polyline").setAttribute("points", lineOf(trend));
      shown.classList.toggle("stored", stored);
      write(units, unit);
      write(state.firstChild, quality);
      state.firstChild.className = `tag ${LEVELS[quality] ?? "bad"}`;
      write(since, time === null ? "unknown" : age(last.now - time));
    }
    table.hidden = !found.length;
    showAll.hidden = found.length <= most;
    const part = drawn.length < known.size ? `${drawn.length} of ` : "";
    const count = `${part}${known.size} value${known.size === 1 ? "" : "s"}${last.more ? "; search by name to find the others" : ""}`;
    const none = searched ? "No value has this in its name." : "Waiting for a message. A value appears when its source next sends it.";
    tell(known.size ? count : none);
  };

  const take = (answer) => {
    for (const [source, label] of Object.entries(answer.labels)) labels.set(source, label);
    for (const metric of answer.values) {
      const key = JSON.stringify([metric.source, metric.name]);
      const before = known.get(key) ?? { trend: [] };
      known.set(key, Object.assign(before, metric, { trend: [...before.trend, ...metric.points].slice(-TREND_POINTS) }));
    }
    last = answer;
    draw();
    searchFurther();
  };

  const tell = (text, failed) => {
    write(watching, text);
    watching.className = failed ? "bad" : "soft";
    table.classList.toggle("gone", Boolean(failed));
  };

  const follow = async () => {
    const own = ++turn;
    try {
      const wanted = filter ? { filter: filter.defaultValue } : { source: form.dataset.source };
      const { id } = await call("POST", "/api/v1/values/watch", JSON.stringify({ ...wanted, search: searched }));
      const watch = (address = `/api/v1/values/watch?id=${id}`);
      for (let seconds = 0.1; own === turn; seconds = Math.min(2 * seconds, 1)) {
        const answer = await call("GET", `${watch}&seconds=${seconds}`);
        if (own === turn) take(answer);
      }
      await call("DELETE", watch);
    } catch (error) {
      if (own !== turn) return;
      tell(error.message, true);
      if (![401, 403, 422].includes(error.status)) setTimeout(() => own === turn && follow(), 3000);
    }
  };

  // The gateway searches if the page may lack some of the values that the text would find.
  const searchFurther = () => {
    const wanted = named.value.toLowerCase();
    if (timer || wanted === searched || (wanted.includes(searched) && !last.more)) return;
    timer = setTimeout(() => {
      timer = 0;
      searched = wanted;
      known.clear();
      follow();
    }, 400);
  };

  named.addEventListener("input", () => {
    clearTimeout(timer);
    timer = 0;
    draw();
    searchFurther();
  });
  showAll.addEventListener("click", () => {
    most = Infinity;
    draw();
  });
  addEventListener("pagehide", () => address && call("DELETE", address).catch(() => {}));
  follow();
})();

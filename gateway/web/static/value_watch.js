// Follow live values through the management API, with the page's session, and draw them as rows by topic.
"use strict";
const valueWatch = (() => {
  const MARKS = { good: "good", uncertain: "warn", stale: "warn" };
  const TREND_POINTS = 60;
  const OLD_MS = 60_000;
  const byText = new Intl.Collator(undefined, { numeric: true }).compare;

  const add = (parent, tag, properties) => parent.appendChild(Object.assign(document.createElement(tag), properties));

  const write = (element, text) => {
    if (element.textContent !== text) element.textContent = text;
  };

  // Elements that are in their place stay untouched, so that the focus and selected text stay too.
  const arrange = (parent, wanted) => {
    const kept = new Set(wanted);
    for (const child of [...parent.children]) if (!kept.has(child)) child.remove();
    wanted.forEach((child, at) => parent.children[at] === child || parent.insertBefore(child, parent.children[at] ?? null));
  };

  const call = async (method, url, body) => {
    const headers = { "X-CSRF-Token": document.querySelector("[data-token]").dataset.token };
    const response = await fetch(url, { method, headers, body, keepalive: method === "DELETE" }).catch(() => {
      throw new Error("No connection to the gateway");
    });
    const answer = await response.json();
    if (!response.ok) throw Object.assign(new Error(answer.error), { status: response.status });
    return answer.result;
  };

  // `changed` is called after each answer and each failure.
  const create = (changed) => {
    const watch = { values: new Map(), more: false, now: 0, error: "", hasAnswered: false };
    let followed = "null";
    let address = "";
    let turn = 0;

    const take = (answer) => {
      for (const value of answer.values) {
        const key = JSON.stringify([value.source, value.name]);
        const before = watch.values.get(key) ?? { key, trend: [] };
        const trend = value.stored && before.trend.length ? before.trend : [...before.trend, ...value.points];
        watch.values.set(key, Object.assign(before, { remark: "" }, value, { trend: trend.slice(-TREND_POINTS) }));
      }
      Object.assign(watch, { more: answer.more, now: answer.now, error: "", hasAnswered: true });
      changed();
    };

    const run = async (own) => {
      try {
        const { id } = await call("POST", "/api/v1/values/watch", followed);
        const url = (address = `/api/v1/values/watch?id=${id}`);
        for (let seconds = 0.1; own === turn; seconds = Math.min(2 * seconds, 1)) {
          const answer = await call("GET", `${url}&seconds=${seconds}`);
          if (own === turn) take(answer);
        }
        await call("DELETE", url);
      } catch (error) {
        if (own !== turn) return;
        watch.error = error.message;
        changed();
        if (![401, 403, 422].includes(error.status)) setTimeout(() => own === turn && run(own), 3000);
      }
    };

    // `wanted` has the arguments of the API's watch; null ends it. `keeps` tells which known values are still followed.
    watch.follow = (wanted, keeps = () => false) => {
      if (JSON.stringify(wanted) === followed) return;
      followed = JSON.stringify(wanted);
      for (const [key, value] of watch.values) if (!wanted || !keeps(value)) watch.values.delete(key);
      Object.assign(watch, { more: false, error: "", hasAnswered: false });
      turn += 1;
      if (wanted) run(turn);
    };

    addEventListener("pagehide", () => address && followed !== "null" && call("DELETE", address).catch(() => {}));
    return watch;
  };

  const age = (ms) => {
    if (ms < -5000) return "clock ahead";
    const s = Math.max(0, Math.floor(ms / 1000));
    return s < 60 ? `${s} s` : s < 7200 ? `${Math.floor(s / 60)} min` : s < 172800 ? `${Math.floor(s / 3600)} h` : `${Math.floor(s / 86400)} d`;
  };
  const ageOf = (value, now) => (value.time === null ? "unknown" : age(now - value.time));
  const isOld = (value, now) => value.time === null || now - value.time >= OLD_MS;
  const markOf = (value) => MARKS[value.quality] ?? "bad";

  const newSpark = () => document.getElementById("spark").content.firstElementChild.cloneNode(true);

  // `points` are pairs of x and y. One point is a level line: the value has not changed. The axis reaches `until`, if given.
  const drawSpark = (svg, points, until) => {
    const drawn = points.length === 1 ? [points[0], [points[0][0] + 1, points[0][1]]] : points;
    const low = Math.min(...drawn.map(([, y]) => y));
    const range = Math.max(...drawn.map(([, y]) => y)) - low;
    const [first, length] = drawn.length ? [drawn[0][0], Math.max(drawn.at(-1)[0], points.length > 1 ? (until ?? 0) : 0) - drawn[0][0] || 1] : [0, 1];
    const placed = ([x, y]) => `${((100 * (x - first)) / length).toFixed(1)},${(range ? 19 - (18 * (y - low)) / range : 10).toFixed(1)}`;
    const line = drawn.map(placed).join(" ");
    svg.querySelector("polyline").setAttribute("points", line);
    svg.querySelector("polygon").setAttribute("points", line && `0,20 ${line} ${placed(drawn.at(-1)).split(",")[0]},20`);
  };

  const trendAddress = (value, machine) => {
    if (!value.name) return "";
    return `/trend?${new URLSearchParams({ source: machine || value.source, tag: value.name, series: value.source })}`;
  };

  const newRow = (value, machine) => {
    const row = document.createElement("tr");
    const [heading, href] = [add(row, "th", { scope: "row" }), trendAddress(value, machine)];
    if (href) add(heading, "a", { href, textContent: value.name });
    else heading.textContent = value.name || "message";
    add(row, "td");
    add(row, "td");
    add(row, "td").append(newSpark());
    add(row, "td").append(document.createElement("span"), document.createElement("small"));
    add(row, "td");
    return row;
  };

  const rowOf = (value, machine, now) => {
    value.row ??= newRow(value, machine);
    const [, shown, unit, plot, quality, since] = value.row.cells;
    write(shown, value.rounded);
    shown.title = value.rounded === value.value ? "" : value.value;
    shown.classList.toggle("stored", value.stored && isOld(value, now));
    write(unit, value.unit);
    drawSpark(plot.firstChild, value.trend.map((y, x) => [x, y]));
    write(quality.firstChild, value.quality);
    quality.firstChild.className = `tag ${markOf(value)}`;
    write(since, ageOf(value, now));
    write(quality.lastChild, value.remark ? ` ${value.remark}` : "");
    return value.row;
  };

  const newTopic = (topic) => {
    const branch = Object.assign(document.createElement("details"), { className: "branch of-topic", open: true });
    branch.dataset.topic = topic;
    add(add(add(branch, "summary"), "span", { className: "fold" }), "code", { textContent: topic });
    add(add(branch, "table", { className: "values" }), "tbody");
    return branch;
  };

  // Fill `parent` with a branch for each topic of these values. `machine` is the name of their machine, if known.
  const drawTopics = (parent, values, machine, now) => {
    const present = new Map([...parent.children].map((branch) => [branch.dataset.topic, branch]));
    const byTopic = new Map();
    for (const value of [...values].sort((a, b) => byText(a.source, b.source) || byText(a.name, b.name))) {
      if (!byTopic.has(value.source)) byTopic.set(value.source, []);
      byTopic.get(value.source).push(rowOf(value, machine, now));
    }
    const branches = [...byTopic].map(([topic, rows]) => {
      const branch = present.get(topic) ?? newTopic(topic);
      arrange(branch.querySelector("tbody"), rows);
      return branch;
    });
    arrange(parent, branches);
  };

  const hasText = (value, text) => `${value.source}/${value.name}`.toLowerCase().includes(text);

  const tell = (text, failed) => {
    const status = document.getElementById("watching");
    write(status, text);
    status.className = failed ? "bad" : "soft";
    for (const shown of document.querySelectorAll(".branches, .readouts")) shown.classList.toggle("gone", Boolean(failed));
  };

  return { add, ageOf, arrange, create, drawSpark, drawTopics, hasText, isOld, markOf, newSpark, tell, trendAddress, write };
})();

// The values on a machine's page: a card with its last hour for each of the first ones, and rows for the others.
"use strict";
(() => {
  const { add, ageOf, arrange, drawSpark, drawTopics, hasText, isOld, markOf, newSpark, tell, trendAddress, write } = valueWatch;
  const CARDS = 8;
  const HOUR_MS = 3_600_000;
  // At most, and only for cards that lack their past
  const HISTORY_EVERY_MS = 60_000;
  const POINTS_MAX = 1000;
  const STEP_MS = 15_000;
  const section = document.getElementById("readouts");
  const machine = section.dataset.source;
  const [cards, table] = [section.querySelector(".readouts"), section.querySelector(".branches")];
  const [named, showAll] = [document.getElementById("named"), document.getElementById("all")];
  // The times and numbers of each card
  const pasts = new Map();
  const hasHistory = new Set();
  // A browser takes long to lay out a thousand rows
  let mostRows = 100;
  // By the gateway, since it follows only so many values
  let searched = "";
  let timer = 0;
  let historyAt = -Infinity;

  const readHistory = async (shown) => {
    const lacking = shown.filter((value) => value.trend.length && !hasHistory.has(value.key));
    const isDue = performance.now() - historyAt >= HISTORY_EVERY_MS;
    if (!lacking.length || !isDue || named.value) return;
    historyAt = performance.now();
    const query = new URLSearchParams(lacking.flatMap((value) => [["series", value.source], ["tag", value.name]]));
    const response = await fetch(`/source/trends.json?${query}`, { redirect: "error" }).catch(() => null);
    for (const { series, tag, points } of response?.ok ? await response.json() : []) {
      const key = JSON.stringify([series, tag]);
      const end = points.at(-1)?.[0] ?? 0;
      pasts.set(key, [...points, ...(pasts.get(key) ?? []).filter(([time]) => time > end)]);
      hasHistory.add(key);
    }
  };

  // Each step of time keeps its lowest and its highest point, so that no peak disappears.
  const thinned = (past) => {
    const steps = new Map();
    for (const point of past) {
      const step = Math.floor(point[0] / STEP_MS);
      const [low, high] = steps.get(step) ?? [point, point];
      steps.set(step, [point[1] < low[1] ? point : low, point[1] > high[1] ? point : high]);
    }
    return [...new Set([...steps.values(), [past.at(-1)]].flat())].sort(([a], [b]) => a - b);
  };

  const pastOf = (value) => {
    let past = pasts.get(value.key) ?? [];
    const time = value.time ?? watch.now;
    if (value.quality === "good" && value.trend.length && time > (past.at(-1)?.[0] ?? 0)) past.push([time, value.trend.at(-1)]);
    past = past.filter(([at], index) => at >= watch.now - HOUR_MS || index === past.length - 1);
    if (past.length > POINTS_MAX) past = thinned(past);
    pasts.set(value.key, past);
    return past;
  };

  // A switch keeps its state until it changes.
  const asSteps = (past) => past.flatMap((point, at) => (at ? [[point[0], past[at - 1][1]], point] : [point]));
  const figure = (number) => number.toLocaleString("en", Math.abs(number) < 1000 ? { maximumSignificantDigits: 4 } : { maximumFractionDigits: 0 });

  const withCommas = (text) => text.replace(/^-?\d{4,}/, (whole) => BigInt(whole).toLocaleString("en"));

  const summary = (past, isSwitch) => {
    const numbers = past.map(([, number]) => number);
    const [low, high] = [Math.min(...numbers), Math.max(...numbers)];
    if (numbers.length < 2) return "";
    if (low === high) return "unchanged";
    if (!isSwitch) return `${figure(low)} to ${figure(high)}`;
    const [time] = past.findLast(([, number], at) => at && number !== numbers[at - 1]);
    return `changed ${ageOf({ time }, watch.now)} ago`;
  };

  const newCard = (value) => {
    const href = trendAddress(value, machine);
    const card = Object.assign(document.createElement(href ? "a" : "div"), { className: "panel" }, href ? { href } : {});
    add(card, "h3", { textContent: value.name || "message", title: `${value.name} on ${value.source}` });
    const big = add(card, "p", { className: "big" });
    add(big, "b");
    big.append(" ", document.createElement("span"));
    card.append(newSpark());
    add(card, "p", { className: "ends" }).append(document.createElement("span"), document.createElement("span"));
    add(card, "small");
    return card;
  };

  // The levels of its topic that tell a value from the others of its name, such as the plug2 of tele/plug2/SENSOR.
  const placeOf = (value, shown) => {
    const others = shown.filter((other) => other !== value && other.name === value.name).map((other) => other.source.split("/"));
    const levels = value.source.split("/");
    const own = levels.filter((level, at) => others.some((other) => other[at] !== level));
    return others.length ? own.join("/") || levels.at(-1) : "";
  };

  const cardOf = (value, place) => {
    value.card ??= newCard(value);
    const [heading, big, spark, ends, remark] = value.card.children;
    const [past, isSwitch] = [pastOf(value), ["true", "false"].includes(value.value)];
    write(heading, (value.name || "message") + (place ? ` (${place})` : ""));
    const text = value.trend.length ? withCommas(value.rounded) : value.rounded;
    write(big.firstChild, text === "null" || text === "" ? "no value" : text);
    big.title = value.value;
    write(big.lastChild, value.unit);
    drawSpark(spark, isSwitch ? asSteps(past) : past, value.quality !== "good" || isOld(value, watch.now) ? watch.now : 0);
    write(ends.firstChild, summary(past, isSwitch) || "\u00a0");
    const age = value.time === null ? "last known" : `${ageOf(value, watch.now)} ago`;
    write(ends.lastChild, value.quality !== "good" ? value.quality : isOld(value, watch.now) ? age : "");
    ends.lastChild.className = value.quality === "good" ? "" : `tag ${markOf(value)}`;
    write(remark, value.remark ?? "");
    return value.card;
  };

  const statusText = (found) => {
    if (watch.more) return `${found} values; search by name to find the others`;
    if (found) return hasHistory.size ? "with their last hour" : "since this page was opened";
    if (!watch.hasAnswered) return "Reading the last values ...";
    return named.value ? "No value has this in its name." : "Waiting for a message. A value appears when its source next sends it.";
  };

  const draw = () => {
    const found = [...watch.values.values()].filter((value) => hasText(value, named.value.toLowerCase()));
    // In the machine's own order, but numbers first, since only they have a trend.
    found.sort((a, b) => !a.trend.length - !b.trend.length);
    const [first, others] = [found.slice(0, CARDS), found.slice(CARDS)];
    arrange(cards, first.map((value) => cardOf(value, placeOf(value, first))));
    drawTopics(document.getElementById("branches"), others.slice(0, mostRows), machine, watch.now);
    table.hidden = !others.length;
    showAll.parentNode.hidden = others.length <= mostRows;
    named.parentNode.hidden &&= !others.length;
    tell(watch.error || statusText(found.length), watch.error);
    readHistory(first);
  };

  // The gateway searches if the page may lack some of the values that the text would find.
  const searchFurther = () => {
    const wanted = named.value.toLowerCase();
    if (timer || wanted === searched || (wanted.includes(searched) && !watch.more)) return;
    timer = setTimeout(() => {
      timer = 0;
      searched = wanted;
      watch.follow({ source: machine, search: searched });
    }, 400);
  };

  const watch = valueWatch.create(() => {
    draw();
    searchFurther();
  });
  named.addEventListener("input", () => {
    clearTimeout(timer);
    timer = 0;
    draw();
    searchFurther();
  });
  showAll.addEventListener("click", () => {
    mostRows = Infinity;
    draw();
  });
  watch.follow({ source: machine, search: "" });
})();

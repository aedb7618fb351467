// The Trend page. Its address holds the tags and the period, so Back undoes a zoom and a link can be shared.
"use strict";
(() => {
  const byId = (id) => document.getElementById(id);
  const add = (parent, tag, properties) => parent.appendChild(Object.assign(document.createElement(tag), properties));
  const localText = (time) => new Date(time - new Date(time).getTimezoneOffset() * 60000).toISOString().slice(0, 19);
  const GOOD = 192;
  const BUSY = 429;
  const RETRY_MS = 2000;
  const MOST_RETRIES = 30;
  let lines = [];
  let since, until, redraw, reading;

  let plant = plantNames.none;

  const titleOf = (line) => (plant.named(line.source) ?? plant.ownerOf(line.result?.series || line.source))?.title;
  // The field shows a machine under its own name, and the gateway is asked by the name that it lists.
  // Machines that share a label, such as Press 1 of two lines, are shown under their listed names.
  const onlyMachineCalled = (title) => {
    const found = plant.machines.filter((machine) => machine.title === title);
    return found.length === 1 ? found[0] : undefined;
  };
  const typedSource = () => {
    const typed = byId("source").value.trim();
    return onlyMachineCalled(typed)?.name ?? typed;
  };
  const shownSource = (name) => onlyMachineCalled(plant.named(name)?.title)?.title ?? name;

  // The period as it is now typed. A field that was not edited keeps the milliseconds of the chart.
  const typedTime = (id, shown) => {
    const typed = new Date(byId(id).value).getTime();
    return Number.isNaN(typed) || byId(id).value === byId(id).dataset.shown ? shown : typed;
  };
  const typedPeriod = () => ({ since: typedTime("since", since), until: typedTime("until", until) });

  const queryOf = ({ source, series, tag, asked }) => new URLSearchParams({ source, series, tag, since, until, ...asked });

  const request = async (path, line, signal, retries = MOST_RETRIES) => {
    const headers = { "X-CSRF-Token": byId("period").dataset.token };
    const response = await fetch(`/api/v1/history/${path}?${queryOf(line)}`, { headers, signal });
    // The gateway may still be busy with the readings that this page has cancelled.
    if (response.status === BUSY && retries) {
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      return request(path, line, signal, retries - 1);
    }
    if (!response.ok) throw new Error((await response.json()).error);
    return response;
  };

  const read = async (line, signal, onProgress) => {
    const text = (await request("trend", line, signal)).body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let part = await text.read(); !part.done; part = await text.read()) {
      const rows = (rest + part.value).split("\n");
      rest = rows.pop();
      for (const row of rows.map((json) => JSON.parse(json))) {
        if (row.points) return row;
        onProgress(row.percent);
      }
    }
    throw new Error("The gateway's answer is incomplete");
  };

  const download = async (line) => {
    const file = await (await request("values", { ...line, asked: { ...typedPeriod(), zone: byId("period").dataset.zone } })).blob();
    const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(file), download: `${line.tag}.csv` });
    link.click();
    URL.revokeObjectURL(link.href);
  };

  const say = (text) => (byId("outcome").textContent = text);

  const offerTags = (result) => {
    const names = new Set(result.tags.map(([, name]) => name));
    byId("tags").replaceChildren(...[...names].map((name) => new Option("", name)));
  };

  const offerTagsOfSource = () => {
    const line = { source: typedSource(), series: "", tag: "" };
    if (reading.signal.aborted) reading = new AbortController();
    if (line.source) read(line, reading.signal, () => {}).then(offerTags, () => {});
  };

  const summary = ({ count, texts, unread, last, before }) => {
    const parts = [`${count.toLocaleString()} ${count === 1 ? "value" : "values"} in this period`];
    if (!count && before?.[2]) parts[0] = "unchanged in this period";
    if (last) {
      const reading = last.value == null ? "no value" : `${last.value} ${last.unit}`;
      parts.push(`last: ${reading} at ${new Date(last.time).toLocaleString()}`);
    }
    if (last && last.quality !== GOOD) parts.push("its quality is not good");
    if (texts) parts.push(`${texts} are texts, which only the download has`);
    if (unread) parts.push(`${unread} messages could not be read`);
    return parts.join("; ");
  };

  const list = (line, index) => {
    const item = add(byId("lines"), "li");
    item.style.borderColor = trendChart.COLOURS[index];
    const series = line.result.series || line.source;
    const title = line.title ?? series;
    const name = add(item, "div", { textContent: `${line.tag} of ${title}` });
    if (title !== series) add(add(name, "small"), "code", { textContent: series });
    add(name, "small", { textContent: summary(line.result) });
    const others = line.result.tags.filter(([series, tag]) => tag === line.tag && series !== line.result.series);
    if (line.result.series && others.length) {
      const topics = others.slice(0, 3).map(([series]) => series);
      add(name, "small", { textContent: `Not drawn: the same tag of ${topics.join(", ")}` });
    }
    const save = () => download(line).catch((error) => say(error.message));
    const remove = () => changeTags(lines.filter((other) => other !== line));
    add(item, "button", { className: "quiet operates", textContent: "Download CSV", onclick: save });
    add(item, "button", { className: "quiet", textContent: "Remove", onclick: remove });
  };

  const show = () => {
    redraw = null;
    byId("lines").replaceChildren();
    byId("plot").hidden = !lines.length;
    if (!lines.length) return say("Add a tag below, or click one under Values.");
    for (const [id, time] of Object.entries({ since, until })) {
      byId(id).value = localText(time);
      byId(id).dataset.shown = byId(id).value;
    }
    byId("source").value ||= shownSource(lines[0].source);
    offerTags(lines.at(-1).result);
    for (const line of lines) line.title = titleOf(line);
    lines.forEach(list);
    redraw = trendChart.draw(byId("chart"), lines, since, until, (from, to) => go(lines, Math.floor(from), Math.ceil(to)));
    const causes = new Set(lines.flatMap((line) => line.result.holes.map(([, , cause]) => cause)));
    say(causes.size ? `The history lacks a part of this period: ${[...causes].join("; ")}.` : "");
  };

  // The lines in `known` are of the same period, and are not read again.
  const load = async (known = []) => {
    const query = new URLSearchParams(location.search);
    const [sources, series] = [query.getAll("source"), query.getAll("series")];
    const tags = query.getAll("tag").slice(0, trendChart.COLOURS.length);
    lines = tags.map((tag, index) => ({ tag, source: sources[index] ?? "", series: series[index] ?? "" }));
    [since, until] = [query.get("since") ?? "24h", query.get("until") ?? "now"];
    reading?.abort();
    const own = (reading = new AbortController());
    const progress = byId("reading").querySelector("progress");
    byId("reading").hidden = false;
    progress.value = 0;
    if (sources.length && !tags.length) {
      byId("source").value = shownSource(sources[0]);
      offerTagsOfSource();
    }
    try {
      for (const [index, line] of lines.entries()) {
        line.result = known[index]?.result;
        line.result ??= await read(line, own.signal, (percent) => (progress.value = (100 * index + percent) / lines.length));
        ({ since, until } = line.result);
      }
      show();
    } catch (error) {
      if (own === reading) say(own.signal.aborted ? "Cancelled." : error.message);
    }
    if (own === reading) byId("reading").hidden = true;
  };

  const go = (wanted, from, to, known = []) => {
    const query = new URLSearchParams({ since: from, until: to });
    for (const line of wanted) for (const key of ["source", "series", "tag"]) query.append(key, line[key]);
    history.pushState(null, "", `?${query}`);
    load(known);
  };

  const changeTags = (wanted) => {
    const typed = typedPeriod();
    go(wanted, typed.since, typed.until, typed.since === since && typed.until === until ? wanted : []);
  };

  // A topic that is no machine's is known only from its values.
  const isKnown = async (source) => {
    if (plant.named(source) || plant.ownerOf(source)) return true;
    const line = { source, series: "", tag: "", asked: typedPeriod() };
    return (await read(line, new AbortController().signal, () => {})).tags.length > 0;
  };

  byId("period").onsubmit = (event) => {
    event.preventDefault();
    go(lines, new Date(byId("since").value).getTime(), new Date(byId("until").value).getTime());
  };
  byId("add").onsubmit = async (event) => {
    event.preventDefault();
    if (lines.length === trendChart.COLOURS.length) return say(`A chart has at most ${lines.length} tags.`);
    const [source, tag] = [typedSource(), byId("tag").value];
    try {
      if (!(await isKnown(source))) return say(`There is no machine "${source}", and no such topic has values in this period.`);
    } catch (error) {
      return say(error.message);
    }
    const beside = lines.find((line) => line.source === source && line.result?.tags.some(([, name]) => name === tag));
    changeTags([...lines, { source, series: beside?.series ?? "", tag }]);
    byId("tag").value = "";
  };
  byId("source").onchange = offerTagsOfSource;
  for (const button of document.querySelectorAll("[data-hours]")) {
    button.onclick = () => go(lines, `${button.dataset.hours}h`, "now");
  }
  byId("wider").onclick = () => {
    const { since: from, until: to } = typedPeriod();
    const margin = to - from;
    if (margin >= 0) go(lines, Math.max(from - margin, 0), Math.max(to, Math.min(to + margin, Date.now())));
  };
  byId("cancel").onclick = () => reading.abort();
  addEventListener("resize", () => redraw?.());
  addEventListener("popstate", () => load());
  plantNames
    .read()
    .then((found) => {
      plant = found;
      byId("machines").replaceChildren(...plant.machines.map((machine) => new Option("", shownSource(machine.name))));
    })
    // Without the names, the chart has the topics.
    .catch(() => {})
    .then(() => load());
})();

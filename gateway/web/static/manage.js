// Uploads, the topic browser and the test publish. They call the management API with the page's session.
"use strict";
(() => {
  const session = document.querySelector("[data-token]").dataset;
  const TOPICS_MAX = 500;

  const call = (method, url, body, progress) =>
    new Promise((resolve, reject) => {
      const request = new XMLHttpRequest();
      request.open(method, url);
      request.setRequestHeader("X-CSRF-Token", session.token);
      request.responseType = "json";
      if (progress) request.upload.onprogress = (event) => progress((100 * event.loaded) / (event.total || 1));
      request.onerror = () => reject(new Error("No connection to the gateway"));
      request.onload = () =>
        request.status === 200
          ? resolve(request.response.result)
          : reject(Object.assign(new Error(request.response?.error ?? `HTTP status ${request.status}`), { status: request.status }));
      request.send(body);
    });

  const show = (element, text, failed) => {
    element.textContent = text;
    element.className = failed ? "bad" : "soft";
  };

  const onSubmit = (form, work) =>
    form.addEventListener("submit", async (event) => {
      // The user may have declined the confirmation.
      if (event.defaultPrevented) return;
      event.preventDefault();
      const status = form.querySelector("[role=status]");
      const button = form.querySelector("button");
      button.disabled = true;
      try {
        show(status, await work(status));
      } catch (error) {
        show(status, error.message, true);
      }
      button.disabled = false;
    });

  for (const form of document.querySelectorAll("form[data-upload]")) {
    onSubmit(form, async (status) => {
      const file = form.querySelector("input").files[0];
      const bar = form.querySelector("progress");
      const path = form.dataset.upload.replace("{name}", encodeURIComponent(file.name.replaceAll(" ", "-")));
      const url = form.elements.replace?.checked ? `${path}?replace=true` : path;
      bar.hidden = false;
      try {
        const result = await call("PUT", url, file, (percent) => {
          bar.value = percent;
          show(status, percent < 100 ? "Uploading" : "Verifying and installing; this can take minutes");
        });
        return form.dataset.done.replace(/\{(\w+)\}/g, (_, key) => result[key]);
      } finally {
        bar.hidden = true;
      }
    });
  }

  const watch = document.getElementById("watch");
  if (!watch) return;
  const body = document.querySelector(".topics tbody");
  const watching = document.getElementById("watching");
  const showAll = document.getElementById("all");
  // A browser takes long to lay out hundreds of rows.
  let most = 50;
  let run = 0;
  let address = "";

  const cell = (row, tag, text, label) => {
    const element = row.appendChild(document.createElement(tag));
    element.textContent = text;
    if (label) Object.assign(element, { className: "num" }).dataset.label = label;
    return element;
  };

  const draw = (topics) => {
    const rows = [...topics.keys()].sort().slice(0, most).map((topic) => {
      const found = topics.get(topic);
      const row = document.createElement("tr");
      const name = Object.assign(cell(row, "th", `${topic} `), { scope: "row" });
      if (found.retained) cell(name, "span", "retained").className = "tag";
      const payload = cell(row, "td", found.binary && !found.sparkplug ? "hex " : "");
      cell(payload, "code", found.sparkplug ?? found.payload).parentNode.className = "payload";
      cell(row, "td", found.bytes, "Bytes");
      cell(row, "td", found.messages, "Messages");
      return row;
    });
    body.replaceChildren(...rows);
    showAll.hidden = topics.size <= most;
    showAll.onclick = () => {
      most = Infinity;
      draw(topics);
    };
  };

  const follow = async (filter, topics = new Map()) => {
    const mine = ++run;
    let more = false;
    draw(topics);
    try {
      const { id } = await call("POST", "/api/v1/topics/watch", JSON.stringify({ filter }));
      const url = (address = `/api/v1/topics/watch?id=${id}`);
      for (let seconds = 0.1; ; seconds = Math.min(2 * seconds, 1)) {
        const result = await call("GET", `${url}&seconds=${seconds}`);
        if (mine !== run) return await call("DELETE", url);
        for (const row of result.topics) {
          const old = topics.get(row.topic);
          if (old) Object.assign(row, { messages: row.messages + old.messages, retained: row.retained ?? old.retained });
          if (old || topics.size < TOPICS_MAX) topics.set(row.topic, row);
          else more = true;
        }
        more ||= result.more;
        if (result.topics.length) draw(topics);
        show(watching, `Watching ${filter}: ${topics.size} topics${more ? "; narrow the filter to see the others" : ""}`);
      }
    } catch (error) {
      if (mine === run) show(watching, error.message, true);
      if (![401, 403, 422].includes(error.status)) setTimeout(() => mine === run && follow(filter, topics), 3000);
    }
  };

  watch.addEventListener("submit", (event) => {
    event.preventDefault();
    follow(watch.elements.filter.value);
  });
  addEventListener("pagehide", () => {
    if (address) fetch(address, { method: "DELETE", headers: { "X-CSRF-Token": session.token }, keepalive: true }).catch(() => {});
  });
  follow("#");

  const publish = document.getElementById("publish");
  onSubmit(publish, async () => {
    const { topic, payload, retain } = publish.elements;
    const message = { topic: topic.value, payload: payload.value, retain: retain.checked };
    await call("POST", "/api/v1/topics", JSON.stringify(message));
    return `Published to ${topic.value}`;
  });
})();

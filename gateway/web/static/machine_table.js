// Sources. The server searches, sorts and folds the table; this script does that without a reload, and selects machines.
"use strict";
(() => {
  const view = document.getElementById("view");
  const find = document.getElementById("find");
  const bar = document.getElementById("selected");
  // Selected as a whole, also while they are folded
  const groups = new Set();
  // Of the machines that are selected one by one: their groups
  const names = new Map();
  let timer = 0;

  const queryNow = () => new URLSearchParams(location.search);

  const show = (query) => {
    const before = queryNow();
    // Never act on machines that a filter hides.
    if (["find", "state", "group"].some((key) => (before.get(key) ?? "") !== (query.get(key) ?? ""))) bar?.reset();
    history.replaceState(null, "", `/sources?${query}`.replace(/\?$/, ""));
    view.dataset.live = `/live?${new URLSearchParams({ view: "sources", id: query })}`;
    view.dispatchEvent(new Event("redirected"));
  };

  const search = () => {
    clearTimeout(timer);
    const query = queryNow();
    for (const key of ["start", "folded", "find"]) query.delete(key);
    if (find.value.trim()) query.set("find", find.value.trim());
    show(query);
  };

  find.addEventListener("input", () => {
    clearTimeout(timer);
    timer = setTimeout(search, 300);
  });
  find.form.addEventListener("submit", (event) => {
    event.preventDefault();
    search();
  });
  view.addEventListener("click", (event) => {
    const link = event.target.closest("a[data-choice]");
    if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    show(new URL(link.href).searchParams);
  });

  // Only an admin selects
  if (!bar) return;

  const groupBox = (body) => body.querySelector(".heading input");
  const rowsOf = (body) => [...body.querySelectorAll("tr[data-key]")];

  const tick = () => {
    let count = names.size;
    for (const body of view.querySelectorAll(".machines tbody")) {
      const box = groupBox(body);
      box.checked = groups.has(box.value);
      box.indeterminate = [...names.values()].includes(box.value);
      if (box.checked) count += Number(box.dataset.size);
      for (const row of rowsOf(body)) row.querySelector("input").checked = box.checked || names.has(row.dataset.key);
    }
    bar.hidden = !count;
    bar.querySelector("[role=status]").textContent = `${count} selected`;
    bar.elements.selection.value = JSON.stringify({ names: [...names.keys()], groups: [...groups], listing: `${queryNow()}` });
  };

  view.addEventListener("change", ({ target }) => {
    const body = target.closest("tbody");
    const group = groupBox(body).value;
    if (target === groupBox(body)) {
      for (const [name, own] of names) if (own === group) names.delete(name);
      if (target.checked) groups.add(group);
      else groups.delete(group);
    } else {
      if (groups.delete(group)) for (const row of rowsOf(body)) names.set(row.dataset.key, group);
      if (target.checked) names.set(target.closest("tr").dataset.key, group);
      else names.delete(target.closest("tr").dataset.key);
    }
    tick();
  });
  view.addEventListener("updated", tick);
  bar.addEventListener("reset", () => {
    if (bar.contains(document.activeElement)) find.focus();
    groups.clear();
    names.clear();
    tick();
  });
  tick();
})();

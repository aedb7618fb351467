// Live values: a tree of groups, machines and topics. In a large plant, only the unfolded machines are followed.
"use strict";
(() => {
  const { add, arrange, drawTopics, hasText, tell, write } = valueWatch;
  // So many machines begin unfolded
  const FEW = 8;
  const MATCHES_UNFOLDED = 3;
  const NAMES_EVERY_MS = 10_000;
  const UNOWNED = { name: "", title: "Other topics", state: "", mark: "" };
  const { filter } = document.getElementById("tree").dataset;
  const root = document.getElementById("branches");
  const [named, showAll] = [document.getElementById("named"), document.getElementById("all")];
  // By name
  const branches = { group: new Map(), machine: new Map() };
  // Whether the visitor has unfolded or folded them
  const chosen = { group: new Map(), machine: new Map() };
  let plant = plantNames.none;
  // A browser takes long to lay out a thousand rows
  let mostRows = 200;
  let text = "";
  let timer = 0;
  let hasManyValues = false;

  const isSmall = () => plant.machines.length <= FEW && !hasManyValues;
  const isNamed = (one) => Boolean(text) && `${one.title}\n${one.name}`.toLowerCase().includes(text);

  const branchOf = (kind, one, isUsuallyOpen) => {
    if (!branches[kind].has(one.name)) {
      const branch = Object.assign(document.createElement("details"), { className: `branch of-${kind}` });
      const summary = add(branch, "summary");
      const title = add(summary, "span", { className: "fold" });
      add(title, "span");
      if (kind === "group") title.append(" ", Object.assign(document.createElement("span"), { className: "tag" }));
      add(summary, "span");
      add(branch, "div");
      add(branch, "p", { className: "soft", hidden: true });
      summary.addEventListener("click", (event) => {
        event.preventDefault();
        chosen[kind].set(one.name, !branch.open);
        draw();
      });
      branches[kind].set(one.name, branch);
    }
    const branch = branches[kind].get(one.name);
    const [title, state] = branch.firstChild.children;
    write(title.firstChild, one.title);
    if (kind === "group") write(title.lastChild, String(one.machines.length));
    write(state, one.state);
    state.className = one.mark && `tag ${one.mark}`;
    branch.open = chosen[kind].get(one.name) ?? isUsuallyOpen;
    return branch;
  };

  const byMachine = (values) => {
    const found = new Map();
    for (const value of values) {
      const { name } = plant.ownerOf(value.source) ?? UNOWNED;
      if (!found.has(name)) found.set(name, []);
      found.get(name).push(value);
    }
    return found;
  };

  const draw = () => {
    const all = [...across.values.values()];
    const [known, own] = [byMachine(all), byMachine(unfolded.values.values())];
    const found = byMachine(all.filter((value) => hasText(value, text)));
    const isNarrowed = Boolean(text) || filter !== "#";
    const hasAll = isSmall() || filter !== "#";
    const matches = plant.machines.filter(isNamed).length;
    const followed = [];
    let rows = 0;

    const machineBranch = (machine, isWanted) => {
      const isWhole = isWanted || !isNarrowed;
      const branch = branchOf("machine", machine, isWanted ? isNamed(machine) && matches <= MATCHES_UNFOLDED : isNarrowed || isSmall());
      const isFollowed = branch.open && isWhole && !hasAll && machine.filters?.length > 0;
      if (isFollowed) followed.push(machine.name);
      const values = (branch.open && (!isWhole ? found : hasAll ? known : own).get(machine.name)) || [];
      const watch = isFollowed ? unfolded : across;
      drawTopics(branch.children[1], values.slice(0, Math.max(mostRows - rows, 0)), machine.name, watch.now);
      rows += values.length;
      branch.lastChild.hidden = values.length > 0;
      const isRead = watch.hasAnswered || !machine.filters?.length;
      write(branch.lastChild, isRead ? "No value yet. A value appears when the machine next sends it." : "Reading the last values ...");
      return branch;
    };

    const shown = [];
    for (const group of plant.groups) {
      const isWanted = (machine) => isNamed(machine) || (group.name !== "" && isNamed(group));
      const machines = group.machines.filter((machine) => !isNarrowed || isWanted(machine) || found.has(machine.name));
      if (!machines.length) continue;
      const branch = branchOf("group", group, isNarrowed || isSmall() || plant.groups.length === 1);
      arrange(branch.children[1], branch.open ? machines.map((one) => machineBranch(one, isWanted(one))) : []);
      shown.push(branch);
    }
    if (found.has(UNOWNED.name)) shown.push(machineBranch(UNOWNED, false));
    arrange(root, shown);
    root.parentNode.hidden = !shown.length;
    showAll.parentNode.hidden = rows <= mostRows;

    unfolded.follow(followed.length ? { sources: followed } : null, (value) => followed.includes(plant.ownerOf(value.source)?.name));
    tell(across.error || unfolded.error || statusText(shown.length, rows), across.error || unfolded.error);
  };

  const statusText = (branchCount, rows) => {
    if (across.more || unfolded.more) return `${rows} values; search by name to find the others`;
    if (rows) return rows === 1 ? "1 value" : `${rows} values`;
    if (branchCount) return "Unfold a machine to see its values.";
    if (!across.hasAnswered) return "Reading the last values ...";
    return text ? "No machine, tag or topic has this in its name." : "Waiting for a message. A value appears when its source next sends it.";
  };

  // All topics are followed only in a small plant, for a topic filter, or during a search.
  const followAcross = () => {
    const hasAll = isSmall() || (filter !== "#" && !hasManyValues);
    across.follow(hasAll ? { filter } : text || filter !== "#" ? { filter, search: text } : null, (value) => hasText(value, text));
  };

  const across = valueWatch.create(() => {
    if (across.more && !hasManyValues) {
      hasManyValues = true;
      followAcross();
    }
    draw();
  });
  const unfolded = valueWatch.create(draw);

  const readNames = async () => {
    try {
      if (!document.hidden || plant === plantNames.none) plant = await plantNames.read();
      if (!timer) followAcross();
      draw();
    } catch {
      tell("No connection to the gateway", true);
    }
    setTimeout(readNames, NAMES_EVERY_MS);
  };

  named.addEventListener("input", () => {
    text = named.value.trim().toLowerCase();
    chosen.group.clear();
    chosen.machine.clear();
    clearTimeout(timer);
    timer = setTimeout(() => {
      timer = 0;
      followAcross();
      draw();
    }, 400);
    if (isSmall()) draw();
  });
  showAll.addEventListener("click", () => {
    mostRows = Infinity;
    draw();
  });
  readNames();
})();

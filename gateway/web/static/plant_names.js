// The groups and machines of the plant, and the machine to which a topic belongs.
"use strict";
const plantNames = (() => {
  const matches = (filter, topic) => {
    const levels = topic.split("/");
    const wanted = filter.split("/");
    const isOpenEnded = wanted.at(-1) === "#";
    if (isOpenEnded) wanted.pop();
    const fits = isOpenEnded ? levels.length >= wanted.length : levels.length === wanted.length;
    return fits && wanted.every((level, at) => level === "+" || level === levels[at]);
  };

  const plantOf = (groups) => {
    const machines = groups.flatMap((group) => group.machines);
    const byName = new Map(machines.map((machine) => [machine.name, machine]));
    const owners = new Map();

    // A login that machines share has all their topics. So the narrowest filter wins, and then the fewest filters.
    const findOwner = (topic) => {
      let best = { machine: undefined, rank: -Infinity };
      for (const machine of machines) {
        for (const filter of machine.filters) {
          if (!matches(filter, topic)) continue;
          const rank = filter.split("/").filter((level) => level !== "+" && level !== "#").length - machine.filters.length / 1000;
          if (rank > best.rank) best = { machine, rank };
        }
      }
      return best.machine;
    };

    const ownerOf = (topic) => {
      if (!owners.has(topic)) owners.set(topic, findOwner(topic));
      return owners.get(topic);
    };
    return { groups, machines, ownerOf, named: (name) => byName.get(name) };
  };

  const read = async () => {
    const response = await fetch("/machines.json", { redirect: "error" });
    return plantOf(await response.json());
  };

  return { read, none: plantOf([]) };
})();

// The node Plant/lib on sparkplug-client, with a UInt32 as its QoS metric: PORT. It prints the values of each command.
import { createRequire } from "node:module";

const node = createRequire(new URL("../node/package.json", import.meta.url))("sparkplug-client").newClient({
  serverUrl: `mqtt://127.0.0.1:${process.argv[2]}`, username: "", password: "", groupId: "Plant", edgeNode: "lib",
  clientId: "lib",
});
const metrics = () => [
  { name: "Node Control/Rebirth", type: "Boolean", value: false },
  { name: "Node Control/QoS", type: "UInt32", value: 0 },
];
node.on("error", (error) => console.error(error.message));
node.on("birth", () => node.publishNodeBirth({ timestamp: Date.now(), metrics: metrics() }));
node.on("ncmd", (command) => {
  const plain = (value) => value?.toNumber?.() ?? value; // long_value is read as a Long
  console.log(JSON.stringify(Object.fromEntries(command.metrics.map(({ name, value }) => [name, plain(value)]))));
});

// An edge node on sparkplug-client that counts, online or not: PORT GROUP NODE INTERVAL_MS KEEP_ALIVE_S USER PASSWORD.
// It has a QoS metric, but the library publishes at QoS 0 whatever is written to it.
import { createRequire } from "node:module";

const sparkplug = createRequire(new URL("../node/package.json", import.meta.url))("sparkplug-client");
const [port, groupId, edgeNode, interval, keepalive, username, password] = process.argv.slice(2);
const client = sparkplug.newClient({
  serverUrl: `mqtt://127.0.0.1:${port}`, username, password, groupId, edgeNode, clientId: edgeNode,
  keepalive: Number(keepalive), version: "spBv1.0",
});
let count = 0;
const counter = () => ({ name: "Counter", type: "Int32", value: count, timestamp: Date.now() });
client.on("error", (error) => console.log(error.message));
client.on("birth", () =>
  client.publishNodeBirth({
    timestamp: Date.now(), metrics: [counter(), { name: "Node Control/QoS", type: "Int32", value: 0 }],
  }));
client.once("birth", () =>
  setInterval(() => {
    count += 1;
    client.publishNodeData({ timestamp: Date.now(), metrics: [counter()] });
  }, Number(interval)));

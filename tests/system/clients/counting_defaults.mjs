// The node Plant/npm on sparkplug-client at its defaults: PORT. It counts, online or not, and prints each value.
import { createRequire } from "node:module";

const sparkplug = createRequire(new URL("../node/package.json", import.meta.url))("sparkplug-client");
const client = sparkplug.newClient({
  serverUrl: `mqtt://127.0.0.1:${process.argv[2]}`, username: "", password: "", groupId: "Plant", edgeNode: "npm",
  clientId: "npm", version: "spBv1.0",
});
let value = 0;
const counter = (timestamp) => ({ timestamp, metrics: [{ name: "Counter", type: "Int32", value, timestamp }] });
function births() {
  const rebirth = { name: "Node Control/Rebirth", type: "Boolean", value: false };
  client.publishNodeBirth({ timestamp: Date.now(), metrics: [rebirth] });
  client.publishDeviceBirth("plc", counter(Date.now()));
}
client.on("error", (error) => console.log(error.message));
client.on("birth", births);
client.on("ncmd", births);
client.once("birth", () =>
  setInterval(() => {
    const timestamp = Date.now();
    value += 1;
    console.log(JSON.stringify({ event: "published", timestamp, value }));
    client.publishDeviceData("plc", counter(timestamp));
  }, 100));

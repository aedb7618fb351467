// The node Plant/NAME on sparkplug-client, in a wrapper that publishes data at the QoS of its metric Node Control/QoS.
// Arguments: PORT NAME MQTTJS_MAJOR aliases|names METRICS. Reading N has the value 100 N + M in the metric mM.
// It makes ten readings a second, online or not, and prints the number of each that is acknowledged.
// Commands: "buffer COUNT" makes so many readings, 5 s apart, as if it had been offline for that long; "stop".
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const [port, edgeNode, major, naming, metricCount] = process.argv.slice(2);
const require = createRequire(new URL("../node/package.json", import.meta.url));
const ofLibrary = createRequire(require.resolve("sparkplug-client"));
if (!(major === "4" ? ofLibrary : require)("mqtt/package.json").version.startsWith(`${major}.`)) {
  throw new Error(`MQTT.js ${major} is not installed`);
}
if (major === "5") {
  require("mqtt");
  require.cache[ofLibrary.resolve("mqtt")] = require.cache[require.resolve("mqtt")];
}
const node = require("sparkplug-client").newClient({
  serverUrl: `mqtt://127.0.0.1:${port}`, username: "", password: "", groupId: "Plant", edgeNode, clientId: edgeNode,
});

let qos = 0;
let reading = 0;
let clockOffset = -Number(process.env.CLOCK_BEHIND_MS ?? 0);
let readAt = Date.now() + clockOffset;
let timer;
const now = () => Date.now() + clockOffset;

const publish = node.client.publish.bind(node.client);
node.client.publish = (topic, payload) => {
  if (qos === 0 || !topic.includes("DATA/")) return publish(topic, payload);
  const number = reading;
  return publish(topic, payload, { qos }, (error) => console.log(error ? `failed ${number}` : `acknowledged ${number}`));
};

function metrics(isBirth) {
  return Array.from({ length: Number(metricCount) }, (_, index) => ({
    ...(isBirth || naming === "names" ? { name: `m${index}` } : {}),
    ...(naming === "aliases" ? { alias: index + 1 } : {}),
    type: "Int32", value: 100 * reading + index, timestamp: readAt,
  }));
}

function births() {
  const controls = [
    { name: "Node Control/Rebirth", type: "Boolean", value: false },
    { name: "Node Control/QoS", type: "Int32", value: qos },
  ];
  node.publishNodeBirth({ timestamp: now(), metrics: controls });
  node.publishDeviceBirth("plc", { timestamp: now(), metrics: metrics(true) });
}

function read() {
  reading += 1;
  readAt = now();
  node.publishDeviceData("plc", { timestamp: readAt, metrics: metrics(false) });
}

node.on("error", (error) => console.error(error.message));
node.on("birth", births);
node.once("birth", () => (timer = setInterval(read, 100)));
node.on("ncmd", (command) => {
  for (const metric of command.metrics) {
    if (metric.name === "Node Control/QoS") qos = Number(metric.value);
    if (metric.name === "Node Control/Rebirth") births();
  }
});
createInterface({ input: process.stdin }).on("line", (line) => {
  const [command, count] = line.split(" ");
  if (command === "stop") clearInterval(timer);
  for (let made = 0; command === "buffer" && made < Number(count); made++) {
    clockOffset += 5000;
    read();
  }
  console.log(`${command} ${reading}`);
});

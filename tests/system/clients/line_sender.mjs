// MQTT.js publishes each line of its standard input: PORT CLIENT_ID TOPIC QOS KEEP_ALIVE clean|persistent
// It prints "connected" and "closed" for each connection; "connected" only when it has repeated its earlier messages.
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const mqtt = createRequire(new URL("../node/", import.meta.url))("mqtt");
const [port, clientId, topic, qos, keepalive, session] = process.argv.slice(2);
const options = { clientId, keepalive: Number(keepalive), clean: session === "clean" };
const client = mqtt.connect(`mqtt://127.0.0.1:${port}`, options);
client.once("connect", () =>
  createInterface({ input: process.stdin }).on("line", (line) => client.publish(topic, line, { qos: Number(qos) })));
client.on("connect", () => {
  console.log("connected");
  client.once("close", () => console.log("closed"));
});
client.on("error", () => {});

// SPDX-License-Identifier: Apache-2.0
// usage: URL VERSION CLIENT. Resumes a session, and prints its messages before "end", and the number of PUBRELs.
import mqtt from "mqtt";

const [url, version, clientId] = process.argv.slice(2);
const client = mqtt.connect(url, { protocolVersion: Number(version), reconnectPeriod: 0, clientId, clean: false, properties: { sessionExpiryInterval: 60 } });
const payloads = [];
let releases = 0;
client.on("packetreceive", ({ cmd }) => (releases += cmd === "pubrel"));
await new Promise((done) => client.on("message", (_topic, payload) => (String(payload) === "end" ? done() : payloads.push(String(payload)))));
await client.endAsync();
console.log(JSON.stringify({ payloads, releases }));

// SPDX-License-Identifier: Apache-2.0
// usage: worker.mjs URL VERSION TOPIC. Leaves a persistent session, publishes to it with each QoS, and prints what it receives on its return.
import mqtt from "mqtt";

const [url, version, topic] = process.argv.slice(2);
const options = { protocolVersion: Number(version), reconnectPeriod: 0 };
const session = { ...options, clientId: topic, clean: false, properties: { sessionExpiryInterval: 60, topicAliasMaximum: 4 } };

const away = await mqtt.connectAsync(url, session);
await away.subscribeAsync(topic, { qos: 2 });
await away.endAsync();

const sender = await mqtt.connectAsync(url, { ...options, autoAssignTopicAlias: true });
for (const qos of [1, 2, 1]) await sender.publishAsync(topic, `QoS ${qos}`, { qos, properties: { userProperties: { line: "7" } } });
await sender.endAsync();

const received = [];
const back = mqtt.connect(url, session);
await new Promise((done) =>
	back.on("message", (name, payload, { qos, properties }) => {
		if (received.push([name === topic, String(payload), qos, properties?.userProperties?.line ?? null]) === 3) done();
	}),
);
await back.endAsync();
console.log(JSON.stringify(received));

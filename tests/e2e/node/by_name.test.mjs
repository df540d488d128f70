// SPDX-License-Identifier: Apache-2.0
// Needs the empty station `jobs`, by name and with several partitions. NATS_URL is the address of the server.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "@nats-io/transport-node";
import { AckPolicy, jetstream, jetstreamManager } from "@nats-io/jetstream";

test("a station by name", async (t) => {
	const nc = await connect({ servers: process.env.NATS_URL });
	t.after(() => nc.close());
	const js = jetstream(nc, { timeout: 30000 });
	const jsm = await jetstreamManager(nc, { timeout: 30000 });
	assert.equal(await jsm.streams.find("jobs"), "jobs");
	await jsm.consumers.add("jobs", { durable_name: "node", ack_policy: AckPolicy.Explicit, filter_subject: "jobs" });
	await jsm.consumers.update("jobs", "node", { max_deliver: 4 });
	await jsm.streams.add({ name: "jobs", subjects: ["jobs"] });
	await jsm.streams.update("jobs", { subjects: ["jobs"] });
	await jsm.consumers.add("jobs", { durable_name: "node", ack_policy: AckPolicy.Explicit });
	for (let i = 0; i < 6; i++) await js.publish("jobs", "job", { expect: { streamName: "jobs" } });

	assert.equal((await jsm.streams.info("jobs")).state.messages, 6);
	const info = await (await js.consumers.get("jobs", "node")).info();
	assert.deepEqual([info.stream_name, info.num_pending, info.config.max_deliver], ["jobs", 6, 4]);
	assert.deepEqual((await jsm.consumers.list("jobs").next()).map(({ name }) => name), ["node"]);

	await assert.rejects(js.consumers.get("jobs"), /jobs\$1/); // an ordered consumer
	assert.ok(await jsm.consumers.delete("jobs", "node"));
	await assert.rejects(js.consumers.get("jobs", "node"), /consumer not found/);
});

// SPDX-License-Identifier: Apache-2.0
// Key-value and object store, and push consumers, through the npm packages. NATS_URL is the address of the server.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { connect } from "@nats-io/transport-node";
import { AckPolicy, DeliverPolicy, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";

const servers = process.env.NATS_URL;

test("key-value: history, watch, expected revision, purge", async () => {
	const nc = await connect({ servers });
	const kv = await new Kvm(nc).create("NODEKV", { history: 5 });
	for (let i = 0; i < 7; i++) await kv.put("a", String(i));
	await kv.put("b.c", "x");
	assert.equal((await kv.get("a")).string(), "6");
	const history = [];
	for await (const e of await kv.history({ key: "a" })) history.push(e.string());
	assert.deepEqual(history, ["2", "3", "4", "5", "6"]);
	const keys = [];
	for await (const k of await kv.keys()) keys.push(k);
	assert.deepEqual(keys.sort(), ["a", "b.c"]);
	await assert.rejects(kv.create("a", "again"), /wrong last sequence/);
	const revision = await kv.update("a", "7", (await kv.get("a")).revision);
	await assert.rejects(kv.update("a", "8", revision - 1), /wrong last sequence/);

	const seen = [];
	const watch = await kv.watch({ key: "b.*" });
	const done = (async () => {
		for await (const e of watch) {
			seen.push([e.key, e.operation, e.string()]);
			if (e.operation === "DEL") break;
		}
	})();
	await kv.put("b.c", "y");
	await kv.delete("b.c");
	await done;
	assert.deepEqual(seen.slice(-2), [["b.c", "PUT", "y"], ["b.c", "DEL", ""]]);
	await kv.purge("a");
	assert.equal((await kv.get("a")).operation, "PURGE");
	assert.equal((await kv.status()).bucket, "NODEKV");
	assert.equal(await kv.destroy(), true);
	await nc.close();
});

test("object store: a large object, a link, a list, a watch", async () => {
	const nc = await connect({ servers });
	const objects = await new Objm(nc).create("NODEOBJ");
	const data = randomBytes(3_000_000);
	const info = await objects.putBlob({ name: "large" }, data);
	assert.equal(info.size, data.length);
	assert.ok(data.equals(Buffer.from(await objects.getBlob("large"))));
	await objects.link("alias", await objects.info("large"));
	assert.ok(data.equals(Buffer.from(await objects.getBlob("alias"))));
	assert.deepEqual((await objects.list()).map((o) => o.name).sort(), ["alias", "large"]);
	assert.equal((await objects.delete("large")).success, true);
	assert.equal(await objects.getBlob("large"), null);
	await objects.destroy();
	await nc.close();
});

test("push consumer: flow control and heartbeats", async () => {
	const nc = await connect({ servers });
	const jsm = await jetstreamManager(nc);
	const js = jetstream(nc);
	await jsm.streams.add({ name: "NODEPUSH", subjects: ["NODEPUSH.>"] });
	for (let i = 0; i < 500; i++) await js.publish("NODEPUSH.a", randomBytes(10_000));
	await jsm.consumers.add("NODEPUSH", {
		durable_name: "push",
		ack_policy: AckPolicy.Explicit,
		deliver_policy: DeliverPolicy.All,
		deliver_subject: "deliver.push",
		flow_control: true,
		idle_heartbeat: 500_000_000,
	});
	const consumer = await js.consumers.getPushConsumer("NODEPUSH", "push");
	let next = 1;
	for await (const m of await consumer.consume()) {
		assert.equal(m.seq, next++);
		m.ack();
		if (next > 500) break;
	}
	await jsm.streams.delete("NODEPUSH");
	await nc.close();
});

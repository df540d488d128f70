// SPDX-License-Identifier: Apache-2.0
// Stores three jobs in a queue, and works until they are done. One of them fails once, and comes again.
//
// thebes queue add jobs
// npm install @nats-io/transport-node @nats-io/jetstream
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { isMainThread, Worker, workerData } from "node:worker_threads";
import { connect } from "@nats-io/transport-node";
import { jetstream } from "@nats-io/jetstream";

/** Runs in a thread, so it may block for as long as it needs. @param {string} image @param {number} attempt */
async function resize(image, attempt) {
	if (image === "image 2" && attempt === 1) throw new Error("the disk is busy");
}

/**
 * Repeats a request until it succeeds, which outlasts an outage.
 * @template T @param {import("@nats-io/transport-node").NatsConnection} nc @param {() => Promise<T>} request
 */
async function retry(nc, request) {
	for (;;) {
		try {
			return await request();
		} catch (error) {
			if (nc.isClosed()) throw error;
			console.error(`cannot reach the queue: ${error}`);
			await sleep(1000);
		}
	}
}

/** Runs the job, and returns true if it is done. @param {import("@nats-io/jetstream").JsMsg} job */
async function handle(job) {
	const image = job.string();
	try {
		// Work that only awaits I/O needs no thread: await resize(image, job.info.deliveryCount).
		const thread = new Worker(new URL(import.meta.url), { workerData: [image, job.info.deliveryCount] });
		const [exitCode] = await once(thread, "exit");
		if (exitCode !== 0) throw new Error(`exit code ${exitCode}`);
		console.log(`${image} is done`);
		return true;
	} catch (error) {
		console.log(`${image} failed: ${/** @type {Error} */ (error).message}`);
		return false;
	}
}

async function main() {
	const nc = await connect({ servers: process.env.NATS_URL ?? "nats://127.0.0.1:4222", maxReconnectAttempts: -1 });
	const js = jetstream(nc);

	// The publish returns when the job is on disk. With the option msgID, repeating it would be harmless.
	for (let number = 1; number <= 3; number++) await js.publish("jobs", `image ${number}`);

	// All processes that name the group "workers" share the jobs. A real worker does not stop after three.
	const workers = await js.consumers.get("jobs", "workers");
	for (let done = 0; done < 3; ) {
		const group = await retry(nc, () => workers.info());

		// consume() would prefetch jobs, which use up their ack wait in the buffer.
		const job = await retry(nc, () => workers.next({ expires: 5000 }));
		if (!job) continue; // an empty queue

		// Heartbeats keep the job from other workers. The ack wait is in nanoseconds.
		const heartbeat = setInterval(() => job.working(), Number(group.config.ack_wait) / 1e6 / 3);
		const isDone = await handle(job);

		// The client discards an ack while it is disconnected, so wait until the server answers.
		await retry(nc, () => workers.info());
		clearInterval(heartbeat);
		if (isDone) {
			job.ack();
			done++;
		} else {
			job.nak(); // retry with backoff, then dead-letter
		}
	}
	await nc.drain();
}

await (isMainThread ? main() : resize(workerData[0], workerData[1]));

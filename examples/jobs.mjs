// SPDX-License-Identifier: Apache-2.0
// Stores three jobs in a queue, and works until they are done. One of them fails once, and comes again.
//
// thebes station add jobs --queue
// npm install @nats-io/transport-node @nats-io/jetstream
import { connect } from "@nats-io/transport-node";
import { jetstream } from "@nats-io/jetstream";

/** @param {string} image @param {number} attempt */
function resize(image, attempt) {
	if (image === "image 2" && attempt === 1) throw new Error("the disk is busy");
}

const nc = await connect({ servers: process.env.NATS_URL ?? "nats://127.0.0.1:4222" });
const js = jetstream(nc);

// The publish returns when the job is on disk. With the option msgID, repeating it would be harmless.
for (let number = 1; number <= 3; number++) await js.publish("jobs", `image ${number}`);

// All processes that name the group "workers" share the jobs. A real worker loops for ever.
const workers = await js.consumers.get("jobs", "workers");
let done = 0;
for await (const job of await workers.consume({ max_messages: 10 })) {
	try {
		resize(job.string(), job.info.deliveryCount);
		console.log(`${job.string()} is done`);
		job.ack();
		if (++done === 3) break;
	} catch (error) {
		console.log(`${job.string()} failed: ${/** @type {Error} */ (error).message}`);
		job.nak(); // again after the queue's delay, and at last a dead letter
	}
}
await nc.drain();

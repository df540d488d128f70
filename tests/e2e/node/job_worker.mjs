// SPDX-License-Identifier: Apache-2.0
// Takes the jobs of a consumer with consume() and its defaults. job_worker.py describes the program.
import { connect } from "@nats-io/transport-node";
import { jetstream } from "@nats-io/jetstream";

const nc = await connect({ servers: process.env.NATS_URL });
const consumer = await jetstream(nc, { timeout: 60000 }).consumers.get(...process.argv.slice(2));
for await (const message of await consumer.consume()) {
	console.log(message.string());
	message.ack();
}

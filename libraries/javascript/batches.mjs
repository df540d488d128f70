// SPDX-License-Identifier: Apache-2.0
// Encodes the jobs of one call, and divides them into batches. Each batch is sent as one request.
import { randomUUID } from "node:crypto";
import { encodeJob } from "./encoding.mjs";
import { Message, messageOf } from "./link.mjs";
import { BYTES_MAX } from "./waiting.mjs";

export const BATCHES_MAX = 4; // in flight, so that the server syncs one while the next is on its way
const BATCH_BYTES_MAX = BYTES_MAX / BATCHES_MAX;
const BATCH_JOBS_MAX = 1000;
const [RANDOM_ID, OWN_MESSAGE_ID, PRIORITY] = [1, 2, 4];

/** A job of a batch that is being sent. */
export class Outgoing extends Message {
	/** @param {number} number @param {Batch} batch @param {number} place */
	constructor(number, batch, place) {
		super(batch.pack().subarray(batch.offsets[place], batch.offsets[place + 1]), batch.headerSizes[place]);
		this.number = number;
		this.id = batch.ids[place];
		this.isIdRandom = Boolean(batch.flags[place] & RANDOM_ID);
		this.hasOwnMessageId = Boolean(batch.flags[place] & OWN_MESSAGE_ID);
		this.hasPriority = Boolean(batch.flags[place] & PRIORITY);
	}
}

/** Keeps its jobs in one buffer and a few arrays. An object for each job would double the size of the heap. */
class Batch {
	/** @type {Uint8Array[]} */
	parts = [];
	/** @type {(string | undefined)[]} */
	ids = [];
	/** @type {number[]} */
	flags = [];
	/** @type {number[]} */
	headerSizes = [];
	offsets = [0];
	size = 0;

	pack() {
		if (this.parts.length > 1) this.parts = [Buffer.concat(this.parts)];
		return this.parts[0];
	}
}

export class Batches {
	jobCount = 0;
	hasPriorities = false;
	#token = randomUUID();
	/** @type {Batch[]} */
	#batches = [];

	/** @param {import("./encoding.mjs").NewJob} job */
	add(job) {
		const { payload, headers } = encodeJob(job);
		let flags = (job.id ?? job.headers?.["Thebes-Job-Id"] ?? null) === null ? RANDOM_ID : 0;
		if ("Nats-Msg-Id" in headers) flags |= OWN_MESSAGE_ID;
		if (Object.keys(headers).some((name) => /^thebes-priority$/i.test(name))) flags |= PRIORITY;
		headers["Nats-Msg-Id"] ??= `${this.#token}${this.jobCount.toString(36)}`;
		const { bytes, headerSize } = messageOf(payload, headers);

		let batch = this.#batches.at(-1);
		if (!batch || batch.size + bytes.length > BATCH_BYTES_MAX || batch.ids.length === BATCH_JOBS_MAX) {
			batch?.pack();
			this.#batches.push((batch = new Batch()));
		}
		batch.parts.push(bytes);
		batch.ids.push(headers["Thebes-Job-Id"]);
		batch.flags.push(flags);
		batch.headerSizes.push(headerSize);
		batch.offsets.push((batch.size += bytes.length));
		this.hasPriorities ||= Boolean(flags & PRIORITY);
		this.jobCount++;
	}

	/** Yields each batch once. @returns {Generator<Outgoing[], undefined>} */
	*take() {
		for (let number = 0; this.#batches.length; ) {
			const [batch] = this.#batches.splice(0, 1);
			yield batch.ids.map((_, place) => new Outgoing(number++, batch, place));
		}
	}
}

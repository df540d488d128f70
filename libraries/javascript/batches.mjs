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

/** A job that is being sent. */
export class Outgoing extends Message {
	/**
	 * @param {Uint8Array} bytes @param {number} headerSize @param {number} number Its place in the call.
	 * @param {string | undefined} id @param {number} flags
	 */
	constructor(bytes, headerSize, number, id, flags) {
		super(bytes, headerSize);
		this.number = number;
		this.id = id;
		this.flags = flags;
	}

	get isIdRandom() {
		return Boolean(this.flags & RANDOM_ID);
	}

	get hasOwnMessageId() {
		return Boolean(this.flags & OWN_MESSAGE_ID);
	}

	get hasPriority() {
		return Boolean(this.flags & PRIORITY);
	}
}

/** The token of the call and the job's number form its message id. @param {import("./encoding.mjs").NewJob} job */
export function outgoingOf(job, token = randomUUID(), number = 0) {
	const { payload, headers } = encodeJob(job);
	let flags = (job.id ?? job.headers?.["Thebes-Job-Id"] ?? null) === null ? RANDOM_ID : 0;
	if ("Nats-Msg-Id" in headers) flags |= OWN_MESSAGE_ID;
	if (Object.keys(headers).some((name) => /^thebes-priority$/i.test(name))) flags |= PRIORITY;
	headers["Nats-Msg-Id"] ??= `${token}${number.toString(36)}`;

	const { bytes, headerSize } = messageOf(payload, headers);
	return new Outgoing(bytes, headerSize, number, headers["Thebes-Job-Id"], flags);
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
		const { bytes, headerSize, id, flags, hasPriority } = outgoingOf(job, this.#token, this.jobCount);

		let batch = this.#batches.at(-1);
		if (!batch || batch.size + bytes.length > BATCH_BYTES_MAX || batch.ids.length === BATCH_JOBS_MAX) {
			batch?.pack();
			this.#batches.push((batch = new Batch()));
		}
		batch.parts.push(bytes);
		batch.ids.push(id);
		batch.flags.push(flags);
		batch.headerSizes.push(headerSize);
		batch.offsets.push((batch.size += bytes.length));
		this.hasPriorities ||= hasPriority;
		this.jobCount++;
	}

	/** Yields each batch once. @returns {Generator<Outgoing[], undefined>} */
	*take() {
		for (let number = 0; this.#batches.length; ) {
			const [batch] = this.#batches.splice(0, 1);
			const [bytes, { ids, flags, headerSizes, offsets }] = [batch.pack(), batch];
			yield ids.map((id, place) => {
				const own = bytes.subarray(offsets[place], offsets[place + 1]);
				return new Outgoing(own, headerSizes[place], number++, id, flags[place]);
			});
		}
	}
}

// SPDX-License-Identifier: Apache-2.0
// A queue for tests of producers. It needs no server, and runs no job.
import { QueueError } from "./connection.mjs";
import { Job } from "./job.mjs";
import { decodeHeaders } from "./link.mjs";
import { CHECK_PRIORITIES, JobHandle, Queue, selectorOf, STORE } from "./queue.mjs";

/**
 * @import { JobId } from "./encoding.mjs"
 * @import { AddedJob, CancelOutcome, JobStatus, QueueOptions } from "./queue.mjs"
 */

const DELAY_HEADERS = ["Thebes-Delay", "Thebes-Deliver-At"];
const ID_BYTES_MAX = 256;

/** @param {Job} job */
const stateOf = (job) => (DELAY_HEADERS.some((name) => name in job.headers) ? "delayed" : "waiting");

/**
 * Checks jobs as Queue does, and keeps them in `jobs` until they are cancelled or replaced.
 * @template [Data=unknown] @extends {Queue<Data>}
 */
export class FakeQueue extends Queue {
	/** @type {Job<Data>[]} */
	jobs = [];
	/** @type {Job<Data>[]} */
	#cancelled = [];
	#name;
	#lastSequence = 0;

	/** @param {QueueOptions} [options] */
	constructor(name = "fake", options = {}) {
		super(name, options);
		this.#name = name;
	}

	async [CHECK_PRIORITIES]() {
		return undefined;
	}

	/** @param {import("./batches.mjs").Outgoing[]} jobs */
	async [STORE](jobs) {
		return jobs.map(({ bytes, headerSize }) => {
			const [headers, data] = [decodeHeaders(bytes.subarray(0, headerSize)), bytes.subarray(headerSize)];
			return this.#record(new Job({ data, headers, ref: `1:${++this.#lastSequence}` }));
		});
	}

	/** @param {AddedJob | JobId} job @returns {Promise<JobStatus | undefined>} */
	async get(job) {
		const cancelled = this.#find(job, this.#cancelled);
		const found = cancelled ?? this.#find(job);
		if (!found) return undefined;
		const { id, ref, name } = found;
		return { id, ref, name, state: cancelled ? "cancelled" : stateOf(found), attempts: 0, isResultDropped: false };
	}

	/** @type {Queue["result"]} */
	async result(job) {
		const [status, id] = [await this.get(job), selectorOf(job).job_id];
		if (status?.state === "cancelled") throw new QueueError(this.#name, "cancelled", "the job was cancelled");
		if (!status && id && (await this.get(id))) {
			throw new QueueError(this.#name, "replaced", "a newer job has its id");
		}
		throw new QueueError(this.#name, status ? "timeout" : "unknown", "a fake queue runs no job");
	}

	/** @param {AddedJob | JobId} job @returns {Promise<CancelOutcome>} */
	async cancel(job) {
		const found = this.#find(job);
		if (found) this.#cancelled.push(...this.jobs.splice(this.jobs.indexOf(found), 1));
		return found ? "cancelled" : "unknown";
	}

	/** @param {AddedJob | JobId} job */
	async retry(job) {
		const found = this.#find(job);
		if (!found || stateOf(found) !== "delayed") return false;
		for (const name of DELAY_HEADERS) delete found.headers[name];
		return true;
	}

	async counts() {
		const delayed = this.jobs.filter((job) => stateOf(job) === "delayed").length;
		return { delayed, dead: 0, waiting: this.jobs.length - delayed, running: 0, retrying: 0 };
	}

	/** @param {Job<Data>} job */
	#record(job) {
		if (job.id && (/^@|[^ -~\u{80}-\u{10ffff}]/u.test(job.id) || Buffer.byteLength(job.id) > ID_BYTES_MAX)) {
			const rule = `an id has up to ${ID_BYTES_MAX} bytes, no control character, and no @ at its start`;
			return new QueueError(this.#name, "refused", rule);
		}
		const [earlier, ifExists] = [job.id && this.#find(job.id), job.headers["Thebes-If-Exists"]];
		if (earlier) {
			if (ifExists === "keep") return new JobHandle(this, earlier.id, earlier.ref, true);
			if (ifExists !== "replace") return new QueueError(this.#name, "taken", `the id ${job.id} is in use`);
			this.jobs.splice(this.jobs.indexOf(earlier), 1);
		}
		if (job.id) this.#cancelled = this.#cancelled.filter(({ id }) => id !== job.id);
		this.jobs.push(job);
		return new JobHandle(this, job.id, job.ref, false);
	}

	/** @param {AddedJob | JobId} job */
	#find(job, among = this.jobs) {
		const selector = selectorOf(job);
		const ref = selector.seq ?? selector.job;
		return among.find((one) => (ref ? one.ref === ref : one.id === selector.job_id));
	}
}

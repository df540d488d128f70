// SPDX-License-Identifier: Apache-2.0
// The producer's side of a queue.
import { Batches, BATCHES_MAX, outgoingOf } from "./batches.mjs";
import { Connection, isUnavailable, QueueError, REFUSALS } from "./connection.mjs";
import { isBlob, textOf } from "./encoding.mjs";
import { jobRef } from "./job.mjs";
import { refuseOptions } from "./options.mjs";

/**
 * @import { Outgoing } from "./batches.mjs"
 * @import { AddOptions, JobId, NewJob } from "./encoding.mjs"
 */

/**
 * @typedef {{ timeout?: number, connection?: import("@nats-io/transport-node").NodeConnectionOptions,
 *     logger?: import("./connection.mjs").Logger }} QueueOptions
 * @typedef {{ id?: string, ref: string, isDuplicate: boolean, result(timeout?: number): Promise<unknown> }} AddedJob
 * @typedef {"delayed" | "waiting" | "running" | "retrying" | "dead" | "completed" | "cancelled"} JobState
 * @typedef {{ id?: string, ref: string, state: JobState, attempts: number, lastError?: string, result?: unknown,
 *     isResultDropped: boolean, name?: string, progress?: unknown, resultText?: string }} JobStatus
 * @typedef {"cancelled" | "already_delivered" | "unknown"} CancelOutcome
 * @typedef {{ delayed: number, dead: number, waiting?: number, running?: number, retrying?: number }} Counts
 */

const POLL_MS = 5000; // short, because a poll is lost if the leader fails
const PATIENCE_MS = 8000; // for requests about jobs; the server gets two thirds of it, which must exceed a poll
const RESULT_TIMEOUT_MIN_MS = 1000; // for the first answer
const PRIORITIES_CHECK_MS = 60_000;

// The methods that FakeQueue replaces.
export const STORE = Symbol("store");
export const CHECK_PRIORITIES = Symbol("checkPriorities");

/** @implements {AddedJob} */
export class JobHandle {
	#queue;

	/**
	 * @param {Pick<Queue, "result">} queue @param {string | undefined} id @param {string} ref
	 * @param {boolean} isDuplicate Nothing was stored, because of ifExists: "keep" or the caller's Nats-Msg-Id.
	 */
	constructor(queue, id, ref, isDuplicate) {
		this.#queue = queue;
		this.id = id;
		this.ref = ref;
		this.isDuplicate = isDuplicate;
	}

	/** @param {number} [timeout] */
	result(timeout) {
		return this.#queue.result(this, timeout);
	}
}

/** Adds, finds and controls jobs. Each call lasts up to `timeout`. @template [Data=unknown] */
export class Queue {
	#connection;
	#timeout;
	#prioritiesCheckedUntil = 0;

	/** @param {string} name @param {QueueOptions} [options] */
	constructor(name, { timeout = 30_000, connection, logger, ...unknown } = {}) {
		refuseOptions(unknown);
		this.#connection = new Connection(name, { ...connection, logger });
		this.#timeout = timeout;
	}

	/**
	 * Returns when the job is stored. Bytes and text are stored as they are, and other data as JSON.
	 * @param {Data} data @param {AddOptions} [options] @returns {Promise<AddedJob>}
	 */
	async add(data, options = {}) {
		if (arguments.length > 2 || isNameWithData(data, options)) {
			throw new TypeError("add() takes no name first: use add(data, { name }), or Buffer.from() for a word");
		}
		if ("data" in options) refuseOptions({ data });
		const job = outgoingOf({ ...options, data: isBlob(data) ? await data.arrayBuffer() : data });
		const deadline = this.#deadline();
		const refusal = job.hasPriority ? await this[CHECK_PRIORITIES](deadline) : undefined;
		const outcome = refusal ?? (await this[STORE]([job], deadline))[0];
		if (outcome instanceof QueueError) throw outcome;
		return outcome;
	}

	/**
	 * Takes the arguments of add() for each job, and returns what add() would return or throw for it. An invalid
	 * argument throws before any job is sent.
	 * @param {Iterable<NewJob<Data>>} jobs @returns {Promise<(AddedJob | QueueError)[]>}
	 */
	async addMany(jobs) {
		const batches = new Batches();
		for (const job of jobs) batches.add(isBlob(job?.data) ? { ...job, data: await job.data.arrayBuffer() } : job);

		const outcomes = await this.#storeBatches(batches);
		const errors = outcomes.filter((outcome) => outcome instanceof QueueError);
		if (errors.length) {
			const { logger } = this.#connection;
			logger.warn(`${errors[0].message} (${errors.length} of ${outcomes.length} jobs have an error)`);
		}
		return outcomes;
	}

	/** @param {Batches} batches @returns {Promise<(AddedJob | QueueError)[]>} */
	async #storeBatches(batches) {
		const [connection, deadline] = [this.#connection, this.#deadline()];
		const refusal = batches.hasPriorities ? await this[CHECK_PRIORITIES](deadline) : undefined;
		let failure = connection.isClosed ? refusal : undefined; // that all further batches would have
		/** @type {(AddedJob | QueueError)[]} */
		const outcomes = Array(batches.jobCount);
		const unsent = batches.take();

		const sendBatches = async () => {
			for (let batch; !failure && (batch = unsent.next().value); ) {
				for (const { number, hasPriority } of batch) if (refusal && hasPriority) outcomes[number] = refusal;
				const jobs = batch.filter(({ number }) => !outcomes[number]);
				for (const [place, outcome] of (await this[STORE](jobs, deadline)).entries()) {
					outcomes[jobs[place].number] = outcome;
					if (!(outcome instanceof QueueError)) continue;
					if (!REFUSALS.includes(outcome.code) || connection.isClosed) failure = outcome;
				}
			}
		};
		await Promise.all(Array.from({ length: Math.min(BATCHES_MAX, batches.jobCount) }, sendBatches));
		if (failure) for (const number of outcomes.keys()) outcomes[number] ??= failure;
		return outcomes;
	}

	/** Sends one request. @param {Outgoing[]} jobs @param {number} deadline */
	async [STORE](jobs, deadline) {
		const options = { timeout: deadline - performance.now(), isWindowed: true };
		const answers = await this.#connection.callMany(this.#connection.queue, jobs, options);
		return answers.map((answer, place) => this.#outcomeOf(jobs[place], answer));
	}

	/** @param {Outgoing} job @param {import("./connection.mjs").Answer | QueueError} answer */
	#outcomeOf({ id, isIdRandom, hasOwnMessageId }, answer) {
		if (answer instanceof QueueError) return answer;
		const { stream, seq, duplicate, outcome } = answer.body;
		if (seq === undefined || !stream) return this.#connection.error("refused", "the answer is not from a queue");
		const isDuplicate = outcome === "kept" || Boolean(hasOwnMessageId && duplicate);
		return new JobHandle(this, isDuplicate && isIdRandom ? undefined : id, jobRef(stream, seq), isDuplicate);
	}

	/** The server would ignore the priority. If the settings cannot be read, `thebes doctor` reports the job. */
	async [CHECK_PRIORITIES](/** @type {number} */ deadline) {
		const connection = this.#connection;
		if (performance.now() < this.#prioritiesCheckedUntil) return;
		const config = await connection.readStream(deadline - performance.now());
		if (config instanceof QueueError) {
			if (connection.isClosed) return config;
			if (config.code !== "denied") return;
		} else if (config.metadata?.["thebes.priorities"] !== "on") {
			const isQueue = config.retention === "interest" && config.metadata?.["thebes.needs_group"] === "on";
			const remedy = `thebes ${isQueue ? "queue" : "station"} set ${connection.queue} --priorities`;
			return connection.error("refused", `it has no priorities: run \`${remedy}\` first`);
		}
		this.#prioritiesCheckedUntil = performance.now() + PRIORITIES_CHECK_MS;
	}

	/**
	 * Returns the status of a job, given by the result of add() or by its id, if the queue has such a job.
	 * @param {AddedJob | JobId} job
	 */
	async get(job) {
		return statusIn(await this.#ask("JOB_GET", selectorOf(job), this.#deadline()));
	}

	/**
	 * Waits until the job is completed, also through outages, and returns what its handler has returned.
	 * @param {AddedJob | JobId} job @returns {Promise<unknown>}
	 */
	async result(job, timeout = Infinity) {
		if (typeof timeout !== "number" || !(timeout >= 0)) throw new RangeError("a timeout is a number from 0");
		const [name, began] = [selectorOf(job), performance.now()];
		const deadline = began + Math.max(timeout, RESULT_TIMEOUT_MIN_MS);
		/** @type {(code: import("./connection.mjs").ErrorCode, words: string) => Error} */
		const error = (code, words) => this.#connection.error(code, `job ${name.job_id ?? name.job} ${words}`);

		// The first poll ends halfway at the latest, so that the job's state is known when the timeout expires.
		let status;
		for (let left; (left = began + timeout - performance.now()) > 0 || !status; ) {
			const wait = Math.ceil(Math.min(Math.max(status ? left : left / 2, 0), POLL_MS));
			let answer;
			try {
				answer = await this.#ask("JOB_GET", { ...name, wait: wait * 1e6 }, deadline);
			} catch (failure) {
				if (isUnavailable(failure) && status && this.#connection.isConnected) break;
				throw failure;
			}

			status = statusIn(answer);
			if (answer.outcome === "replaced") throw error("replaced", "has ended, and a newer job has its id");
			if (!status) throw error("unknown", "is not in the queue, and not among the finished jobs that it keeps");
			const reason = status.lastError ? `: ${status.lastError}` : "";
			if (status.state === "dead") throw error("dead", `is dead${reason}`);
			if (status.state === "cancelled") throw error("cancelled", "was cancelled");
			if (status.isResultDropped) throw error("dropped", "is completed, but its result was not kept");
			if (answer.jobs[0].result_hidden) {
				throw error("denied", "is completed, but its result needs an id or the read permission");
			}
			if (status.state === "completed") return status.result;
		}
		throw error("timeout", `is still ${status.state}`);
	}

	/**
	 * Removes a job. A handler that runs it is cancelled.
	 * @param {AddedJob | JobId} job @returns {Promise<CancelOutcome>}
	 */
	async cancel(job) {
		return (await this.#control("CANCEL", job)).outcome;
	}

	/** Runs a delayed, retrying or dead job now. Returns false if there is none. @param {AddedJob | JobId} job */
	async retry(job) {
		return Boolean((await this.#control("JOB_RETRY", job)).retried);
	}

	/** Only a user who may read the queue gets all states. @returns {Promise<Counts>} */
	async counts() {
		/** @type {Counts & Record<string, number>} */
		const counts = { delayed: 0, dead: 0 };
		const deadline = this.#deadline();
		const { partitions } = await this.#ask("INFO", { groups: true, only_jobs: true }, deadline);
		for (const { jobs } of partitions) {
			for (const state in jobs) counts[state] = (counts[state] ?? 0) + jobs[state];
		}
		return counts;
	}

	/** An open connection keeps the process alive. */
	close() {
		return this.#connection.close();
	}

	/**
	 * Names an added job by its sequence, since its id may be reused. A delayed job gets a new one when due.
	 * @param {string} verb @param {AddedJob | JobId} job
	 */
	async #control(verb, job) {
		const [name, deadline] = [selectorOf(job), this.#deadline()];
		const ref = name.seq ?? name.job;
		if (!ref) return this.#ask(verb, name, deadline);

		/** @param {string} one */
		const ask = (one) => this.#ask(verb, verb === "CANCEL" ? { job: one } : { jobs: [one] }, deadline);
		const answer = await ask(ref);
		const isMissed = answer.outcome === "unknown" || answer.retried === 0;
		const status = isMissed && name.job_id ? statusIn(await this.#ask("JOB_GET", name, deadline)) : undefined;
		return status && status.ref !== ref ? ask(status.ref) : answer;
	}

	#deadline() {
		return performance.now() + this.#timeout;
	}

	/**
	 * A poll takes no slot of the window, or it would delay other calls for as long as it waits.
	 * @param {string} verb @param {object} fields @param {number} deadline
	 */
	async #ask(verb, fields, deadline) {
		const body = JSON.stringify({ station: this.#connection.queue, ...fields });
		const timeout = deadline - performance.now();
		const options = { timeout, interval: PATIENCE_MS, isWindowed: !("wait" in fields) };
		return (await this.#connection.call(`$JS.API.THEBES.STATION.${verb}`, body, options)).body;
	}
}

/**
 * Recognises BullMQ's add("welcome", { id: 7 }), whose data would pass for our options. A word with a digit is taken
 * for data, or the check would refuse every UUID that begins with a letter.
 * @param {unknown} data @param {AddOptions} options
 */
function isNameWithData(data, options) {
	if (typeof data !== "string" || !/^[A-Za-z][A-Za-z_.:-]*$/.test(data)) return false;
	const fields = Object.entries(options);
	const couldBeData = ["id", "key", "name"];
	return fields.length > 0 && fields.every(([name, value]) => couldBeData.includes(name) && value !== data);
}

/**
 * The sequence tells a job from a later one with the same id.
 * @param {AddedJob | JobId} job @returns {{ job_id?: string, seq?: string, job?: string }}
 */
export function selectorOf(job) {
	if (typeof job !== "object" || !job?.ref) return { job_id: textOf(job) };
	return job.id ? { job_id: job.id, seq: job.ref } : { job: job.ref };
}

/**
 * @param {{ outcome: string, jobs: { job_id?: string, ref: string, state: JobState, deliveries?: number,
 *     last_error?: string, result?: unknown, result_text?: string, result_dropped?: boolean, job_name?: string,
 *     progress?: unknown }[] }} answer
 * @returns {JobStatus | undefined}
 */
function statusIn({ outcome, jobs }) {
	if (outcome !== "found") return undefined;
	const [{ job_id: id, job_name: name, ref, state, deliveries: attempts = 0, last_error: lastError, ...rest }] = jobs;
	const isResultDropped = Boolean(rest.result_dropped);
	const resultText = rest.result_text;
	const result = resultText && JSON.parse(resultText);
	return { id, ref, state, attempts, lastError, result, isResultDropped, name, progress: rest.progress, resultText };
}

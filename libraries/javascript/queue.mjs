// SPDX-License-Identifier: Apache-2.0
// The producer's side of a queue.
import { randomUUID } from "node:crypto";
import { Connection, isUnavailable, QueueError } from "./connection.mjs";
import { durationText, jobRef } from "./job.mjs";

/**
 * @typedef {{ timeout?: number, connection?: import("@nats-io/transport-node").NodeConnectionOptions,
 *     logger?: import("./connection.mjs").Logger }} QueueOptions
 * @typedef {{ id?: string, key?: string, delay?: number, priority?: 1 | 2 | 3 | 4 | 5, wantsResult?: boolean,
 *     headers?: Record<string, string> }} AddOptions
 * @typedef {{ id?: string, ref: string, isDuplicate: boolean, result(timeout?: number): Promise<unknown> }} AddedJob
 * @typedef {"delayed" | "waiting" | "running" | "retrying" | "dead" | "completed" | "cancelled"} JobState
 * @typedef {{ id?: string, ref: string, state: JobState, attempts: number, lastError?: string, result?: unknown,
 *     isResultDropped: boolean }} JobStatus
 * @typedef {"cancelled" | "already_delivered" | "unknown"} CancelOutcome
 * @typedef {{ delayed: number, dead: number, waiting?: number, running?: number, retrying?: number }} Counts
 */

const POLL_MS = 5000; // short, because a poll is lost if its node fails
const POLL_GRACE_MS = 3000;
const PRIORITIES_CHECK_MS = 60_000;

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
	async add(data, { id, key, delay = 0, priority, wantsResult, headers: more, ...unknown } = {}) {
		refuseOptions(unknown);
		const payload = typeof data === "string" || data instanceof Uint8Array ? data : JSON.stringify(data);
		const [given, token] = [{ ...more }, randomUUID()];
		const ours = { "Thebes-Job-Id": id, "Thebes-Key": key, "Thebes-Priority": priority };
		for (const [name, value] of Object.entries(ours)) if ((value ?? null) !== null) given[name] = String(value);
		if (delay !== 0) given["Thebes-Delay"] = durationText(delay);
		/** @type {Record<string, string>} */
		const headers = { "Nats-Msg-Id": token, ...(delay || wantsResult ? { "Thebes-Job-Id": token } : {}), ...given };
		if (/^$|^\s|\s$/.test(headers["Thebes-Job-Id"] ?? token)) {
			throw new TypeError("an id must not be empty, or begin or end with a space");
		}
		if (Object.values(headers).some((value) => /[\r\n]/.test(value))) {
			throw new TypeError("no id, key or header may have a line break");
		}
		if (Object.keys(headers).some((name) => name.toLowerCase() === "thebes-priority")) await this.#checkPriorities();

		const connection = this.#connection;
		const answer = await connection.call(connection.queue, payload, { headers, timeout: this.#timeout });
		const { stream, seq, duplicate } = JSON.parse(answer.string() || "{}");
		if (seq === undefined) throw connection.error("refused", "the answer is not from a queue");
		const isDuplicate = Boolean(given["Nats-Msg-Id"] && duplicate);
		/** @type {AddedJob} */
		const job = {
			id: (isDuplicate ? given : headers)["Thebes-Job-Id"], ref: jobRef(stream, seq), isDuplicate,
			result: (timeout) => this.result(job, timeout),
		};
		return job;
	}

	/** The server would ignore the priority. If the settings cannot be read, `thebes doctor` reports the job. */
	async #checkPriorities() {
		const connection = this.#connection;
		if (performance.now() < this.#prioritiesCheckedUntil) return;
		const options = { timeout: Math.min(this.#timeout, POLL_MS), checksQueue: false };
		let config;
		try {
			const answer = await connection.call(`$JS.API.STREAM.INFO.${connection.stream}`, "", options);
			config = JSON.parse(answer.string()).config;
		} catch (error) {
			if (!(error instanceof QueueError) || error.code !== "denied") return;
		}
		if (config && config.metadata?.["thebes.priorities"] !== "on") {
			const remedy = `thebes queue set ${connection.queue} --priorities`;
			throw connection.error("refused", `it has no priorities: run \`${remedy}\` first`);
		}
		this.#prioritiesCheckedUntil = performance.now() + PRIORITIES_CHECK_MS;
	}

	/**
	 * Returns the status of a job, given by the result of add() or by its id, if the queue has such a job.
	 * @param {AddedJob | string} job
	 */
	async get(job) {
		return statusIn(await this.#ask("JOB_GET", nameOf(job)));
	}

	/**
	 * Waits until the job is completed, also through outages, and returns what its handler has returned.
	 * @param {AddedJob | string} job @returns {Promise<unknown>}
	 */
	async result(job, timeout = Infinity) {
		if (typeof timeout !== "number" || !(timeout >= 0)) throw new RangeError("a timeout is a number from 0");
		const deadline = performance.now() + timeout;
		/** @type {(code: import("./connection.mjs").ErrorCode, words: string) => Error} */
		const error = (code, words) =>
			this.#connection.error(code, `job ${typeof job === "string" ? job : (job.id ?? job.ref)} ${words}`);

		for (;;) {
			const wait = Math.ceil(Math.min(Math.max(deadline - performance.now(), 0), POLL_MS));
			let answer;
			try {
				answer = await this.#ask("JOB_GET", { ...nameOf(job), wait: wait * 1e6 }, wait + POLL_GRACE_MS);
			} catch (failure) {
				if (isUnavailable(failure) && performance.now() < deadline && !this.#connection.isClosed) continue;
				throw failure;
			}

			const status = statusIn(answer);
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
			if (performance.now() >= deadline) throw error("timeout", `is still ${status.state}`);
		}
	}

	/**
	 * Removes a job. A handler that runs it is cancelled.
	 * @param {AddedJob | string} job @returns {Promise<CancelOutcome>}
	 */
	async cancel(job) {
		return (await this.#control("CANCEL", job)).outcome;
	}

	/** Runs a delayed, retrying or dead job now. Returns false if there is none. @param {AddedJob | string} job */
	async retry(job) {
		return Boolean((await this.#control("JOB_RETRY", job)).retried);
	}

	/** Only a user who may read the queue gets all states. @returns {Promise<Counts>} */
	async counts() {
		/** @type {Counts & Record<string, number>} */
		const counts = { delayed: 0, dead: 0 };
		for (const { jobs } of (await this.#ask("INFO", { groups: true })).partitions) {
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
	 * @param {string} verb @param {AddedJob | string} job
	 */
	async #control(verb, job) {
		if (typeof job === "string") return this.#ask(verb, { job_id: job });
		const ask = (/** @type {string} */ ref) => this.#ask(verb, verb === "CANCEL" ? { job: ref } : { jobs: [ref] });
		const answer = await ask(job.ref);
		const isMissed = answer.outcome === "unknown" || answer.retried === 0;
		const status = isMissed && job.id ? await this.get(job) : undefined;
		return status && status.ref !== job.ref ? ask(status.ref) : answer;
	}

	/** @param {string} verb @param {object} fields */
	async #ask(verb, fields, timeout = this.#timeout) {
		const body = JSON.stringify({ station: this.#connection.queue, ...fields });
		const options = { timeout, interval: 6000 };
		return JSON.parse((await this.#connection.call(`$JS.API.THEBES.STATION.${verb}`, body, options)).string());
	}
}

/** The sequence tells a job from a later one with the same id. @param {AddedJob | string} job */
function nameOf(job) {
	if (typeof job === "string") return { job_id: job };
	return job.id ? { job_id: job.id, seq: job.ref } : { job: job.ref };
}

/**
 * @param {{ outcome: string, jobs: { job_id?: string, ref: string, state: JobState, deliveries?: number,
 *     last_error?: string, result?: unknown, result_text?: string, result_dropped?: boolean }[] }} answer
 * @returns {JobStatus | undefined}
 */
function statusIn({ outcome, jobs }) {
	if (outcome !== "found") return undefined;
	const [{ job_id: id, ref, state, deliveries: attempts = 0, last_error: lastError, ...rest }] = jobs;
	const isResultDropped = Boolean(rest.result_dropped);
	const result = rest.result_text ? JSON.parse(rest.result_text) : rest.result;
	return { id, ref, state, attempts, lastError, result, isResultDropped };
}

/** An option of another library, such as `attempts`, must not be ignored. @param {object} unknown */
export function refuseOptions(unknown) {
	for (const name in unknown) throw new TypeError(`there is no option "${name}"`);
}

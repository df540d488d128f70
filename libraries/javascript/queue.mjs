// SPDX-License-Identifier: Apache-2.0
// The producer's side of a queue.
import { randomUUID } from "node:crypto";
import { Connection, isUnavailable, QueueError } from "./connection.mjs";
import { durationText, isBlob, jobRef, payloadOf } from "./job.mjs";
import { refuseOptions } from "./options.mjs";

/**
 * @typedef {{ timeout?: number, connection?: import("@nats-io/transport-node").NodeConnectionOptions,
 *     logger?: import("./connection.mjs").Logger }} QueueOptions
 * @typedef {string | number | bigint} JobId
 * @typedef {{ id?: JobId, key?: string, delay?: number, priority?: 1 | 2 | 3 | 4 | 5, wantsResult?: boolean,
 *     headers?: Record<string, string> }} AddOptions
 * @typedef {{ id?: string, ref: string, isDuplicate: boolean, result(timeout?: number): Promise<unknown> }} AddedJob
 * @typedef {"delayed" | "waiting" | "running" | "retrying" | "dead" | "completed" | "cancelled"} JobState
 * @typedef {{ id?: string, ref: string, state: JobState, attempts: number, lastError?: string, result?: unknown,
 *     isResultDropped: boolean }} JobStatus
 * @typedef {"cancelled" | "already_delivered" | "unknown"} CancelOutcome
 * @typedef {{ delayed: number, dead: number, waiting?: number, running?: number, retrying?: number }} Counts
 */

const POLL_MS = 5000; // short, because a poll is lost if the leader fails
const PATIENCE_MS = 8000; // for requests about jobs; the server gets two thirds of it, which must exceed a poll
const RESULT_TIMEOUT_MIN_MS = 1000; // for the first answer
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
	async add(data, options = {}) {
		const { id, key, delay = 0, priority, wantsResult, headers: more, ...unknown } = options;
		if (arguments.length > 2 || isNameWithData(data, options)) {
			throw new TypeError("add() takes the data first, and no name. To add this text, pass Buffer.from(text)");
		}
		refuseOptions(unknown);
		const deadline = this.#deadline();
		const payload = isBlob(data) ? Buffer.from(await data.arrayBuffer()) : payloadOf(data);
		const given = Object.fromEntries(Object.entries(more ?? {}).map(([name, value]) => [name, textOf(value)]));
		const token = randomUUID();
		const ours = { "Thebes-Job-Id": id, "Thebes-Key": key, "Thebes-Priority": priority };
		for (const [name, value] of Object.entries(ours)) if ((value ?? null) !== null) given[name] = textOf(value);
		if (delay !== 0) given["Thebes-Delay"] = durationText(delay);
		/** @type {Record<string, string>} */
		const headers = { "Nats-Msg-Id": token, ...(delay || wantsResult ? { "Thebes-Job-Id": token } : {}), ...given };
		if (/^$|^\s|\s$/.test(headers["Thebes-Job-Id"] ?? token)) {
			throw new TypeError("an id must not be empty, or begin or end with a space");
		}
		if (Object.values(headers).some((value) => /[\r\n]/.test(value))) {
			throw new TypeError("no id, key or header may have a line break");
		}
		const names = Object.keys(headers);
		if (!names.every((name) => /^[!-9;-~]+$/.test(name))) {
			throw new TypeError("a header's name must be ASCII, without spaces or separators");
		}
		if (names.some((name) => name.toLowerCase() === "thebes-priority")) await this.#checkPriorities(deadline);

		const [connection, timeout] = [this.#connection, deadline - performance.now()];
		const answer = await connection.call(connection.queue, payload, { headers, timeout, isWindowed: true });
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
	async #checkPriorities(/** @type {number} */ deadline) {
		const connection = this.#connection;
		if (performance.now() < this.#prioritiesCheckedUntil) return;
		const config = await connection.readStream(deadline - performance.now());
		if (config instanceof QueueError) {
			if (connection.isClosed) throw config;
			if (config.code !== "denied") return;
		} else if (config.metadata?.["thebes.priorities"] !== "on") {
			const isQueue = config.retention === "interest" && config.metadata?.["thebes.needs_group"] === "on";
			const remedy = `thebes ${isQueue ? "queue" : "station"} set ${connection.queue} --priorities`;
			throw connection.error("refused", `it has no priorities: run \`${remedy}\` first`);
		}
		this.#prioritiesCheckedUntil = performance.now() + PRIORITIES_CHECK_MS;
	}

	/**
	 * Returns the status of a job, given by the result of add() or by its id, if the queue has such a job.
	 * @param {AddedJob | JobId} job
	 */
	async get(job) {
		return statusIn(await this.#ask("JOB_GET", nameOf(job), this.#deadline()));
	}

	/**
	 * Waits until the job is completed, also through outages, and returns what its handler has returned.
	 * @param {AddedJob | JobId} job @returns {Promise<unknown>}
	 */
	async result(job, timeout = Infinity) {
		if (typeof timeout !== "number" || !(timeout >= 0)) throw new RangeError("a timeout is a number from 0");
		const [name, began] = [nameOf(job), performance.now()];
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
		for (const { jobs } of (await this.#ask("INFO", { groups: true }, this.#deadline())).partitions) {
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
		const [name, deadline] = [nameOf(job), this.#deadline()];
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
		return JSON.parse((await this.#connection.call(`$JS.API.THEBES.STATION.${verb}`, body, options)).string());
	}
}

/**
 * Recognises BullMQ's add("welcome", { id: 7 }), whose data would pass for our options.
 * @param {unknown} data @param {AddOptions} options
 */
function isNameWithData(data, options) {
	if (typeof data !== "string" || !/^[A-Za-z][\w.:-]*$/.test(data)) return false;
	const fields = Object.entries(options);
	return fields.length > 0 && fields.every(([name, value]) => ["id", "key"].includes(name) && value !== data);
}

/** Throws for an object that has no text of its own. @param {unknown} value */
function textOf(value) {
	const text = String(value);
	if ((value ?? null) === null || (typeof value === "object" && text.startsWith("[object "))) {
		throw new TypeError(`an id, a key or a header is a string or a number, not ${text}`);
	}
	return text;
}

/**
 * The sequence tells a job from a later one with the same id.
 * @param {AddedJob | JobId} job @returns {{ job_id?: string, seq?: string, job?: string }}
 */
function nameOf(job) {
	if (typeof job !== "object" || !job?.ref) return { job_id: textOf(job) };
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

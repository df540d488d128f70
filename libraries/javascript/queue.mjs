// SPDX-License-Identifier: Apache-2.0
// The producer's side of a queue.
import { randomUUID } from "node:crypto";
import { Connection } from "./connection.mjs";
import { durationText, jobRef } from "./job.mjs";

/**
 * @typedef {{ timeout?: number, connection?: import("@nats-io/transport-node").NodeConnectionOptions,
 *     logger?: import("./connection.mjs").Logger }} QueueOptions
 * @typedef {{ id?: string, key?: string, delay?: number, priority?: 1 | 2 | 3 | 4 | 5,
 *     headers?: Record<string, string> }} AddOptions
 * @typedef {{ id: string, ref: string, isDelayed: boolean, isDuplicate: boolean }} AddedJob
 * @typedef {"cancelled" | "already_delivered" | "unknown"} CancelOutcome
 * @typedef {{ delayed: number, dead: number, waiting?: number, running?: number, retrying?: number }} Counts
 */

/** Adds, cancels and counts jobs. Each call lasts up to `timeout`. @template [Data=unknown] */
export class Queue {
	#connection;
	#timeout;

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
	async add(data, { id, key, delay = 0, priority, headers: given, ...unknown } = {}) {
		refuseOptions(unknown);
		const payload = typeof data === "string" || data instanceof Uint8Array ? data : JSON.stringify(data);
		/** @type {Record<string, string>} */
		const headers = { "Nats-Msg-Id": randomUUID(), ...given };
		const ours = { "Nats-Msg-Id": id, "Thebes-Key": key, "Thebes-Priority": priority };
		for (const [name, value] of Object.entries(ours)) if ((value ?? null) !== null) headers[name] = String(value);
		if (delay !== 0) headers["Thebes-Delay"] = durationText(delay);
		if (!headers["Nats-Msg-Id"].trim() || Object.values(headers).some((value) => /[\r\n]/.test(value))) {
			throw new TypeError("an id must not be empty, and no id, key or header may have a line break");
		}

		const connection = this.#connection;
		const answer = await connection.call(connection.queue, payload, { headers, timeout: this.#timeout });
		const { stream, seq, duplicate } = JSON.parse(answer.string() || "{}");
		if (seq === undefined) throw connection.error("refused", "the answer is not from a queue");
		const isDuplicate = Boolean(id && duplicate);
		return { id: headers["Nats-Msg-Id"], ref: jobRef(stream, seq), isDelayed: delay > 0, isDuplicate };
	}

	/**
	 * Removes a job, given by the result of add() or by its id. A handler that runs it is cancelled.
	 * @param {AddedJob | string} job @returns {Promise<CancelOutcome>}
	 */
	async cancel(job) {
		const isId = typeof job === "string";
		const { outcome } = await this.#ask("CANCEL", isId ? { id: job } : { job: job.ref });
		const mayBeDue = outcome === "unknown" && !isId && job.isDelayed; // it then has a new sequence
		return mayBeDue ? this.cancel(job.id) : outcome;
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

	/** @param {string} verb @param {object} fields */
	async #ask(verb, fields) {
		const body = JSON.stringify({ station: this.#connection.queue, ...fields });
		const options = { timeout: this.#timeout, interval: 6000 };
		return JSON.parse((await this.#connection.call(`$JS.API.THEBES.STATION.${verb}`, body, options)).string());
	}
}

/** An option of another library, such as `attempts`, must not be ignored. @param {object} unknown */
export function refuseOptions(unknown) {
	for (const name in unknown) throw new TypeError(`there is no option "${name}"`);
}

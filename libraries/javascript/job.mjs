// SPDX-License-Identifier: Apache-2.0
// What a handler receives and throws.
import { inspect } from "node:util";

const ERROR_BYTES_MAX = 512; // the server keeps no more

/** Makes the job a dead letter, without further attempts. */
export class Permanent extends Error {
	name = "Permanent";
}

/** Runs the job again after `delay` milliseconds. This costs no attempt. */
export class Snooze extends Error {
	name = "Snooze";

	constructor(delay = 0) {
		super(durationText(delay));
		this.delay = delay;
	}
}

/** The reason of a job's aborted signal. */
export class Cancelled extends Error {
	name = "Cancelled";

	/** @param {"lease_lost" | "timeout" | "shutdown"} code */
	constructor(code) {
		super(code);
		this.code = code;
	}
}

/** @template [Data=unknown] */
export class Job {
	#getSignal;

	/** @param {import("@nats-io/transport-node").Msg} delivery @param {() => AbortSignal} getSignal */
	constructor({ data, headers, reply = "" }, getSignal) {
		const tokens = reply.split(".");
		const [stream, , attempt, sequence] = tokens.slice(tokens.length > 9 ? 4 : 2);

		/** @type {Uint8Array} */
		this.data = data;
		/** @type {Record<string, string | undefined>} */
		this.headers = Object.fromEntries([...(headers ?? [])].map(([name, values]) => [name, values[0]]));
		this.id = this.headers["Nats-Msg-Id"];
		this.key = this.headers["Thebes-Key"];
		/** From 1. */
		this.attempt = Number(attempt);
		/** PARTITION:SEQUENCE, as in `thebes job ls`. */
		this.ref = jobRef(stream, sequence);
		this.#getSignal = getSignal;
	}

	/** Is aborted when the handler should stop. It may then simply return, which does not count as a success. */
	get signal() {
		return this.#getSignal();
	}

	text() {
		return new TextDecoder().decode(this.data);
	}

	/** @returns {Data} */
	json() {
		return JSON.parse(this.text());
	}
}

/** @param {string} stream @param {string | number} sequence */
export const jobRef = (stream, sequence) => `${stream.split("$")[1] ?? 1}:${sequence}`;

/** @param {number} ms */
export function durationText(ms) {
	if (!Number.isFinite(ms) || ms < 0) throw new RangeError(`a delay must be milliseconds from 0, not ${ms}`);
	return `${Math.ceil(ms)}ms`;
}

/** Returns one line with the innermost frames that fit, and then the exception. @param {unknown} error */
export function errorText(error) {
	const isError = error instanceof Error;
	const name = isError && error.name === "Error" ? error.constructor.name : isError && error.name;
	const summary = (isError ? `${name}: ${error.message}` : inspect(error)).replace(/\s+/g, " ");
	let text = Buffer.from(summary).toString("utf8", 0, 300);

	for (const [, frame] of isError ? String(error.stack).matchAll(/^ {4}at (.*)$/gm) : []) {
		const longer = `${frame.replace(/[^\s(]*[/\\]/, "")} > ${text}`;
		if (frame.includes(new URL(".", import.meta.url).href) || Buffer.byteLength(longer) > ERROR_BYTES_MAX) break;
		text = longer;
	}
	return text;
}

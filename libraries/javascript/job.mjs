// SPDX-License-Identifier: Apache-2.0
// What a handler receives and throws.
import { inspect } from "node:util";
import { durationText, encodeJob, jsonText } from "./encoding.mjs";

/**
 * @typedef {{ data: Uint8Array, headers: Record<string, string | undefined>, ref: string, attempt?: number,
 *     isLastAttempt?: boolean, addedAt?: Date }} JobFields
 * @typedef {{ getSignal?: () => AbortSignal, onProgress?: (text: string) => void }} JobHooks
 */

const ERROR_BYTES_MAX = 512; // the server keeps no more
const MESSAGES_BYTES_MAX = 360; // of an error and its causes, which leaves room for a frame
const FRAME_BYTES_MAX = 120;
const CAUSES_MAX = 16;
const RESULT_BYTES_MAX = 32 * 1024;
const PROGRESS_BYTES_MAX = 512;

/** @type {WeakMap<Error, string>} the errorText() of errors that a handler has thrown in another process */
export const remoteErrorTexts = new WeakMap();

/** Makes the job a dead letter, without further attempts. */
export class Permanent extends Error {
	static {
		this.prototype.name = "Permanent"; // the stack is written before the fields are set
	}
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

/** Stands for a result that a handler's process could not serialize. */
export class DroppedResult extends Error {}

/** @template [Data=unknown] */
export class Job {
	#hooks;
	/** @type {string | undefined} */
	#progressText;

	/** @param {JobFields} fields @param {JobHooks} [hooks] */
	constructor({ data, headers, ref, attempt = 1, isLastAttempt = false, addedAt = new Date() }, hooks = {}) {
		this.data = data;
		this.headers = headers;
		this.id = headers["Thebes-Job-Id"];
		this.name = headers["Thebes-Job-Name"];
		this.key = headers["Thebes-Key"];
		/** PARTITION:SEQUENCE, as in `thebes job ls`. */
		this.ref = ref;
		/** From 1. */
		this.attempt = attempt;
		this.isLastAttempt = isLastAttempt;
		/** For a delayed job, when it became due. */
		this.addedAt = addedAt;
		this.#hooks = hooks;
	}

	/**
	 * Returns a job for a test of a handler, as if add(data, options) had stored it.
	 * @template Data @param {Data} data
	 * @param {import("./encoding.mjs").AddOptions &
	 *     { attempt?: number, isLastAttempt?: boolean, addedAt?: Date, signal?: AbortSignal }} [options]
	 * @returns {Job<Data>}
	 */
	static fake(data, { attempt, isLastAttempt, addedAt, signal, ...options } = {}) {
		const { payload, headers } = encodeJob({ ...options, data });
		const fields = { data: Buffer.from(payload), headers, ref: "1:1", attempt, isLastAttempt, addedAt };
		return new Job(fields, { getSignal: signal && (() => signal) });
	}

	/**
	 * Is aborted when the handler should stop. It may then simply return, which does not count as a success.
	 * @returns {AbortSignal}
	 */
	get signal() {
		return this.#hooks.getSignal?.() ?? new AbortController().signal;
	}

	/** The latest value of progress(). @returns {unknown} */
	get reportedProgress() {
		return this.#progressText && JSON.parse(this.#progressText);
	}

	/**
	 * Shows a small JSON value in the job's status. Returns at once; the worker sends the latest value soon.
	 * @param {unknown} value
	 */
	progress(value) {
		const text = jsonLine(value, PROGRESS_BYTES_MAX);
		if (text !== this.#progressText) this.#hooks.onProgress?.(text);
		this.#progressText = text;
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

/** Under Jest, errors of Node.js are of another realm. @param {unknown} value @returns {value is Error} */
export const isError = (value) => value instanceof Error || Error.isError(value);

/** Returns both ends of a long text. @param {string} text @param {number} bytesMax */
function shorten(text, bytesMax) {
	const [bytes, half] = [Buffer.from(text), Math.floor((bytesMax - 3) / 2)];
	if (bytes.length <= bytesMax) return bytes.toString(); // replaces half a surrogate pair
	return `${bytes.subarray(0, half)}…${bytes.subarray(-half)}`.replace(/\uFFFD*…\uFFFD*/g, "…");
}

/**
 * Returns the message, the application's innermost frames and the deepest causes. The message precedes the frames, so
 * the server would cut its end from a text that is too long.
 * @param {unknown} error
 */
export function errorText(error) {
	const remoteText = isError(error) && remoteErrorTexts.get(error);
	if (remoteText) return remoteText;

	const chain = [error];
	for (let at = error; isError(at) && chain.length < CAUSES_MAX; chain.push(at)) {
		at = at.cause ?? (at instanceof AggregateError ? at.errors?.[0] : undefined);
		if (at === undefined || chain.includes(at)) break;
	}
	const texts = [error, ...chain.slice(1).slice(-2)].map((one) => (isError(one) ? `${one}` : inspect(one)));
	const [message, ...causes] = texts.map((text) => shorten(text, MESSAGES_BYTES_MAX / texts.length));
	const end = causes.map((cause) => `\nCaused by: ${cause}`).join("");

	let start = message;
	const stack = isError(error) && typeof error.stack === "string" ? error.stack : "";
	for (const frame of stack.match(/^ +at .*/gm) ?? []) {
		if (/[ (]node:/.test(frame)) continue;
		const longer = `${start}\n${shorten(frame, FRAME_BYTES_MAX)}`;
		if (Buffer.byteLength(longer + end) > ERROR_BYTES_MAX) break;
		start = longer;
	}
	return start + end;
}

/** @param {unknown} value @param {number} bytesMax */
function jsonLine(value, bytesMax) {
	const text = jsonText(value);
	if (Buffer.byteLength(text) > bytesMax) throw new RangeError(`the JSON of the value exceeds ${bytesMax} bytes`);
	return text;
}

/** Throws if the server would not keep the result. @param {unknown} result */
export function resultText(result) {
	if (result instanceof DroppedResult) throw result;
	return jsonLine(result, RESULT_BYTES_MAX);
}

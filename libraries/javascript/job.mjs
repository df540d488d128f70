// SPDX-License-Identifier: Apache-2.0
// What a handler receives and throws.
import { inspect, types } from "node:util";
import { headersOf } from "./link.mjs";

const ERROR_BYTES_MAX = 512; // the server keeps no more
const MESSAGES_BYTES_MAX = 360; // of an error and its causes, which leaves room for a frame
const FRAME_BYTES_MAX = 120;
const CAUSES_MAX = 16;
const RESULT_BYTES_MAX = 32 * 1024;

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

/** @template [Data=unknown] */
export class Job {
	#getSignal;

	/** @param {import("@nats-io/transport-node").Msg} delivery @param {() => AbortSignal} getSignal */
	constructor(delivery, getSignal) {
		const tokens = (delivery.reply ?? "").split(".");
		const [stream, , attempt, sequence] = tokens.slice(tokens.length > 9 ? 4 : 2);

		/** @type {Uint8Array} */
		this.data = delivery.data;
		/** @type {Record<string, string | undefined>} */
		this.headers = headersOf(delivery);
		this.id = this.headers["Thebes-Job-Id"];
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

/** Under Jest, errors of Node.js are of another realm. @param {unknown} value @returns {value is Error} */
const isError = (value) => value instanceof Error || Error.isError(value);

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

/** Throws for a value that JSON.stringify() would turn into `{}` or `null`. @param {unknown} data */
function jsonText(data) {
	const text = JSON.stringify(data, (_, value) => {
		if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`JSON has no ${value}`);
		if (typeof value !== "object" || !value || Array.isArray(value) || types.isBoxedPrimitive(value)) return value;

		const kind = Object.prototype.toString.call(value).slice(8, -1);
		const isSequence = ArrayBuffer.isView(value) || Symbol.asyncIterator in value;
		if (!isSequence && (kind === "Object" || Object.keys(value).length)) return value;
		throw new TypeError(`JSON would lose the content of this ${value.constructor?.name || kind}`);
	});
	if (text === undefined) throw new TypeError(`JSON has no ${typeof data}`);
	return text;
}

/** Copies bytes, because the caller may reuse them while the job waits to be sent. @param {unknown} data */
export function payloadOf(data) {
	if (types.isAnyArrayBuffer(data)) return Buffer.from(new Uint8Array(data));
	if (ArrayBuffer.isView(data)) return Buffer.from(new Uint8Array(data.buffer, data.byteOffset, data.byteLength));
	return Buffer.from(typeof data === "string" ? data : jsonText(data));
}

/** @param {unknown} data @returns {data is import("node:buffer").Blob} */
export const isBlob = (data) => /^\[object (Blob|File)]$/.test(Object.prototype.toString.call(data));

/** Throws if the server would not keep the result. @param {unknown} result */
export function resultText(result) {
	const text = jsonText(result);
	if (Buffer.byteLength(text) > RESULT_BYTES_MAX) throw new RangeError(`its JSON exceeds ${RESULT_BYTES_MAX} bytes`);
	return text;
}

// SPDX-License-Identifier: Apache-2.0
// Checks the arguments of add(), and turns them into a payload and headers.
import { randomUUID } from "node:crypto";
import { types } from "node:util";
import { refuseOptions } from "./options.mjs";

/**
 * @typedef {string | number | bigint} JobId
 * @typedef {{ name?: string, id?: JobId, ifExists?: "fail" | "keep" | "replace", key?: string, delay?: number,
 *     at?: Date, priority?: 1 | 2 | 3 | 4 | 5, wantsResult?: boolean, headers?: Record<string, string> }} AddOptions
 */

/**
 * @template [Data=unknown]
 * @typedef {AddOptions & { data: Data }} NewJob The arguments of add(), for addMany().
 */

const NAME_BYTES_MAX = 128;

/** @template T @param {T} value @returns {value is NonNullable<T>} */
const isGiven = (value) => value !== undefined && value !== null;

/** Bytes and text are stored as they are, and other data as JSON. @param {NewJob} job */
export function encodeJob(job) {
	if (typeof job !== "object" || !job || !("data" in job)) throw new TypeError("a job is an object with `data`");
	const { data, name, id, ifExists = "fail", key, delay = 0, at, priority, wantsResult, headers: own, ...rest } = job;
	refuseOptions(rest);

	/** @type {Record<string, string>} */
	const headers = {};
	for (const [field, value] of own ? Object.entries(own) : []) {
		if (!/^[!-9;-~]+$/.test(field)) {
			throw new TypeError("a header's name must be ASCII, without spaces or separators");
		}
		headers[field] = textOf(value);
	}
	if (isGiven(name)) headers["Thebes-Job-Name"] = checkedName(name);
	if (isGiven(id)) headers["Thebes-Job-Id"] = textOf(id);
	if (isGiven(key)) headers["Thebes-Key"] = textOf(key);
	if (isGiven(priority)) headers["Thebes-Priority"] = textOf(priority);
	if (delay !== 0 && isGiven(at)) throw new TypeError("give either delay or at");
	if (delay !== 0) headers["Thebes-Delay"] = durationText(delay);
	if (isGiven(at)) headers["Thebes-Deliver-At"] = timeText(at);

	if (!["fail", "keep", "replace"].includes(ifExists)) {
		throw new TypeError(`ifExists is "fail", "keep" or "replace", not ${ifExists}`);
	}
	if ("Thebes-Job-Id" in headers) {
		if (/^$|^\s|\s$/.test(headers["Thebes-Job-Id"])) {
			throw new TypeError("an id must not be empty, or begin or end with a space");
		}
		// So that a late copy cannot undo a cancellation.
		if (ifExists !== "fail" || !("Nats-Msg-Id" in headers)) headers["Thebes-If-Exists"] = ifExists;
	} else if (ifExists !== "fail") {
		throw new TypeError("ifExists needs an id");
	} else if (delay || at || wantsResult) {
		headers["Thebes-Job-Id"] = randomUUID();
	}

	if (Object.values(headers).some((value) => /[\r\n]/.test(value))) {
		throw new TypeError("no id, key or header may have a line break");
	}
	return { payload: payloadOf(data), headers };
}

/** @param {string} name */
export function checkedName(name) {
	if (typeof name !== "string" || /^$|^\s|\s$|\p{Cc}/u.test(name) || Buffer.byteLength(name) > NAME_BYTES_MAX) {
		throw new TypeError(`a name is 1 to ${NAME_BYTES_MAX} bytes, without control characters or surrounding spaces`);
	}
	return name;
}

/** Throws for an object that has no text of its own. @param {unknown} value */
export function textOf(value) {
	const text = String(value);
	if (!isGiven(value) || (typeof value === "object" && text.startsWith("[object "))) {
		throw new TypeError(`an id, a key or a header is a string or a number, not ${text}`);
	}
	return text;
}

/** @param {number} ms */
export function durationText(ms) {
	if (!Number.isFinite(ms) || ms < 0) throw new RangeError(`a delay must be milliseconds from 0, not ${ms}`);
	return `${Math.ceil(ms)}ms`;
}

/** @param {Date} time */
function timeText(time) {
	if (!types.isDate(time) || Number.isNaN(time.getTime())) throw new TypeError("at must be a valid Date");
	return time.toISOString();
}

/** Throws for a value that JSON.stringify() would turn into `{}` or `null`. @param {unknown} data */
export function jsonText(data) {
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

/** @param {unknown} data */
function payloadOf(data) {
	if (types.isAnyArrayBuffer(data)) return new Uint8Array(data);
	if (ArrayBuffer.isView(data)) return new Uint8Array(data.buffer, data.byteOffset, data.byteLength);
	return typeof data === "string" ? data : jsonText(data);
}

/** @param {unknown} data @returns {data is import("node:buffer").Blob} */
export const isBlob = (data) => /^\[object (Blob|File)]$/.test(Object.prototype.toString.call(data));

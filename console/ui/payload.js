// SPDX-License-Identifier: Apache-2.0
// Shows the payload and the headers of a message. Only the beginning of a large payload is drawn, so that the page stays quick.

import { h, widget } from "../lib/dom.js";
import { bytes } from "../lib/format.js";
import { formatJson } from "../lib/json.js";
import { fromBase64 } from "../lib/text.js";
import { button, copyButton, segmented } from "./controls.js";
import { facts, notice } from "./layout.js";

/** @typedef {import("../lib/dom.js").View} View */
/** @typedef {{ payload?: string, encoding?: string, size?: number, truncated?: boolean, decoded?: string, decode_error?: string }} Payload */
/** @typedef {{ name?: string, download?: string, format?: string, onFormat?: (format: string) => void }} Options */

export const SHOWN_BYTES = 32 * 1024;
const HEX_BYTES = 8 * 1024;
const PREVIEW_LENGTH = 200;
const MATCH_LEAD = 24;

/** @param {Payload} message @param {number} limit */
function firstBytes({ payload = "", encoding }, limit) {
	const data = encoding === "base64" ? fromBase64(payload.slice(0, 4 * Math.ceil(limit / 3))) : new TextEncoder().encode(payload.slice(0, limit));
	return data.subarray(0, limit);
}

/** @param {Payload} message */
function sizeOf({ size, payload = "", encoding }) {
	return size ?? (encoding === "base64" ? fromBase64(payload) : new TextEncoder().encode(payload)).length;
}

/** Returns true for UTF-8 with few control characters, such as a log with colours, which the server sends as base64. @param {string} text */
function isReadable(text) {
	const controls = [...text].filter((character) => character < " " && !"\t\r\n".includes(character));
	return !text.includes("\ufffd") && controls.length <= text.length / 10;
}

/** @param {Uint8Array} data */
const hexOf = (data) => [...data].map((byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** @param {Uint8Array} data */
function hexDump(data) {
	const lines = [];
	for (let offset = 0; offset < data.length; offset += 16) {
		const line = data.subarray(offset, offset + 16);
		const text = [...line].map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
		lines.push(h("span.muted", offset.toString(16).padStart(4, "0")), `  ${hexOf(line).padEnd(47)}  `, h("span.json-string", `${text}\n`));
	}
	return lines;
}

/** @param {import("../lib/json.js").Token[]} tokens */
const coloured = (tokens) => tokens.map(({ kind, text }) => (kind === "plain" ? text : h("span", { class: `json-${kind}` }, text)));

/** Returns the ways to show a payload, the best first. @param {Payload} message */
function formatsOf(message) {
	const size = sizeOf(message);
	const data = firstBytes(message, SHOWN_BYTES);
	const isCut = data.length < size;
	const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(data, { stream: isCut });
	const json = message.encoding === "base64" ? null : formatJson(text, isCut);
	const cut = (/** @type {number} */ shown) => (shown < size ? `Showing the first ${bytes(shown)} of ${bytes(size)}.` : "");
	/** @type {{ name: string, label: string, view: () => View, note: string }[]} */
	const formats = [
		{ name: "text", label: "Text", view: () => text, note: cut(data.length) },
		{ name: "hex", label: "Hex", view: () => hexDump(data.subarray(0, HEX_BYTES)), note: cut(Math.min(data.length, HEX_BYTES)) },
	];
	if (message.encoding === "base64" && !isReadable(text)) formats.reverse();
	if (json) formats.unshift({ name: "json", label: "JSON", view: () => coloured(json), note: cut(data.length) });
	if (message.decoded !== undefined) {
		const decoded = message.decoded.slice(0, SHOWN_BYTES);
		const isLong = decoded.length < message.decoded.length;
		const tokens = formatJson(decoded, isLong);
		formats.unshift({ name: "decoded", label: "Decoded", view: () => (tokens ? coloured(tokens) : decoded), note: isLong ? "Showing the beginning." : "" });
	}
	return { size, formats };
}

/** @param {string} key identifies the message @param {Payload} message @param {Options} [options] */
export function payloadViewer(key, message, options = {}) {
	return widget(`payload ${key}`, createViewer, { message, ...options });
}

function createViewer() {
	/** @type {Payload | undefined} */
	let known;
	/** @type {ReturnType<typeof formatsOf>} */
	let prepared;
	let chosen = "";
	return (/** @type {Options & { message: Payload }} */ { message, name = "Payload", download, format = chosen, onFormat }) => {
		if (!known || known.payload !== message.payload || known.decoded !== message.decoded) prepared = formatsOf(message);
		known = message;
		const { size, formats } = prepared;
		const current = formats.find((each) => each.name === format) ?? formats[0];
		const copied = current.name === "decoded" ? message.decoded : !message.truncated && message.encoding !== "base64" && message.payload;
		return h(
			"div.payload",
			h(
				"div.payload-bar",
				segmented("Format", formats.map((each) => [each.name, each.label]), current.name, onFormat ?? ((value) => (chosen = value))),
				h(
					"div.row",
					h("span.muted.small", bytes(size)),
					copied && copyButton(copied, `Copy the ${name.toLowerCase()}`),
					download && button("Download", { icon: "download", iconOnly: true, kind: "quiet", small: true, href: download, download: true }),
				),
			),
			message.decode_error && notice("warn", "The schema cannot decode this payload", message.decode_error),
			h("pre", { key: current.name, class: current.name, tabindex: 0, role: "group", "aria-label": name }, size ? current.view() : h("span.muted", "empty")),
			current.note && h("p.payload-note", current.note, download && [" ", h("a", { href: download, download: true }, "Download all of it")]),
		);
	};
}

/** One line for a table, in which the text that was searched for is marked. @param {Payload} message @param {string} wanted */
export function searchPreview(message, wanted) {
	const text = message.encoding === "base64" ? "" : (message.payload ?? "");
	const at = text.replace(/[A-Z]/g, (letter) => letter.toLowerCase()).indexOf(wanted.replace(/[A-Z]/g, (letter) => letter.toLowerCase()));
	if (at < 0) return payloadPreview(message);
	const end = at + wanted.length;
	const before = at > MATCH_LEAD ? `…${text.slice(at - MATCH_LEAD, at)}` : text.slice(0, at);
	return h("span.preview.muted", before, h("mark", text.slice(at, end)), text.slice(end, end + PREVIEW_LENGTH));
}

/** One line for a table. @param {Payload} message */
export function payloadPreview(message) {
	const text = message.decoded ?? message.payload ?? "";
	if (!text) return h("span.preview.muted", "empty");
	if (message.decoded === undefined && message.encoding === "base64") {
		const data = firstBytes(message, PREVIEW_LENGTH);
		const start = new TextDecoder().decode(data, { stream: true });
		return isReadable(start) ? h("span.preview", start) : h("span.preview.muted", hexOf(data.subarray(0, 48)));
	}
	const line = text.slice(0, PREVIEW_LENGTH).replace(/\s*\n\s*/g, " ");
	if (!/^\s*[{[]/.test(line)) return h("span.preview", line);
	// The values stand out, because the keys are the same in every row.
	const parts = line.split(/("(?:[^"\\]|\\.)*"(?!\s*:)(?=\s*[,}\]]|$)|(?<=[:,[]\s*)[\w.+-]+(?=\s*[,}\]]|$))/);
	return h("span.preview.muted", parts.map((part, index) => (index % 2 ? h("span.preview-value", part) : part)));
}

/** @param {Record<string, string | string[]> | null | undefined} headers */
export function headerList(headers) {
	const rows = Object.entries(headers ?? {}).flatMap(([name, values]) => [values].flat().map((value) => [name, value]));
	return rows.length ? h("div.headers", facts(rows)) : h("p.muted", "No headers");
}

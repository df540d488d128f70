// SPDX-License-Identifier: Apache-2.0
// The list has one page of a search, and only the beginning of each payload. So an export searches again, and fetches whole payloads.

import { get, getBytes, path } from "../../lib/api.js";
import { h, redraw } from "../../lib/dom.js";
import { bytes, count, plural } from "../../lib/format.js";
import { toBase64 } from "../../lib/text.js";
import { button } from "../../ui/controls.js";
import { formDialog } from "../../ui/dialog.js";
import { exportSheet } from "../../ui/export.js";
import { errorText } from "../../ui/toast.js";

const MESSAGES_DEFAULT = 10_000;
const MESSAGES_MAX = 200_000;
const BYTES_MAX = 128 * 1024 * 1024;
const REQUEST = { messages: 1000, payloadBytes: 64 * 1024 };
const COLUMNS = /** @type {const} */ (["partition", "seq", "time", "subject", "key", "id", "headers", "size", "encoding", "payload"]);

/** @typedef {import("../../lib/api.js").Query} Query */
/** @typedef {{ filters: Query, direction: "forward" | "backward", start: Query }} Search */

/** Text has no control characters but tabs and line ends, as in the answers of the server. @param {Uint8Array} data */
function encodePayload(data) {
	const hasControls = data.some((byte) => byte < 32 && byte !== 9 && byte !== 10 && byte !== 13);
	try {
		if (!hasControls) return { encoding: "utf8", payload: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data) };
	} catch {
		// The bytes are not UTF-8.
	}
	return { encoding: "base64", payload: toBase64(data) };
}

class Collector {
	/** @type {string[][]} */
	rows = [];
	examined = 0;
	#bytes = 0;
	#stop = new AbortController();

	/** @param {string} station @param {Search} search @param {number} limit */
	constructor(station, search, limit) {
		this.station = station;
		this.search = search;
		this.limit = limit;
	}

	stop() {
		this.#stop.abort();
	}

	/** Returns why the rows are only a part, or "". Throws if it fails before the first row. */
	async run() {
		try {
			return await this.#collect();
		} catch (error) {
			if (this.#stop.signal.aborted) return "You have stopped the export.";
			if (!this.rows.length) throw error;
			return `Reading further has failed. ${errorText(error)}`;
		}
	}

	async #collect() {
		const { filters, direction } = this.search;
		/** @type {Set<string>} */
		const unavailable = new Set();
		for (let start = this.search.start; ; ) {
			// One message beyond the limit shows that there are more.
			const query = { ...filters, ...start, direction, payload_bytes: REQUEST.payloadBytes, limit: Math.min(REQUEST.messages, this.limit + 1 - this.rows.length) };
			const answer = await get(path("stations/{station}/messages", this.station), query, this.#stop.signal);
			for (const message of answer.messages) {
				if (this.rows.length === this.limit) return "There are more: raise Most messages, or narrow the search.";
				if (this.#bytes >= BYTES_MAX) return `An export ends at ${bytes(BYTES_MAX)}: narrow the search.`;
				await this.#add(message);
			}
			this.examined += answer.examined;
			redraw();
			for (const stream of answer.unavailable ?? []) unavailable.add(stream);
			if (answer.remaining === 0) return unavailable.size ? `It lacks messages of ${[...unavailable].join(", ")}, for lack of a leader.` : "";
			start = { cursor: answer.next };
		}
	}

	/** @param {Api.Message} message */
	async #add(message) {
		const route = path("stations/{station}/messages/{seq}/payload", this.station, message.seq);
		const content = message.truncated && encodePayload(await getBytes(route, { partition: message.partition || null }, this.#stop.signal));
		const whole = { ...message, ...content };
		const row = COLUMNS.map((name) => JSON.stringify(whole[name] ?? null));
		this.rows.push(row);
		this.#bytes += row.reduce((sum, json) => sum + json.length, 0);
	}
}

/** @param {string} station @param {Search} search */
export async function exportMessages(station, search) {
	/** @type {Collector | undefined} */
	let running;
	let isCancelled = false;

	/** @param {Record<string, string>} values */
	async function run({ format, limit }) {
		const collector = (running = new Collector(station, search, Number(limit)));
		const omission = await collector.run().finally(() => (running = undefined));
		if (!isCancelled) exportSheet({ columns: [...COLUMNS], rows: collector.rows }, { name: `${station}-messages`, format, noun: "message", omission });
	}
	const progress = () =>
		running &&
		h(
			"div.spread",
			h("span.muted", { role: "status" }, `Found ${count(running.rows.length)} in ${plural(running.examined, "message")}`),
			button("Stop and save", { small: true, onclick: () => running?.stop() }),
		);

	await formDialog({
		title: `Export messages of ${station}`,
		description: "Saves the messages of all pages that match the search, with whole payloads. A binary payload is saved in base64.",
		fields: [
			{ name: "format", label: "Format", type: "select", half: true, options: [["csv", "CSV for spreadsheets"], ["json", "JSON lines"]] },
			{
				name: "limit",
				label: "Most messages",
				type: "number",
				half: true,
				required: true,
				value: MESSAGES_DEFAULT,
				check: (text) => !(Number(text) >= 1 && Number(text) <= MESSAGES_MAX) && `Give 1 to ${count(MESSAGES_MAX)}.`,
			},
		],
		submit: "Export",
		extra: progress,
		run,
		onClose: () => ((isCancelled = true), running?.stop()),
	});
}

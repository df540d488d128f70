// SPDX-License-Identifier: Apache-2.0
// Reads one page of a station's messages. The server examines a bounded number for each request, so a search takes many requests, and can
// stop and resume between them. A reader can also follow the station, and then puts new messages in front.

import { ApiError, events, get, path } from "../../lib/api.js";
import { redraw } from "../../lib/dom.js";

const PAGE_MESSAGES = 50;
const LIVE_MESSAGES_MAX = 200;
const PREVIEW = { payload_bytes: 256, decode: true };

/** @typedef {import("../../lib/api.js").Query} Query */

export class Reader {
	/** @type {Api.Message[]} in the order in which they were read */
	messages = [];
	examined = 0;
	/** Why the condition could not be evaluated for a message; empty if it always could. */
	unevaluated = "";
	remaining = 0;
	isEnd = false;
	/** When the page was last known to be current, in milliseconds. */
	time = 0;
	/** @type {string | undefined} the cursor at which the page begins */
	first;
	/** @type {string | undefined} the cursor from which reading continues */
	next;
	/** Is true when new messages have pushed old ones off the page, so that `next` no longer adjoins it. */
	hasOverflowed = false;
	/** @type {Error | undefined} */
	error;
	/** @type {"off" | "connecting" | "open" | "closed"} */
	live = "off";
	/** @type {AbortController | undefined} */
	#reading;
	#unfollow = () => {};

	/** @param {string} station @param {Query} filters @param {"forward" | "backward"} direction @param {Query} start */
	constructor(station, filters, direction, start) {
		this.station = station;
		this.filters = filters;
		this.direction = direction;
		this.start = start;
	}

	get isReading() {
		return Boolean(this.#reading);
	}

	get isComplete() {
		return this.isEnd || this.messages.length >= PAGE_MESSAGES;
	}

	/** Is true after an error that an outage explains. */
	get isInterrupted() {
		return this.error instanceof ApiError && (this.error.status === 0 || this.error.status >= 500);
	}

	async read() {
		const { signal } = (this.#reading = new AbortController());
		this.error = undefined;
		try {
			while (!this.isComplete) {
				const start = this.next ? { cursor: this.next } : this.start;
				const query = { ...this.filters, ...start, ...PREVIEW, direction: this.direction, limit: PAGE_MESSAGES - this.messages.length };
				const answer = await get(path("stations/{station}/messages", this.station), query, signal);
				if (signal.aborted) return;
				this.messages.push(...answer.messages);
				this.time ||= Date.now();
				this.first ??= answer.previous;
				this.examined += answer.examined;
				this.unevaluated ||= answer.unevaluated_reason ?? "";
				Object.assign(this, { next: answer.next, remaining: answer.remaining, isEnd: answer.partial ? answer.remaining === 0 : answer.is_end });
				redraw();
			}
		} catch (error) {
			if (signal.aborted) return;
			this.error = /** @type {Error} */ (error);
		}
		this.#reading = undefined;
		redraw();
	}

	stop() {
		this.#reading?.abort();
		this.#reading = undefined;
	}

	/** Follows the station from the beginning of the page, which must have been read backward. */
	follow() {
		/** @param {Api.Message} message */
		const onMessage = (message) => {
			if (this.messages.unshift(message) > LIVE_MESSAGES_MAX) {
				this.messages.pop();
				this.hasOverflowed = true;
			}
			redraw();
		};
		this.live = "connecting";
		this.#unfollow = events(path("stations/{station}/events", this.station), { ...this.filters, ...PREVIEW, cursor: this.first }, onMessage, (state, reason, isFinal) => {
			this.#setLive(state);
			if (state === "closed") this.error = new ApiError(isFinal ? 400 : 0, `The live view has ended: ${reason}`);
			redraw();
		});
	}

	close() {
		this.stop();
		this.#unfollow();
		this.#setLive("off");
	}

	/** @param {Reader["live"]} state */
	#setLive(state) {
		if (this.live === "open") this.time = Date.now();
		this.live = state;
	}
}

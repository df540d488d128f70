// SPDX-License-Identifier: Apache-2.0
// What a page gets from the console: its parameters, its query, and data that is kept fresh for as long as its view asks for it.

import { activity, ApiError, queryString, read } from "./api.js";
import { redraw } from "./dom.js";
import { go } from "./router.js";

/** @import { AnswerOf, BodyOf, QueryOf, Route } from "./operations.js" */

const REFRESH_MS = 2000;
const OVERDUE_MS = 5000;
const ANSWER_TIMEOUT_MS = 60_000;
/** A refresh gets these after somebody has removed or changed its object. */
const STATUSES_OF_CHANGE = [404, 409];

/**
 * The latest answer to a request that changes nothing.
 * @template Data
 */
export class Resource {
	/** @type {Data | undefined} */
	data;
	/** @type {ApiError | undefined} */
	error;
	/** Is true until the first answer to this query. Until then `data` may be the answer to the previous query. */
	loading = true;
	/** When the answer arrived, in milliseconds. */
	time = 0;
	/** Is true while a refresh has failed or is overdue. */
	isStale = false;
	isUsed = true;
	#isDue = true;
	#hasExisted = false;
	#changes = activity.changes;
	/** @type {AbortController | undefined} */
	#pending;
	#timer = 0;

	/**
	 * @param {string} route @param {import("./api.js").Options} options @param {number} every
	 * @param {() => void} onGone runs when a refresh finds that the object was removed or changed
	 */
	constructor(route, options, every, onGone) {
		this.route = route;
		this.options = options;
		this.every = every;
		this.onGone = onGone;
	}

	reload() {
		this.#isDue = true;
		redraw();
	}

	/** Starts a request if one is due. None starts during a removal, because its object may be gone when it arrives. */
	update() {
		const isOutdated = this.#changes !== activity.changes;
		if (activity.removals || (document.hidden && !this.loading)) return;
		if (isOutdated || (this.#isDue && !this.#pending)) void this.#load();
	}

	cancel() {
		this.#pending?.abort();
		this.#pending = undefined;
		this.#isDue = true;
		clearTimeout(this.#timer);
	}

	async #load() {
		this.cancel();
		const pending = (this.#pending = new AbortController());
		const started = Date.now();
		this.#isDue = false;
		this.#changes = activity.changes;
		let every = this.every;
		const overdue = setInterval(() => ((this.isStale = true), redraw()), OVERDUE_MS);
		try {
			const signal = AbortSignal.any([pending.signal, AbortSignal.timeout(ANSWER_TIMEOUT_MS)]);
			this.data = /** @type {Data} */ (await read(this.route, { ...this.options, signal }));
			this.error = undefined;
			this.time = Date.now();
			this.#hasExisted = true;
		} catch (error) {
			if (pending.signal.aborted) return;
			this.error = error instanceof ApiError ? error : new ApiError(0, String(error));
			const isRefused = this.error.status >= 400 && this.error.status < 500 && this.error.status !== 429;
			const isGone = this.#hasExisted && STATUSES_OF_CHANGE.includes(this.error.status);
			if (isGone && this.data !== undefined) this.onGone();
			if (isRefused || this.loading) this.data = undefined;
			// An object that is gone may come back, so its refreshes go on.
			if (!isGone) every = isRefused ? 0 : every || REFRESH_MS;
		} finally {
			clearInterval(overdue);
		}
		this.isStale = Boolean(this.error);
		this.loading = false;
		this.#pending = undefined;
		// A slow server gets more time between requests.
		if (every) this.#timer = setTimeout(() => this.reload(), Math.max(every, Math.min(3 * (Date.now() - started), 15_000)));
		redraw();
	}
}

export class Page {
	/** @type {Map<string, Resource<unknown>>} */
	#resources = new Map();
	#left = new AbortController();
	/** Is aborted when the user leaves the page. */
	signal = this.#left.signal;

	/** @param {string} path @param {Record<string, string>} params @param {Record<string, string>} query */
	constructor(path, params, query) {
		this.path = path;
		this.params = params;
		this.query = query;
	}

	/** Returns the link to this page with some parameters changed; null removes one. @param {import("./api.js").Query} changes */
	link(changes) {
		return `#${this.path}${queryString({ ...this.query, ...changes })}`;
	}

	/** @param {import("./api.js").Query} changes @param {{ replace?: boolean }} [options] */
	setQuery(changes, options) {
		if (!this.signal.aborted) go(this.link(changes), options);
	}

	/**
	 * Returns the data of a route. Call it in the view: a resource that a draw does not ask for is dropped.
	 * @template {Route<"GET">} R
	 * @param {R} route @param {QueryOf<"GET", R>} [query]
	 * @param {{ every?: number, verbatim?: string[] }} [options] `every` 0 loads it once
	 */
	get(route, query, { every = REFRESH_MS, verbatim } = {}) {
		const id = route + queryString(query);
		let resource = this.#resources.get(id);
		if (!resource) {
			resource = new Resource(route, { query, verbatim }, every, () => this.#refresh());
			const names = Object.keys(query ?? {}).join();
			const isReplaced = (/** @type {Resource<unknown>} */ old) => !old.isUsed && old.route === route && Object.keys(old.options.query ?? {}).join() === names;
			const replaced = [...this.#resources.values()].find(isReplaced);
			if (replaced) Object.assign(resource, { data: replaced.data, time: replaced.time });
			this.#resources.set(id, resource);
		}
		resource.isUsed = true;
		resource.update();
		return /** @type {Resource<AnswerOf<"GET", R>>} */ (resource);
	}

	/**
	 * Does the same for a POST that changes nothing. It never returns the answer to another body.
	 * @template {Route<"POST">} R
	 * @param {R} route @param {NoInfer<BodyOf<"POST", R>>} body @param {{ verbatim?: string[] }} [options]
	 */
	lookUp(route, body, { verbatim } = {}) {
		const id = route + JSON.stringify(body);
		const resource = this.#resources.get(id) ?? new Resource(route, { body, verbatim }, REFRESH_MS, () => this.#refresh());
		this.#resources.set(id, resource);
		resource.isUsed = true;
		resource.update();
		return /** @type {Resource<AnswerOf<"POST", R>>} */ (resource);
	}

	/** Refreshes all live data now, so that the parts of the page agree after a change from outside. */
	#refresh() {
		for (const resource of this.#resources.values()) {
			if (resource.every && !resource.error) resource.reload();
		}
	}

	/** Returns the time of the oldest data that the page shows and cannot refresh. */
	staleSince() {
		const times = [...this.#resources.values()].filter(({ isStale, data }) => isStale && data !== undefined).map(({ time }) => time);
		return times.length ? Math.min(...times) : undefined;
	}

	/** @param {() => void} run */
	onLeave(run) {
		this.signal.addEventListener("abort", run);
	}

	/** Drops the resources that no view has asked for since the previous call. */
	sweep() {
		for (const [id, resource] of this.#resources) {
			if (!resource.isUsed) {
				resource.cancel();
				this.#resources.delete(id);
			}
			resource.isUsed = false;
		}
	}

	cancelRequests() {
		for (const resource of this.#resources.values()) resource.cancel();
	}

	leave() {
		this.cancelRequests();
		this.#left.abort();
	}
}

// SPDX-License-Identifier: Apache-2.0
// The client of the REST API. URLs are relative, so that the console works under any path prefix.

import { quoteValues } from "./json.js";

/** @import { AnswerOf, BodyOf, Filled, Method, PathValues, Pattern, QueryOf, Route } from "./operations.js" */
/** @typedef {Record<string, string | string[] | number | boolean | null | undefined>} Query a list repeats its parameter */

/** An answer with an error. The status is 0 if the server did not answer. */
export class ApiError extends Error {
	/** Is true if the request expected that its object does not exist yet. */
	isOfCreation = false;

	/** @param {number} status @param {string} message @param {number} [code] the error of JetStream @param {unknown} [answer] */
	constructor(status, message, code, answer) {
		super(message);
		this.status = status;
		this.code = code;
		this.answer = answer;
		/** @type {{ cause?: string, field?: string }} */
		const { cause, field } = Object(answer).error ?? {};
		/** A name from the table of causes, if the server has sent one. */
		this.cause = cause;
		/** The setting that the server has refused. */
		this.field = field;
	}
}

/** `changes` counts the requests that may have changed something; `removals` those that are removing something now. */
export const activity = { changes: 0, removals: 0, onChange: () => {}, onRemoval: () => {}, onUnauthorized: () => {} };

/** A template tag that percent-encodes its values. @param {TemplateStringsArray} parts @param {(string | number)[]} values */
export function encoded(parts, ...values) {
	return parts.reduce((text, part, index) => text + encodeURIComponent(values[index - 1]) + part);
}

/**
 * Fills in the parameters of a route, percent-encoded.
 * @template {Pattern} P
 * @param {P} pattern @param {PathValues<P>} values
 */
export function path(pattern, ...values) {
	let index = 0;
	return /** @type {Filled<P>} */ (pattern.replace(/\{\w+\}/g, () => encodeURIComponent(values[index++])));
}

/** Returns "?a=1", or "" if no parameter has a value. @param {Query} [query] */
export function queryString(query = {}) {
	const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== null && value !== "");
	const pairs = given.flatMap(([name, values]) => [values].flat().map((value) => encoded`${name}=${String(value)}`));
	return pairs.length ? `?${pairs.join("&")}` : "";
}

/** @param {string} route @param {Query} [query] */
export function url(route, query) {
	return `api/v1/${route}${queryString(query)}`;
}

/**
 * @template [Parameters=Query]
 * @template [Body=unknown]
 * @typedef {{ query?: Parameters, body?: Body, raw?: XMLHttpRequestBodyInit, headers?: Record<string, string>, signal?: AbortSignal,
 *   onProgress?: (sentBytes: number) => void, onEvent?: (name: string, data: string) => unknown,
 *   verbatim?: string[] }} Options verbatim: the names of members with a user's JSON, which is returned as its text
 */

/**
 * Does what fetch() does, which cannot report the progress of an upload.
 * @param {string} address @param {{ method: string, signal?: AbortSignal, body?: XMLHttpRequestBodyInit, headers: Record<string, string> }} init
 * @param {(sentBytes: number) => void} onProgress @returns {Promise<Response>}
 */
function upload(address, { method, signal, body, headers }, onProgress) {
	return new Promise((resolve, reject) => {
		const call = new XMLHttpRequest();
		call.open(method, address);
		for (const [name, value] of Object.entries(headers)) call.setRequestHeader(name, value);
		call.upload.onprogress = (event) => onProgress(event.loaded);
		call.onload = () => {
			const type = call.getResponseHeader("Content-Type") ?? "";
			resolve(new Response(call.responseText || null, { status: call.status, headers: { "Content-Type": type } }));
		};
		call.onerror = call.onabort = () => reject(new Error("The upload has ended."));
		signal?.addEventListener("abort", () => call.abort());
		call.send(body);
	});
}

/** @param {NonNullable<Response["body"]>} stream @param {(name: string, data: string) => unknown} onEvent gets the events with one line of data */
async function readEvents(stream, onEvent) {
	const reader = stream.pipeThrough(new TextDecoderStream()).getReader();
	let rest = "";
	for (let part = await reader.read(); !part.done; part = await reader.read()) {
		const blocks = (rest + part.value).split("\n\n");
		rest = blocks.pop() ?? "";
		for (const block of blocks) {
			const [head, name] = /^event: (\w+)\ndata: /.exec(block) ?? [];
			if (head && name) onEvent(name, block.slice(head.length));
		}
	}
}

/**
 * @template Answer
 * @param {Method} method @param {string} route @param {Options} options @returns {Promise<Answer>}
 */
async function request(method, route, { query, body, raw, headers, signal, onProgress, onEvent, verbatim }) {
	// A browser resolves these names, also when they are encoded, so the request would reach another object.
	if (/(^|\/)\.\.?(\/|$)/.test(route)) throw new ApiError(400, 'A browser cannot use the names "." and "..": use the command line.');
	let response, text;
	try {
		const init = {
			method,
			signal,
			body: body === undefined ? raw : JSON.stringify(body),
			headers: { "X-Thebes-Console": "1", ...(body === undefined ? {} : { "Content-Type": "application/json" }), ...headers },
		};
		response = await (onProgress ? upload(url(route, query), init, onProgress) : fetch(url(route, query), { ...init, cache: "no-store" }));
		if (onEvent && response.ok && response.body) await readEvents(response.body, onEvent);
		else text = await response.text();
	} catch (error) {
		if (signal?.aborted && signal.reason?.name !== "TimeoutError") throw error;
		throw new ApiError(0, "The server does not answer.");
	}
	// Payloads are strings in an answer, so parsing does not touch their numbers.
	if (text && verbatim) text = quoteValues(text, verbatim);
	const answer = text && response.headers.get("Content-Type")?.includes("json") ? JSON.parse(text) : null;
	if (response.ok) return answer;
	if (response.status === 401 && !route.startsWith("login")) activity.onUnauthorized();
	const message = answer?.error?.message ?? `The server answered with status ${response.status}.`;
	const isOfCreation = query?.revision === 0 || Reflect.get(Object(body), "expected_revision") === 0;
	throw Object.assign(new ApiError(response.status, message, answer?.error?.code, answer), { isOfCreation });
}

/**
 * @template {Route<"GET">} R
 * @param {R} route @param {QueryOf<"GET", R>} [query] @param {AbortSignal} [signal] @returns {Promise<AnswerOf<"GET", R>>}
 */
export function get(route, query, signal) {
	return request("GET", route, { query, signal });
}

/**
 * Sends a request that changes nothing: a POST if it has a body, else a GET.
 * @param {string} route @param {Options} options @returns {Promise<unknown>}
 */
export const read = (route, options) => request(options.body ? "POST" : "GET", route, options);

/** Returns the bytes of a download. @param {string} route @param {Query} query @param {AbortSignal} signal */
export async function getBytes(route, query, signal) {
	const response = await fetch(url(route, query), { signal, headers: { "X-Thebes-Console": "1" }, cache: "no-store" });
	if (!response.ok) throw new ApiError(response.status, `The server answered with status ${response.status}.`);
	return new Uint8Array(await response.arrayBuffer());
}

/**
 * Sends a request that changes something. The page then loads its data again.
 * @template {Method} M
 * @template {Route<M>} R
 * @param {M} method @param {R} route @param {NoInfer<Options<QueryOf<M, R>, BodyOf<M, R>>>} [options] @returns {Promise<AnswerOf<M, R>>}
 */
export async function send(method, route, options = {}) {
	const removals = method === "DELETE" ? 1 : 0;
	activity.removals += removals;
	if (removals) activity.onRemoval();
	try {
		return await request(method, route, options);
	} catch (error) {
		const isUnanswered = error instanceof ApiError && error.status === 0;
		throw isUnanswered ? new ApiError(0, "The server does not answer, but it may have carried out the request. Check that before you repeat it.") : error;
	} finally {
		activity.removals -= removals;
		activity.changes++;
		activity.onChange();
	}
}

/** Runs a series of changes. The page loads its data again only after the last one. @param {() => Promise<void>} run */
export async function inSeries(run) {
	activity.removals++;
	try {
		await run();
	} finally {
		activity.removals--;
		activity.onChange();
	}
}

/**
 * Receives server-sent events until the returned function is called. The browser reconnects by itself, unless the server refuses.
 * @template {Route<"GET">} R
 * @template Message which the OpenAPI document does not describe
 * @param {R} route @param {QueryOf<"GET", R>} query @param {(message: Message) => void} onMessage
 * @param {(state: "open" | "connecting" | "closed", reason?: string, isFinal?: boolean) => void} [onState]
 *   isFinal: the server has given its reason; a browser also gives up after any error status, such as that of a proxy
 * @param {(count: number) => void} [onDropped] messages that the server left out, because the browser was too slow
 */
export function events(route, query, onMessage, onState, onDropped) {
	const source = new EventSource(url(route, query));
	source.onmessage = (event) => onMessage(JSON.parse(event.data));
	/** @type {{ status: number, message: string } | undefined} */
	let failure;
	// The server's last event is named "error", like the browser's own for a lost connection, which has no data.
	source.onerror = (event) => {
		if (event instanceof MessageEvent) failure = JSON.parse(event.data).error;
		if (failure && failure.status < 500) source.close();
		if (source.readyState === EventSource.CLOSED) onState?.("closed", failure?.message ?? "the server refused", failure && failure.status < 500);
		else onState?.("connecting");
	};
	source.addEventListener("ready", () => {
		failure = undefined;
		onState?.("open");
	});
	source.addEventListener("dropped", (event) => onDropped?.(JSON.parse(event.data).count));
	return () => source.close();
}

/**
 * Runs a query. EventSource cannot send a body, and would run the query again after a lost connection.
 * @param {Api.QueryRequest} body @param {AbortSignal} signal @param {(progress: { examined: number, total: number }) => void} onProgress
 */
export async function runQuery(body, signal, onProgress) {
	/** @type {Record<string, string>} */
	const last = {};
	/** @param {string} name @param {string} data */
	const onEvent = (name, data) => (name === "progress" ? onProgress(JSON.parse(data)) : (last[name] = data));
	await request("POST", "query/events", { body, signal, onEvent });
	if (last.result) return /** @type {Api.QueryResult} */ (JSON.parse(last.result));
	/** @type {{ status: number, message: string }} */
	const { status, message } = last.error ? JSON.parse(last.error).error : { status: 0, message: "The connection has ended before the result." };
	throw new ApiError(status, message);
}

// SPDX-License-Identifier: Apache-2.0
// A connection to one queue that reconnects without end, and requests that outlast a failover.
import { setTimeout as sleep } from "node:timers/promises";
import * as nats from "@nats-io/transport-node";

/**
 * @typedef {"not_found" | "denied" | "unavailable" | "refused" | "taken" |
 *     "dead" | "cancelled" | "replaced" | "dropped" | "unknown" | "timeout"} ErrorCode
 * @typedef {Pick<Console, "warn" | "error">} Logger
 * @typedef {nats.NodeConnectionOptions & { logger?: Logger }} ConnectionOptions
 * @typedef {{ token: string, subject: string, answers: (nats.Msg | QueueError)[], changed: Condition }} Request
 */

export const RETRY_MS = 250;
const STARTUP_MS = 10_000; // after an outage: a server that has just started may not have the queue yet
/** @type {Record<number, ErrorCode | undefined>} */
const ERROR_CODES = {
	403: "denied", 404: "not_found", 429: "unavailable", 503: "unavailable", 504: "unavailable",
	10077: "refused", 15652: "refused", // the 503 of a full queue, and of full memory for ids
	15650: "taken",
};
const REFUSALS = ["refused", "taken"];

/** A request has failed. After the code "unavailable" its outcome is unknown. */
export class QueueError extends Error {
	name = "QueueError";

	/** @param {string} queue @param {ErrorCode} code @param {string} reason */
	constructor(queue, code, reason) {
		super(`queue ${queue}: ${reason}`);
		this.queue = queue;
		this.code = code;
		this.reason = reason;
	}
}

/** @param {unknown} error @returns {error is QueueError} */
export const isUnavailable = (error) => error instanceof QueueError && error.code === "unavailable";

export class Condition {
	/** @type {Set<() => void>} */
	#waiters = new Set();

	notify() {
		for (const check of this.#waiters) check();
	}

	/** Returns false after the timeout. @param {() => unknown} isDone @returns {Promise<boolean>} */
	async until(isDone, timeout = Infinity) {
		if (isDone()) return true;
		return new Promise((resolve) => {
			const end = () => {
				clearTimeout(timer);
				this.#waiters.delete(check);
				resolve(Boolean(isDone()));
			};
			const check = () => isDone() && end();
			const timer = timeout < 2 ** 31 ? setTimeout(end, timeout) : undefined; // Node fires a longer one at once
			this.#waiters.add(check);
		});
	}
}

/** Returns the status line, such as "409 Lease Lost", or "" for an ordinary answer. @param {nats.Msg} answer */
export const statusOf = ({ headers }) => (headers?.code ? `${headers.code} ${headers.description}`.trim() : "");

/** @param {nats.NodeConnectionOptions} given @returns {nats.NodeConnectionOptions} */
function clientOptions(given) {
	const fallback = given.port ? `127.0.0.1:${given.port}` : process.env.THEBES_URL || process.env.NATS_URL;
	const urls = [given.servers || fallback || "127.0.0.1:4222"].flat().flatMap((text) => text.split(","));
	const [, user, pass] = /^(?:\w+:\/\/)?([^:]*)(?::(.*))?@/.exec(urls[0]) ?? []; // nats.js ignores these
	const login = pass ? { user: decodeURIComponent(user), pass: decodeURIComponent(pass) }
		: user ? { token: decodeURIComponent(user) } : {};

	return {
		reconnectTimeWait: 500, pingInterval: 5000, timeout: 5000, maxReconnectAttempts: -1,
		...(urls[0].startsWith("tls://") ? { tls: {} } : {}), ...login, ...given,
		port: undefined, servers: urls.map((url) => url.trim().replace(/^(\w+:\/\/)?(.*@)?/, "")),
	};
}

/** Connects at its first use. One subscription receives all answers and deliveries. */
export class Connection {
	#options;
	#onDelivery;
	/** @type {Map<string, Request>} */
	#requests = new Map();
	/** @type {{ client?: nats.NatsConnection, isConnected?: boolean, failure?: QueueError } | undefined} */
	#session;
	#changed = new Condition();
	#inbox;
	#lastToken = 0;
	#lastError = "no answer";
	#quietUntil = 0;
	#startingUntil = 0;

	/** @param {string} queue @param {ConnectionOptions} options @param {(delivery: nats.Msg) => void} [onDelivery] */
	constructor(queue, { logger = console, ...options }, onDelivery) {
		if (!/^[\w-]+(\.[\w-]+)*$/.test(queue)) throw new TypeError(`"${queue}" is not the name of a queue`);
		this.queue = queue.toLowerCase();
		this.stream = this.queue.replaceAll(".", "#");
		/** @type {Logger} */
		this.logger = logger;
		this.#options = clientOptions(options);
		this.#inbox = nats.createInbox(options.inboxPrefix);
		this.#onDelivery = onDelivery;
	}

	/** @param {ErrorCode} code @param {string} reason */
	error(code, reason) {
		return new QueueError(this.queue, code, reason);
	}

	get isClosed() {
		return !this.#session;
	}

	/** @param {QueueError} error */
	isFinal({ code }) {
		return REFUSALS.includes(code) || (code !== "unavailable" && performance.now() >= this.#startingUntil);
	}

	/** Logs at most one problem in ten seconds. @param {string} problem */
	warn(problem) {
		if (performance.now() < this.#quietUntil) return;
		this.#quietUntil = performance.now() + 10_000;
		this.logger.warn(`queue ${this.queue}: ${problem}; trying again`);
	}

	async close(failure = this.error("unavailable", "the connection was closed")) {
		const session = this.#session;
		if (!session) return;
		this.#session = undefined;
		session.failure = failure;
		for (const request of this.#requests.values()) this.#answer(request, failure);
		this.#changed.notify();
		await session.client?.close();
	}

	/** nats.js reconnects by itself, but closes for good after errors such as an expired token. */
	async #keepConnected() {
		const session = (this.#session ??= {});
		for (let isFirstTry = true; !session.failure; isFirstTry = false) {
			try {
				const client = (session.client = await nats.connect(this.#options));
				if (session.failure) return await client.close();
				client.subscribe(`${this.#inbox}.*`, { callback: (error, message) => this.#onMessage(error, message) });
				if (!isFirstTry) this.#startingUntil = performance.now() + STARTUP_MS;
				session.isConnected = true;
				this.#changed.notify();

				for await (const status of client.status()) {
					if (status.type === "error") this.#onError(status.error);
					if (status.type === "disconnect") this.#onError(new Error(`disconnected from ${status.server}`));
					if (status.type === "reconnect") this.#startingUntil = performance.now() + STARTUP_MS;
					if (/^(dis|re)connect$/.test(status.type)) session.isConnected = status.type === "reconnect";
					this.#changed.notify();
				}
			} catch (error) {
				if (session.failure) return;
				const isLogin = error instanceof nats.AuthorizationError;
				const isSetup = isLogin || /Argument|TypeError|certificate|exist|support|'tls'/.test(String(error));
				if (!isSetup || session.client) this.#onError(error);
				else await this.close(this.error(isLogin ? "denied" : "refused", `cannot connect: ${error}`));
			}
			session.isConnected = false;
			await this.#changed.until(() => session.failure, 2 * RETRY_MS);
		}
	}

	/** @param {unknown} error */
	#onError(error) {
		this.#lastError = error instanceof Error ? error.message || error.name : String(error);
		if (!(error instanceof nats.PermissionViolationError)) return this.warn(this.#lastError);

		const denied = this.error("denied", error.message);
		if (error.operation === "subscription") return void this.close(denied);
		for (const request of this.#requests.values()) {
			if (request.subject === error.subject) this.#answer(request, denied);
		}
	}

	/** @param {Error | null} error @param {nats.Msg} message */
	#onMessage(error, message) {
		if (error) return;
		if (message.reply && this.#onDelivery) return this.#onDelivery(message);
		const request = this.#requests.get(message.subject.slice(this.#inbox.length + 1));
		if (request) this.#answer(request, message);
	}

	/** @param {Request} request @param {nats.Msg | QueueError} answer */
	#answer(request, answer) {
		request.answers.push(answer);
		request.changed.notify();
	}

	/** Collects the answers while `use` runs. @template T @param {string} subject @param {(r: Request) => T} use */
	async expect(subject, use, changed = new Condition()) {
		if (!this.#session) void this.#keepConnected();
		const request = { token: String(++this.#lastToken), subject, answers: [], changed };
		this.#requests.set(request.token, request);
		try {
			return await use(request);
		} finally {
			this.#requests.delete(request.token);
		}
	}

	/**
	 * Returns false while disconnected, when nats.js would discard the request.
	 * @param {Request} request @param {nats.Payload} data @param {Record<string, string>} [fields]
	 */
	send({ subject, token }, data, fields) {
		const client = this.#session?.isConnected ? this.#session.client : undefined;
		if (!client || client.isClosed()) return false;
		const headers = Object.keys(fields ?? {}).length ? nats.headers() : undefined;
		for (const [name, value] of Object.entries(fields ?? {})) headers?.set(name, value);
		try {
			client.publish(subject, data, { reply: `${this.#inbox}.${token}`, headers });
		} catch (error) {
			throw this.error("refused", String(error));
		}
		return true;
	}

	/**
	 * Repeats a request until one of its copies is answered.
	 * @param {string} subject @param {nats.Payload} data
	 * @param {{ headers?: Record<string, string>, timeout: number, interval?: number, checksQueue?: boolean,
	 *     isNeeded?: () => boolean }} options
	 */
	call(subject, data, { headers, timeout, interval = 2000, checksQueue = true, isNeeded = () => true }) {
		return this.expect(subject, async (request) => {
			const [session = {}, deadline] = [this.#session, performance.now() + timeout];
			const left = () => deadline - performance.now();
			let error = this.error("unavailable", "no answer");

			while (left() > 0 && isNeeded()) {
				if (session.failure) throw session.failure;
				if (!this.send(request, data, headers)) {
					await this.#changed.until(() => session.isConnected || session.failure, Math.min(left(), interval));
					error = this.error("unavailable", `not connected (${this.#lastError})`);
					await sleep(1);
					continue;
				}

				await request.changed.until(() => request.answers.length, Math.min(left(), interval));
				const answer = request.answers.shift() ?? this.error("unavailable", "no answer");
				const found = answer instanceof QueueError ? answer : this.#errorIn(answer);
				if (!found) return /** @type {nats.Msg} */ (answer);

				error = found;
				const mayBeMissing = checksQueue && !REFUSALS.includes(error.code) && !session.failure && left() > 0;
				if (mayBeMissing && (await this.#isMissing())) {
					error = this.error("not_found", `there is no such queue: run \`thebes queue add ${this.queue}\``);
				}
				if (this.isFinal(error)) break;
				if (checksQueue) interval = Math.min(2 * interval, 8000); // a lease cannot wait
				await sleep(RETRY_MS);
			}
			throw session.failure ?? error;
		});
	}

	/** @param {nats.Msg} answer */
	#errorIn(answer) {
		if (answer.headers?.code === 503) return this.error("unavailable", "no leader answers");
		try {
			const { error, outcome } = JSON.parse(answer.string() || "{}");
			if (outcome === "unavailable") return this.error("unavailable", "a partition has no leader");
			if (!error) return undefined;
			return this.error(ERROR_CODES[error.err_code] ?? ERROR_CODES[error.code] ?? "refused", error.description);
		} catch {
			return this.error("refused", "the answer is not from a queue");
		}
	}

	/** A missing queue looks like one without a leader, or like a denied one. @returns {Promise<boolean>} */
	#isMissing() {
		const asked = this.call(`$JS.API.STREAM.INFO.${this.stream}`, "", { timeout: 1000, checksQueue: false });
		return asked.then(() => false, (error) => error.code === "not_found");
	}
}

// SPDX-License-Identifier: Apache-2.0
// A connection to one queue that reconnects without end, and requests that outlast a failover.
import * as nats from "@nats-io/transport-node";
import { CLIENT_OPTIONS, Link } from "./link.mjs";
import { clientOptions } from "./options.mjs";
import { Condition, Window, within } from "./waiting.mjs";

/**
 * @typedef {"not_found" | "denied" | "unavailable" | "refused" | "taken" |
 *     "dead" | "cancelled" | "replaced" | "dropped" | "unknown" | "timeout"} ErrorCode
 * @typedef {Pick<Console, "warn" | "error">} Logger
 * @typedef {nats.NodeConnectionOptions & { logger?: Logger }} ConnectionOptions
 * @typedef {{ retention?: string, metadata?: Record<string, string | undefined> }} StreamConfig
 */

/**
 * @typedef {object} Session Lasts from the first use of a connection until it is closed, or fails for good.
 * @property {nats.NatsConnection} [client]
 * @property {Link} [link]
 * @property {QueueError} [failure]
 * @property {Map<string, Request>} requests By token, once they are being sent.
 * @property {Map<string, Promise<StreamConfig | QueueError>>} streamReads
 */

/**
 * @typedef {object} Request
 * @property {Session} session
 * @property {string} subject
 * @property {string} token
 * @property {Condition} changed
 * @property {Link} [link] The link that has carried the last copy.
 * @property {(nats.Msg | QueueError)[]} answers
 */

export const RETRY_MS = 250;
const READ_STREAM_MS = 5000;
const PROBE_MS = 1000; // a retry waits this long for the check that the queue exists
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

/** Returns the status line, such as "409 Lease Lost", or "" for an ordinary answer. @param {nats.Msg} answer */
export const statusOf = ({ headers }) => (headers?.code ? `${headers.code} ${headers.description}`.trim() : "");

/** Connects at its first use. One subscription receives all answers and deliveries. */
export class Connection {
	#options;
	#onDelivery;
	/** @type {Session | undefined} */
	#session;
	#changed = new Condition();
	#window = new Window();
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

	get isConnected() {
		return Boolean(this.#session?.link);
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
		const closed = session.client?.close(); // before the socket ends, or nats.js would reconnect
		this.#endLink(session);
		this.#changed.notify();
		await closed;
	}

	// ---- staying connected ----

	#open() {
		if (!this.#session) {
			this.#session = { requests: new Map(), streamReads: new Map() };
			void this.#keepConnected(this.#session);
		}
		return this.#session;
	}

	/** @param {Session} session @param {nats.NatsConnection} client */
	#beginLink(session, client) {
		const { pingInterval, maxPingOut } = this.#options;
		if (!session.failure) session.link ??= new Link(client, pingInterval, pingInterval * maxPingOut);
		for (const request of session.requests.values()) request.changed.notify();
	}

	/** @param {Session} session */
	#endLink(session) {
		session.link?.end();
		session.link = undefined;
		for (const request of session.requests.values()) request.changed.notify();
	}

	/** nats.js reconnects by itself, but closes for good after errors such as an expired token. */
	async #keepConnected(/** @type {Session} */ session) {
		for (let isFirstTry = true; !session.failure; isFirstTry = false) {
			try {
				const client = (session.client = await nats.connect({ ...this.#options, ...CLIENT_OPTIONS }));
				if (session.failure) return await client.close();
				if (!isFirstTry) this.#startingUntil = performance.now() + STARTUP_MS;
				await this.#runClient(session, client);
			} catch (error) {
				if (session.failure) return;
				const isLogin = error instanceof nats.AuthorizationError;
				const isSetup = isLogin || /Argument|TypeError|certificate|exist|support|'tls'/.test(String(error));
				if (!isSetup || session.client) this.#onError(session, error);
				else await this.close(this.error(isLogin ? "denied" : "refused", `cannot connect: ${error}`));
			}
			this.#endLink(session);
			await this.#changed.until(() => session.failure, 2 * RETRY_MS);
		}
	}

	/** @param {Session} session @param {nats.NatsConnection} client */
	async #runClient(session, client) {
		client.subscribe(`${this.#inbox}.*`, {
			callback: (error, message) => {
				if (error) return;
				if (message.reply && this.#onDelivery) return this.#onDelivery(message);
				const request = session.requests.get(message.subject.slice(this.#inbox.length + 1));
				if (request) addAnswer(request, message);
			},
		});
		this.#beginLink(session, client);

		for await (const status of client.status()) {
			if (status.type === "error") this.#onError(session, status.error);
			if (status.type === "disconnect") {
				this.#endLink(session);
				this.#onError(session, new Error(`disconnected from ${status.server}`));
			}
			if (status.type === "reconnect") {
				this.#startingUntil = performance.now() + STARTUP_MS;
				this.#beginLink(session, client);
			}
		}
	}

	/** @param {Session} session @param {unknown} error */
	#onError(session, error) {
		if (session.failure) return;
		this.#lastError = error instanceof Error ? error.message || error.name : String(error);
		if (!(error instanceof nats.PermissionViolationError)) return this.warn(this.#lastError);

		const denied = this.error("denied", error.message);
		if (error.operation === "subscription") return void this.close(denied);
		for (const request of session.requests.values()) {
			if (request.subject === error.subject && !request.answers.length) addAnswer(request, denied);
		}
	}

	// ---- requests ----

	/** Collects the answers while `use` runs. @template T @param {string} subject @param {(r: Request) => T} use */
	async expect(subject, use, changed = new Condition()) {
		const request = { session: this.#open(), token: String(++this.#lastToken), subject, answers: [], changed };
		try {
			return await use(request);
		} finally {
			request.session.requests.delete(request.token);
		}
	}

	/**
	 * Returns false while disconnected, when nats.js would discard the request.
	 * @param {Request} request @param {nats.Payload} data @param {Record<string, string>} [fields]
	 */
	send(request, data, fields) {
		const { session, subject, token } = request;
		session.requests.set(token, request);
		if (session.failure) throw session.failure;
		if (session.link?.isBroken) this.#endLink(session);
		if (!session.link) return false;

		try {
			const headers = Object.keys(fields ?? {}).length ? nats.headers() : undefined;
			for (const [name, value] of Object.entries(fields ?? {})) headers?.set(name, value);
			const bytes = typeof data === "string" ? Buffer.from(data) : data;
			session.link.publish(subject, bytes, { reply: `${this.#inbox}.${token}`, headers });
		} catch (error) {
			throw this.error("refused", String(error));
		}
		request.link = session.link;
		return true;
	}

	/**
	 * Waits for an answer, or until the copy that was just sent is lost.
	 *
	 * It is lost with its link. Otherwise one round trip shows that the server has read it, the server then gets most
	 * of `patience`, and a second round trip shows that no answer is on its way.
	 * @param {Request} request @param {number} patience
	 * @param {{ deadline?: number, isServed?: () => boolean }} options
	 */
	async receive({ link, answers, changed }, patience, { deadline = Infinity, isServed = () => false }) {
		const left = () => deadline - performance.now();
		const isOver = () => answers.length || link?.isLost || isServed() || left() <= 0;
		for (const share of [1 / 3, 2 / 3]) {
			if (!link || (await changed.until(isOver, Math.min(share * patience, left())))) return;
			let hasReturned = false;
			link.roundTrip(() => {
				hasReturned = true;
				changed.notify();
			});
			if (!(await changed.until(() => isOver() || hasReturned, left()))) return;
		}
	}

	/**
	 * Repeats a request until it is answered. `timeout` ends the call at once, and `isNeeded` between copies.
	 * @param {string} subject @param {nats.Payload} data
	 * @param {{ headers?: Record<string, string>, timeout: number, interval?: number, checksQueue?: boolean,
	 *     isWindowed?: boolean, isNeeded?: () => boolean }} options
	 * @returns {Promise<nats.Msg>}
	 */
	async call(subject, data, options) {
		let { interval = 2000 } = options;
		const { headers, timeout, checksQueue = true, isWindowed, isNeeded = () => true } = options;
		const size = Object.values(headers ?? {}).reduce((sum, value) => sum + value.length, data.length);
		const deadline = performance.now() + timeout;
		const left = () => deadline - performance.now();
		const isWanted = () => left() > 0 && isNeeded();

		return this.expect(subject, async (request) => {
			const { session, answers, changed } = request;

			/** Sends one copy once there is a link, unless an earlier copy has been answered meanwhile. */
			const exchange = async () => {
				while (!answers.length && !(isWanted() && this.send(request, data, headers))) {
					if (!isWanted()) return undefined;
					await changed.until(() => session.link || session.failure, Math.min(left(), interval));
				}
				await this.receive(request, interval, { deadline });
				const answer = answers.shift() ?? this.error("unavailable", "no answer");
				return answer instanceof QueueError ? answer : (this.#errorIn(answer) ?? answer);
			};

			let error;
			while (isWanted()) {
				const answer = await (isWindowed ? this.#window.inSlot(size, left(), exchange) : exchange());
				if (!answer) break;
				if (!(answer instanceof QueueError)) return answer;

				error = answer;
				const mayBeMissing = checksQueue && !REFUSALS.includes(error.code) && session.link && left() > 0;
				const absence = mayBeMissing && (await this.#findAbsence(deadline));
				if (absence) error = this.error("not_found", absence);
				if (this.isFinal(error)) throw error;
				if (checksQueue) interval = Math.min(2 * interval, 8000); // a lease cannot wait
				await changed.until(() => session.failure, Math.min(left(), RETRY_MS));
			}

			if (!session.link) throw session.failure ?? this.error("unavailable", `not connected (${this.#lastError})`);
			if (!request.link) throw this.error("unavailable", "not sent, because earlier calls used up the timeout");
			throw error ?? this.error("unavailable", "no answer");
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

	// ---- the queue's stream ----

	/**
	 * Returns its settings. Concurrent callers share one request.
	 * @param {number} timeout @returns {Promise<StreamConfig | QueueError>}
	 */
	async readStream(timeout, suffix = "") {
		const { streamReads } = this.#open();
		const options = { timeout: READ_STREAM_MS, checksQueue: false };
		const read = streamReads.get(suffix) ?? this.call(`$JS.API.STREAM.INFO.${this.stream}${suffix}`, "", options)
			.then((answer) => JSON.parse(answer.string() || "{}").config ?? {}, (error) => error)
			.finally(() => streamReads.delete(suffix));
		streamReads.set(suffix, read);
		return (await within(timeout, read)) ?? this.error("unavailable", "no answer");
	}

	/** A missing queue looks like one without a leader, or like a denied one. @param {number} deadline */
	async #findAbsence(deadline) {
		const found = await this.readStream(Math.min(PROBE_MS, deadline - performance.now()));
		if (!(found instanceof QueueError) || found.code !== "not_found") return undefined;
		if (this.isClosed || (await this.readStream(deadline - performance.now(), "$1")) instanceof QueueError) {
			return `there is no such queue: run \`thebes queue add ${this.queue}\``;
		}
		return `this station is not addressed by name: run \`thebes station set ${this.queue} --by-name\``;
	}
}

/** @param {Request} request @param {nats.Msg | QueueError} answer */
function addAnswer(request, answer) {
	request.answers.push(answer);
	request.changed.notify();
}

// SPDX-License-Identifier: Apache-2.0
// A connection to one queue that reconnects without end, and requests that outlast a failover.
import * as nats from "@nats-io/transport-node";
import { CLIENT_OPTIONS, Link, messageOf } from "./link.mjs";
import { clientOptions } from "./options.mjs";
import { Condition, Window, within } from "./waiting.mjs";

/**
 * @typedef {"not_found" | "denied" | "unavailable" | "refused" | "taken" |
 *     "dead" | "cancelled" | "replaced" | "dropped" | "unknown" | "timeout"} ErrorCode
 * @typedef {Pick<Console, "warn" | "error">} Logger
 * @typedef {nats.NodeConnectionOptions & { logger?: Logger }} ConnectionOptions
 * @typedef {{ retention?: string, metadata?: Record<string, string | undefined> }} StreamConfig
 * @typedef {import("./link.mjs").Message} Message
 * @typedef {{ timeout: number, interval?: number, checksQueue?: boolean, isWindowed?: boolean,
 *     isNeeded?: () => boolean }} CallOptions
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
 * @typedef {object} Request One or more messages to one subject, sent together. Each gets an answer of its own.
 * @property {Session} session
 * @property {string} subject
 * @property {string} token
 * @property {Condition} changed
 * @property {Link} [link] The link that has carried the last copy.
 * @property {Map<number, Message>} unanswered By their numbers.
 * @property {Map<number, Answer | QueueError>} answers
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
export const REFUSALS = ["refused", "taken"];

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

/** A class, for the same reason as Message. */
export class Answer {
	/** @param {string} status @param {ReturnType<JSON["parse"]>} body */
	constructor(status, body) {
		this.status = status;
		this.body = body;
	}
}

/** @param {unknown} error @returns {error is QueueError} */
export const isUnavailable = (error) => error instanceof QueueError && error.code === "unavailable";

/** Returns the status line, such as "409 Lease Lost", or "" for an ordinary answer. @param {nats.Msg} answer */
const statusOf = ({ headers }) => (headers?.code ? `${headers.code} ${headers.description}`.trim() : "");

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
				const [token, number] = message.subject.slice(this.#inbox.length + 1).split("-");
				const request = session.requests.get(token);
				if (request) addAnswer(request, Number(number), this.#read(message));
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
			if (request.subject !== error.subject) continue;
			for (const number of request.unanswered.keys()) addAnswer(request, number, denied);
		}
	}

	// ---- requests ----

	/**
	 * Collects the answers while `use` runs.
	 * @template T @param {string} subject @param {Message[]} messages @param {(request: Request) => T} use
	 */
	async expect(subject, messages, use, changed = new Condition()) {
		const request = this.#newRequest(subject, messages, changed);
		try {
			return await use(request);
		} finally {
			request.session.requests.delete(request.token);
		}
	}

	/** @param {string} subject @param {Message[]} messages @returns {Request} */
	#newRequest(subject, messages, changed = new Condition()) {
		const [session, token, unanswered] = [this.#open(), String(++this.#lastToken), new Map(messages.entries())];
		return { session, token, subject, changed, unanswered, answers: new Map() };
	}

	/** Returns false while disconnected, when nats.js would discard the request. @param {Request} request */
	send(request) {
		const { session, subject, token, unanswered } = request;
		session.requests.set(token, request);
		if (session.failure) throw session.failure;
		if (session.link?.isBroken) this.#endLink(session);
		if (!session.link) return false;

		const limit = session.link.maxPayload; // the server would close the connection
		for (const [number, { bytes }] of unanswered) {
			if (bytes.length <= limit) continue;
			addAnswer(request, number, this.error("refused", `the job exceeds max_payload, which is ${limit} bytes`));
		}
		request.link = session.link;
		session.link.publish(subject, `${this.#inbox}.${token}-`, unanswered);
		return true;
	}

	/**
	 * Waits for the answers, or until the copy that was just sent is lost.
	 *
	 * It is lost with its link. Otherwise one round trip shows that the server has read it, the server then gets most
	 * of `patience`, and a second round trip shows that no answer is on its way.
	 * @param {Request} request @param {number} patience
	 * @param {{ deadline?: number, isServed?: () => boolean }} options
	 */
	async receive({ link, unanswered, changed }, patience, { deadline = Infinity, isServed = () => false }) {
		const left = () => deadline - performance.now();
		const isOver = () => !unanswered.size || link?.isLost || isServed() || left() <= 0;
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
	 * @param {string} subject @param {string} data
	 * @param {CallOptions & { headers?: Record<string, string> }} options
	 */
	async call(subject, data, options) {
		const [outcome] = await this.callMany(subject, [messageOf(data, options.headers)], options);
		if (outcome instanceof QueueError) throw outcome;
		return outcome;
	}

	/**
	 * Repeats each message until it is answered. `timeout` ends the call at once, and `isNeeded` between copies.
	 * @param {string} subject @param {Message[]} messages @param {CallOptions} options
	 * @returns {Promise<(Answer | QueueError)[]>}
	 */
	async callMany(subject, messages, options) {
		const request = this.#newRequest(subject, messages);
		/** @type {(Answer | QueueError)[]} */
		const outcomes = Array(messages.length);
		const takeAnswers = () => this.#takeAnswers(request, messages, outcomes);
		const size = messages.reduce((sum, message) => sum + message.bytes.length, 0);
		try {
			await this.#repeat(request, size, takeAnswers, options);
			return outcomes;
		} catch (error) {
			if (!(error instanceof QueueError)) throw error;
			takeAnswers(); // of an exchange that was cut short
			return messages.map((_, number) => outcomes[number] ?? error);
		} finally {
			request.session.requests.delete(request.token);
		}
	}

	/**
	 * Throws if a message is left without an outcome.
	 * @param {Request} request @param {number} size @param {() => QueueError | undefined} takeAnswers
	 * @param {CallOptions} options
	 */
	async #repeat(request, size, takeAnswers, options) {
		let { interval = 2000 } = options;
		const { timeout, checksQueue = true, isWindowed, isNeeded = () => true } = options;
		const { session, changed } = request;
		const deadline = performance.now() + timeout;
		const left = () => deadline - performance.now();
		const isWanted = () => left() > 0 && isNeeded();

		/** Sends one copy once there is a link, unless an earlier copy has been answered meanwhile. */
		const exchange = async () => {
			while (request.unanswered.size && !(isWanted() && this.send(request))) {
				if (!isWanted()) return false;
				await changed.until(() => session.link || session.failure, Math.min(left(), interval));
			}
			await this.receive(request, interval, { deadline });
			return true;
		};

		let error;
		while (isWanted() && (await (isWindowed ? this.#window.inSlot(size, left(), exchange) : exchange()))) {
			error = takeAnswers();
			if (!error) return;

			const absence = checksQueue && session.link && left() > 0 && (await this.#findAbsence(deadline));
			if (absence) error = this.error("not_found", absence);
			if (this.isFinal(error)) throw error;
			if (checksQueue) interval = Math.min(2 * interval, 8000); // a lease cannot wait
			await changed.until(() => session.failure, Math.min(left(), RETRY_MS));
		}

		if (!session.link) throw session.failure ?? this.error("unavailable", `not connected (${this.#lastError})`);
		if (!request.link) throw this.error("unavailable", "not sent, because earlier calls used up the timeout");
		throw error ?? this.error("unavailable", "no answer");
	}

	/**
	 * Moves successes and refusals to `outcomes`. Returns why the other messages have failed, if there are any.
	 * @param {Request} request @param {Message[]} messages @param {(Answer | QueueError)[]} outcomes
	 */
	#takeAnswers(request, messages, outcomes) {
		let error = request.unanswered.size ? this.error("unavailable", "no answer") : undefined;
		for (const [number, outcome] of request.answers) {
			if (outcome instanceof QueueError && !REFUSALS.includes(outcome.code)) error = outcome;
			else outcomes[number] = outcome;
		}
		request.answers.clear();
		if (error) request.unanswered = new Map(messages.entries().filter(([number]) => !outcomes[number]));
		return error;
	}

	/** @param {nats.Msg} answer @returns {Answer | QueueError} */
	#read(answer) {
		const status = statusOf(answer);
		if (status.startsWith("503")) return this.error("unavailable", "no leader answers");
		try {
			const text = answer.string() || "{}";
			const body = JSON.parse(text);
			if (body.jobs?.[0]?.result !== undefined) body.jobs[0].result_text = firstResultText(text);
			const { error, outcome } = body;
			if (outcome === "unavailable") return this.error("unavailable", "a partition has no leader");
			if (!error) return new Answer(status, body);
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
			.then((answer) => answer.body.config ?? {}, (error) => error)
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

/** @param {Request} request @param {number} number @param {Answer | QueueError} answer */
function addAnswer(request, number, answer) {
	if (!request.unanswered.delete(number)) return;
	request.answers.set(number, answer);
	if (!request.unanswered.size) request.changed.notify();
}

/**
 * Returns the value of the first member "result" as it was sent, which parsing would round or reorder.
 * @param {string} answer valid JSON
 */
function firstResultText(answer) {
	let [start, depth, previous] = [0, 0, ""];
	for (const { 0: token, index } of answer.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]/g)) {
		if (!start) {
			if (token === ":" && previous === '"result"') start = index + 1;
			previous = token;
		} else if (depth === 0 && (token === "," || token === "}")) {
			return answer.slice(start, index).trim();
		} else if (token === "{" || token === "[") {
			depth++;
		} else if (token === "}" || token === "]") {
			depth--;
		}
	}
	return undefined;
}

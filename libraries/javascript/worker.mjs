// SPDX-License-Identifier: Apache-2.0
// The worker: pulls jobs for its free slots, keeps their leases, and reports their outcomes.
import { setTimeout as sleep } from "node:timers/promises";
import { Connection, isUnavailable, QueueError, RETRY_MS } from "./connection.mjs";
import { durationText } from "./encoding.mjs";
import { combineHandlers } from "./handlers.mjs";
import { Cancelled, errorText, Job, jobRef, Permanent, resultText, Snooze } from "./job.mjs";
import { headersOf, messageOf } from "./link.mjs";
import { refuseOptions } from "./options.mjs";
import { ProcessSlot } from "./processes.mjs";
import { Condition } from "./waiting.mjs";

/**
 * @typedef {import("@nats-io/transport-node").Msg} Msg
 * @typedef {{ isReady: boolean, prepare?(): Promise<void>, call(job: Job): Promise<unknown> }} Slot
 */

/**
 * @template [Data=unknown]
 * @typedef {import("./queue.mjs").QueueOptions & { concurrency?: number, group?: string, drainTimeout?: number,
 *     signals?: boolean, onFailure?(job: Job<Data>, error: unknown): unknown }} WorkerOptions
 */

const PULL_MS = 1000; // short, because a worker that stops must wait for the end of its pull
const BATCH_MAX = 32;
const PULL_BYTES_MAX = 512 * 1024; // a job gets no heartbeat while it is in transit; a larger job is pulled alone
const RETRY_DELAY_MAX_S = 600; // in a group without retry delays
const CONFIRM_MS = 10_000; // for a verdict, before the group is checked
const CLEANUP_MS = 1000; // after the drain, for the cancelled handlers
const SETTLE_MS = 4000; // after the drain, for those and the releases
const STUCK_MS = 5000; // after its cancellation, a handler that still runs is logged
const HOOK_MS = 30_000; // for onFailure, before its slot is freed
const PROGRESS_MS = 500; // between two reports
const RELEASE = "-NAK thebes_return";
const CHECK_LEASE = { "Thebes-Lease": "check" };
const DROPPED_RESULT = { "Thebes-Result": "dropped" }; // no JSON, so the server records a dropped result
const TOO_LARGE = "409 Message Size Exceeds MaxBytes";
const ORDINARY_END = new RegExp(`^(404|408|409 (Batch Completed|Leadership Change|Server Shutdown)|${TOO_LARGE})`);

let runningCount = 0; // the workers of this process
let mustExit = false; // a signal has stopped a worker, and one of its handlers has not returned

/**
 * Calls handler(job) for up to `concurrency` jobs at a time. `timeout` defaults to the queue's job timeout.
 *
 * `handler` is a function, or an object with one for each name of a job. It can also be the URL or path of a module
 * whose default export is one of these. Each job then runs in a child process, which is killed if the job is cancelled.
 * @template [Data=unknown]
 */
export class Worker {
	#connection;
	#consumer;
	#options;
	/** @type {ProcessSlot[]} */
	#processes = [];
	/** @type {Slot[]} */
	#freeSlots = [];
	/**
	 * @type {{ ack_wait: number, backoff?: number[], max_deliver?: number, max_batch?: number, max_bytes?: number,
	 *     max_expires?: number, metadata?: Record<string, string> } | undefined}
	 */
	#config;
	#credit = 0; // the jobs that the open pull may still bring
	#pulledAt = 0; // no lease of that pull has begun earlier
	#isNextJobLarge = false;
	#taskCount = 0;
	#changed = new Condition();
	/** @type {Set<Condition>} one for each handler that may still run */
	#jobs = new Set();
	#stopCount = 0;
	/** @type {"new" | "running" | "releasing" | "ended"} */
	#phase = "new";
	/** @type {unknown} */
	#failure;

	/**
	 * @param {string} name @param {import("./handlers.mjs").Handlers<Data> | URL | string} handler
	 * @param {WorkerOptions<Data>} [options]
	 */
	constructor(name, handler, options = {}) {
		const { concurrency = 1, group = "workers", timeout, drainTimeout = 25_000, signals = true, ...rest } = options;
		const { connection, logger, onFailure, ...unknown } = rest;
		refuseOptions(unknown);
		if (!Number.isInteger(concurrency) || concurrency < 1 || !((timeout ?? 1) > 0)) {
			throw new RangeError("concurrency must be an integer from 1, and timeout above 0");
		}
		if (!/^[^\s*>]+$/.test(group)) throw new TypeError(`"${group}" is not the name of a group`);
		if (onFailure && typeof onFailure !== "function") throw new TypeError("onFailure is a function");

		this.#connection = new Connection(name, { ...connection, logger }, (delivery) => this.#onDelivery(delivery));
		this.#consumer = `${this.#connection.stream}.${group.toLowerCase().replaceAll(".", "#")}`;
		this.#options = { timeout, drainTimeout, onFailure, signals: signals ? ["SIGTERM", "SIGINT"] : [] };
		if (typeof handler === "string" || handler instanceof URL) {
			this.#processes = Array.from({ length: concurrency }, () => new ProcessSlot(handler));
		} else {
			this.#freeSlots = Array(concurrency).fill({ isReady: true, call: combineHandlers(handler) });
		}
	}

	/** Works until stop(), SIGTERM or SIGINT. Throws a QueueError if the queue is missing or not allowed. */
	async run() {
		if (this.#phase !== "new") throw new Error("a worker runs only once");
		this.#phase = "running";
		runningCount++;
		let isSignalled = false;
		const onSignal = () => {
			isSignalled = true;
			this.stop();
		};
		for (const signal of this.#options.signals) process.on(signal, onSignal);

		for (const slot of this.#processes) this.#spawn(this.#free(slot));
		this.#spawn(this.#pullJobs());
		await this.#changed.until(() => this.#stopCount);
		await this.#changed.until(() => !this.#taskCount || this.#stopCount > 1, this.#options.drainTimeout);
		this.#phase = "releasing";
		for (const job of this.#jobs) job.notify();
		await this.#changed.until(() => !this.#taskCount, SETTLE_MS);
		this.#phase = "ended";
		this.#changed.notify();
		await Promise.all([this.#connection.close(), ...this.#processes.map((slot) => slot.close())]);

		for (const signal of this.#options.signals) process.off(signal, onSignal);
		mustExit ||= isSignalled && this.#jobs.size > 0;
		if (--runningCount === 0 && mustExit) setImmediate(() => process.exit()); // or it would finish a released job
		if (this.#failure) throw this.#failure;
	}

	/** Takes no further jobs, and lets run() drain. A second call releases the running jobs at once. */
	stop() {
		this.#stopCount++;
		this.#changed.notify();
	}

	/** @param {Promise<void>} task */
	#spawn(task) {
		this.#taskCount++;
		void task.catch((error) => this.#fail(error)).then(() => {
			this.#taskCount--;
			this.#changed.notify();
		});
	}

	/** @param {unknown} error */
	#fail(error) {
		this.#failure ??= error;
		if (!this.#stopCount) this.stop();
	}

	// ---- pulling ----

	/** Returns true if all partitions have answered. @param {number} timeout */
	async #readGroup(timeout) {
		try {
			const answer = await this.#connection.call(`$JS.API.CONSUMER.INFO.${this.#consumer}`, "", { timeout });
			this.#config = answer.body.config;
			return !answer.body.unavailable;
		} catch (error) {
			if (!isUnavailable(error)) throw error;
			if (this.#phase !== "ended") this.#connection.warn(error.reason);
			return false;
		}
	}

	async #pullJobs() {
		for (let freshUntil = 0; ; ) {
			await this.#changed.until(() => this.#freeSlots.length || this.#stopCount);
			if (this.#stopCount) return;

			if (performance.now() >= freshUntil) {
				await this.#readGroup(4000);
				freshUntil = this.#config ? performance.now() + 10_000 : 0;
				continue;
			}
			const problem = await this.#pull();
			if (!problem || this.#stopCount) continue;
			this.#connection.warn(problem);
			freshUntil = 0;
		}
	}

	#pullTerms() {
		/** @type {(name: "max_batch" | "max_bytes" | "max_expires", ours: number) => number} */
		const limit = (name, ours) => Math.min(Math.max(this.#config?.[name] ?? 0, 0) || ours, ours);
		const batch = this.#isNextJobLarge ? 1 : Math.min(this.#freeSlots.length, limit("max_batch", BATCH_MAX));
		const terms = { batch, expires: limit("max_expires", PULL_MS * 1e6) };
		return batch > 1 ? { ...terms, max_bytes: limit("max_bytes", PULL_BYTES_MAX) } : terms;
	}

	/** Waits for the end of one pull, even at shutdown: a job on its way to a closed inbox would lose an attempt. */
	#pull() {
		const terms = this.#pullTerms();
		[this.#credit, this.#pulledAt] = [terms.batch, performance.now()];

		const [subject, message] = [`$JS.API.CONSUMER.MSG.NEXT.${this.#consumer}`, messageOf(JSON.stringify(terms))];
		return this.#connection.expect(subject, [message], async (request) => {
			if (!this.#connection.send(request)) return "not connected";
			await this.#connection.receive(request, PULL_MS + 3000, { isServed: () => this.#credit <= 0 });

			const [answer, isEmpty] = [request.answers.get(0), this.#credit === terms.batch];
			const status = answer && !(answer instanceof QueueError) ? answer.status : "";
			this.#isNextJobLarge = isEmpty && status === TOO_LARGE;
			const pause = isEmpty && !this.#isNextJobLarge ? this.#pulledAt + RETRY_MS - performance.now() : 0;
			if (pause > 0) await sleep(pause); // a leader with a full disk may end each pull at once

			if (!answer) return this.#credit > 0 ? "a pull got no answer" : undefined;
			if (answer instanceof QueueError) {
				if (this.#connection.isFinal(answer)) throw answer;
				return answer.reason;
			}
			return ORDINARY_END.test(status) ? undefined : `a pull has ended with ${status}`;
		}, this.#changed);
	}

	/** @param {Msg} delivery */
	#onDelivery(delivery) {
		this.#credit--;
		const slot = !this.#stopCount && this.#freeSlots.pop(); // a pull that seemed lost can still deliver
		this.#spawn(slot ? this.#start(delivery, slot) : this.#settle(delivery, RELEASE));
		this.#changed.notify();
	}

	/** Starts the slot's process first, so that no job waits for it. @param {Slot} slot */
	async #free(slot) {
		try {
			if (!slot.isReady && !this.#stopCount) await slot.prepare?.();
		} catch (error) {
			if (!this.#stopCount) throw error; // the signal that stops the worker may have ended the process
		}
		this.#freeSlots.push(slot);
	}

	// ---- one job ----

	/** Returns the time between heartbeats, and the job's timeout. @param {Msg} delivery */
	#leaseOf(delivery) {
		const lease = /^(\d{1,15}) (\d{1,15})$/.exec(headersOf(delivery)["Thebes-Lease"] ?? "");
		const [, ackWait, timeout] = lease?.map(Number) ?? [];
		const configured = Math.min(...(this.#config?.backoff ?? [this.#config?.ack_wait ?? 0])) / 1e6;
		const interval = Math.min(Math.max((ackWait || configured) / 3, 10), 10_000);
		return { interval, timeout: this.#options.timeout ?? (timeout || Infinity) };
	}

	/** @param {number} attempt */
	#isLastAttempt(attempt) {
		const limit = this.#config?.max_deliver ?? 0;
		return limit > 0 && attempt >= limit;
	}

	/** @param {Msg} delivery @param {import("./job.mjs").JobHooks} [hooks] @returns {Job<Data>} */
	#jobOf(delivery, hooks) {
		const fields = { ...metadataOf(delivery), data: delivery.data, headers: headersOf(delivery) };
		return new Job({ ...fields, isLastAttempt: this.#isLastAttempt(fields.attempt) }, hooks);
	}

	/**
	 * A delivery may have waited in the socket while the process was frozen, and be another worker's by now.
	 * @param {Msg} delivery @param {Slot} slot
	 */
	async #start(delivery, slot) {
		const { interval } = this.#leaseOf(delivery);
		const isLate = performance.now() - this.#pulledAt > interval;
		try {
			if (isLate && !(await this.#renew(delivery, interval, () => !this.#stopCount))) {
				const { ref } = metadataOf(delivery);
				this.#connection.logger.warn(`queue ${this.#connection.queue}: job ${ref} is not started: lease_lost`);
			} else if (this.#stopCount || !slot.isReady) {
				await this.#settle(delivery, RELEASE); // not ready: its process has died while it was idle
			} else {
				await this.#process(delivery, slot);
			}
		} catch (error) {
			// For example, an error of the handler cannot be printed or sent.
			if (Error.isError(error) && error instanceof QueueError && error.code !== "refused") throw error;
			const reason = "Error: the worker cannot process the job or its outcome";
			await this.#nak(delivery, reason);
			const { logger, queue } = this.#connection;
			logger.error(`queue ${queue}: job ${metadataOf(delivery).ref} failed: ${reason}`);
			await this.#notifyFailure(this.#jobOf(delivery), error);
		}
		await this.#free(slot);
	}

	/** @param {Msg} delivery @param {Slot} slot */
	async #process(delivery, slot) {
		const [controller, changed] = [new AbortController(), new Condition()];
		const { interval, timeout } = this.#leaseOf(delivery);
		/**
		 * @type {{ result?: unknown, thrown?: [unknown], hasReturned?: true, isLeaseLost?: true, isOver?: true,
		 *     isWatched?: true, progress?: string }}
		 */
		const state = {};
		const update = (/** @type {typeof state} */ change) => {
			Object.assign(state, change);
			changed.notify();
		};
		const getSignal = () => {
			state.isWatched = true;
			return controller.signal;
		};
		const job = this.#jobOf(delivery, { getSignal, onProgress: (progress) => update({ progress }) });

		this.#jobs.add(changed);
		try {
			void Promise.resolve().then(() => slot.call(job)).then(
				(result) => update({ hasReturned: true, result }),
				(error) => update({ hasReturned: true, thrown: [error] }),
			);
			const hasEnded = () => state.hasReturned || state.isLeaseLost || this.#phase !== "running";
			void this.#keepLease(delivery, interval, changed, state).then(() => update({ isLeaseLost: true }));
			await changed.until(hasEnded, timeout);

			const code = state.isLeaseLost ? "lease_lost" : this.#phase === "running" ? "timeout" : "shutdown";
			update({ isOver: true });
			if (state.hasReturned) return await this.#report(job, delivery, state);

			this.#connection.logger.warn(`queue ${this.#connection.queue}: job ${job.ref} is cancelled: ${code}`);
			controller.abort(new Cancelled(code));
			// So that the next attempt does not overlap with this one.
			if (slot instanceof ProcessSlot) await changed.until(() => state.hasReturned, CLEANUP_MS);
			if (code === "timeout") {
				const error = new DOMException(`the job ran for longer than ${timeout / 1000}s`, "TimeoutError");
				await this.#nak(delivery, `${error}`);
				await this.#notifyFailure(job, error);
			}

			// The handler keeps its slot for as long as it runs. One that cannot have noticed may still succeed.
			const isWaitOver = () => state.hasReturned || this.#phase !== "running";
			if (!(await changed.until(isWaitOver, STUCK_MS))) {
				const { logger, queue } = this.#connection;
				logger.error(
					`queue ${queue}: the handler of job ${job.ref} ignores its cancellation, and blocks a slot until ` +
						`it returns. Free slots: ${this.#freeSlots.length}; without one, this worker takes no jobs`,
				);
			}
			await changed.until(isWaitOver);
			await changed.until(() => state.hasReturned, Math.min(CLEANUP_MS, interval));
			if (state.hasReturned && !state.thrown && !state.isWatched) await this.#report(job, delivery, state);
			else if (code === "shutdown") await this.#settle(delivery, RELEASE);
		} finally {
			if (state.hasReturned) this.#jobs.delete(changed);
		}
	}

	/**
	 * Repeats a heartbeat until it is answered, or no longer needed. Returns false if the lease is lost.
	 * @param {Msg} delivery @param {number} interval @param {() => boolean} isNeeded @param {string} [progress]
	 */
	async #renew({ reply = "" }, interval, isNeeded, progress) {
		const headers = progress ? { ...CHECK_LEASE, "Thebes-Progress": progress } : CHECK_LEASE;
		const options = { headers, timeout: Infinity, interval: Math.min(interval, 2000), isNeeded };
		try {
			const answer = await this.#connection.call(reply, "+WPI", { ...options, checksQueue: false });
			return !answer.status.startsWith("409");
		} catch (error) {
			if (!isNeeded()) return true;
			this.#fail(error);
			return false;
		}
	}

	/**
	 * Sends heartbeats until the job is over or its lease is lost. Each has the progress, which a new leader lacks.
	 * @param {Msg} delivery @param {number} interval @param {Condition} changed
	 * @param {{ isOver?: true, progress?: string }} state
	 */
	async #keepLease(delivery, interval, changed, state) {
		const pause = Math.min(PROGRESS_MS, interval);
		for (let sent = /** @type {string | undefined} */ (undefined); ; ) {
			await changed.until(() => state.isOver, pause);
			await changed.until(() => state.isOver || state.progress !== sent, interval - pause);
			sent = state.progress;
			if (state.isOver || !(await this.#renew(delivery, interval, () => !state.isOver, sent))) return;
		}
	}

	/** @param {Job<Data>} job @param {Msg} delivery @param {{ result?: unknown, thrown?: [unknown] }} outcome */
	async #report(job, delivery, { result, thrown }) {
		const { ref, attempt } = job;
		if (!thrown) return this.#complete(ref, delivery, result);
		const [error] = thrown;
		if (error instanceof Snooze) return this.#settle(delivery, `${RELEASE} ${durationText(error.delay)}`);

		const { logger, queue } = this.#connection;
		const [line, reason] = [`queue ${queue}: job ${ref} failed in attempt ${attempt}`, errorText(error)];
		try {
			logger.error(line, error);
		} catch {
			logger.error(line, reason);
		}
		job.isLastAttempt ||= error instanceof Permanent;
		await (error instanceof Permanent ? this.#settle(delivery, `+TERM ${reason}`) : this.#nak(delivery, reason));
		await this.#notifyFailure(job, error);
	}

	/**
	 * The verdict has been sent, so the hook can neither change nor delay it.
	 * @param {Job<Data>} job @param {unknown} error
	 */
	async #notifyFailure(job, error) {
		const [{ onFailure }, { logger, queue }] = [this.#options, this.#connection];
		if (!onFailure) return;
		const line = `queue ${queue}: onFailure of job ${job.ref} failed`;
		let hasEnded = false;
		const onEnd = () => {
			hasEnded = true;
			this.#changed.notify();
		};
		Promise.try(onFailure, job, error).catch((problem) => logger.error(line, problem)).then(onEnd, onEnd);
		if (!(await this.#changed.until(() => hasEnded || this.#phase === "ended", HOOK_MS))) {
			logger.error(`${line}: it ran for longer than ${HOOK_MS / 1000}s`);
		}
	}

	/**
	 * A group without retry delays would redeliver at once. It gets the delays that `thebes work` uses.
	 * @param {Msg} delivery @param {string} reason
	 */
	#nak(delivery, reason) {
		const { attempt } = metadataOf(delivery);
		const { backoff = [], metadata } = this.#config ?? {};
		const needsDelay = !this.#isLastAttempt(attempt) && !metadata?.["thebes.retry_delay"];
		const delay = backoff[attempt - 1] ?? backoff.at(-1) ?? Math.min(2 ** (attempt - 1), RETRY_DELAY_MAX_S) * 1e9;
		return this.#settle(delivery, `-NAK ${JSON.stringify(needsDelay ? { reason, delay } : { reason })}`);
	}

	/**
	 * A result that cannot be sent must not make the job run again.
	 * @param {string} ref @param {Msg} delivery @param {unknown} result
	 */
	async #complete(ref, delivery, result) {
		try {
			await this.#settle(delivery, "+ACK", result === undefined ? {} : { "Thebes-Result": resultText(result) });
		} catch (error) {
			if (error instanceof QueueError && error.code !== "refused") throw error;
			const { logger, queue } = this.#connection;
			const reason = Error.isError(error) ? error.message : "it is no JSON";
			logger.warn(`queue ${queue}: the result of job ${ref} is dropped: ${reason}`);
			await this.#settle(delivery, "+ACK", DROPPED_RESULT);
		}
	}

	/**
	 * Repeats the verdict through any outage. Gives up if a healthy group ignores it, as after a reset.
	 * @param {Msg} delivery @param {string} verdict @param {Record<string, string>} headers
	 */
	async #settle(delivery, verdict, headers = CHECK_LEASE) {
		const interval = Math.min(this.#leaseOf(delivery).interval, 2000);
		const options = { headers, timeout: Infinity, interval, checksQueue: false };
		const hasEnded = () => this.#phase === "ended";

		for (let ignoredCount = 0; ignoredCount < 3 && !hasEnded(); ) {
			const checkAt = performance.now() + CONFIRM_MS;
			const isNeeded = () => performance.now() < checkAt;
			try {
				return void (await this.#connection.call(delivery.reply ?? "", verdict, { ...options, isNeeded }));
			} catch (error) {
				if (!isUnavailable(error)) throw error;
			}
			ignoredCount = !hasEnded() && (await this.#readGroup(interval)) ? ignoredCount + 1 : 0;
		}
		const { logger, queue } = this.#connection;
		logger.warn(`queue ${queue}: the outcome of job ${metadataOf(delivery).ref} is not confirmed`);
	}
}

/** @param {Msg} delivery */
function metadataOf({ reply = "" }) {
	const tokens = reply.split(".");
	const [stream, , attempt, sequence, , nanoseconds] = tokens.slice(tokens.length > 9 ? 4 : 2);
	return { ref: jobRef(stream, sequence), attempt: Number(attempt), addedAt: new Date(Number(nanoseconds) / 1e6) };
}

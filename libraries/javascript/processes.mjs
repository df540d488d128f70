// SPDX-License-Identifier: Apache-2.0
// Runs handlers in child processes, which can be killed. A child (child.mjs) runs one job at a time, and is reused.
//
// The worker sends a job. The child answers with the outcome. It writes progress to a pipe of its own, because
// messages can wait for its event loop, which the handler may block.
import { fork } from "node:child_process";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { DroppedResult, Permanent, remoteErrorTexts, Snooze } from "./job.mjs";
import { Condition } from "./waiting.mjs";

/**
 * @typedef {{ kind: "ready" } | { kind: "dropped", text: string } | { kind: "returned", text?: string } |
 *     { kind: "snoozed", delay: number } |
 *     { kind: "threw", text: string, isPermanent: boolean, name: string, message: string, stack: string }} Report
 */

export const PROGRESS_FD = 4; // each line has the reference of a job, a space, and JSON
const EXIT_MS = 500; // for a child that should exit by itself, before it is killed

/** One slot of a worker, and the process that runs its jobs. */
export class ProcessSlot {
	#module;
	/** @type {Child | undefined} */
	#child;

	/** @param {URL | string} module */
	constructor(module) {
		this.#module = String(/^file:/.test(String(module)) ? module : pathToFileURL(String(module)));
	}

	get isReady() {
		return Boolean(this.#child?.isReady);
	}

	/** Replaces a process that has ended. Throws if the new one cannot load the handlers. */
	async prepare() {
		const child = (this.#child = new Child(this.#module));
		await child.changed.until(() => child.isReady || child.end);
		if (!child.isReady) throw new Error(`cannot start a process for ${this.#module}: it ${child.end}`);
	}

	/** If the job is cancelled, it kills the process and waits for its end. @param {import("./job.mjs").Job} job */
	async call(job) {
		const child = /** @type {Child} */ (this.#child);
		job.signal.addEventListener("abort", () => child.kill());
		const outcome = await child.run(job);
		switch (outcome?.kind) {
			case "returned":
				return outcome.text && JSON.parse(outcome.text);
			case "dropped":
				return new DroppedResult(outcome.text);
			case "snoozed":
				throw new Snooze(outcome.delay);
			case "threw": {
				const { isPermanent, name, message, stack, text } = outcome;
				const error = Object.assign(new (isPermanent ? Permanent : Error)(message), { name, stack });
				remoteErrorTexts.set(error, text);
				throw error;
			}
			default:
				throw new Error(`the handler's process ${child.end}`);
		}
	}

	async close() {
		await this.#child?.stop();
	}
}

class Child {
	changed = new Condition();
	isReady = false;
	/** @type {string | undefined} how the process has ended */
	end;
	#process;
	/** @type {{ job: import("./job.mjs").Job, outcome?: Report } | undefined} */
	#running;
	#partialLine = "";

	/** `detached` gives it a process group, which kill() ends and Ctrl-C does not reach. @param {string} module */
	constructor(module) {
		const execArgv = process.execArgv.filter((word) => !word.startsWith("--input-type"));
		const evalPlace = execArgv.findIndex((word) => /^(-e|-p|-pe|--eval|--print)$/.test(word));
		if (evalPlace >= 0) execArgv.splice(evalPlace, 2); // the child would run the parent's program
		/** @type {import("node:child_process").ForkOptions} */
		const options = { execArgv, detached: true, serialization: "advanced", stdio: [0, 1, 2, "ipc", "pipe"] };
		this.#process = fork(join(import.meta.dirname, "child.mjs"), [module], options);

		this.#process.on("message", (/** @type {{ thebes?: Report }} */ message) => {
			if (message?.thebes?.kind === "ready") this.isReady = !this.end;
			else if (this.#running) this.#running.outcome ??= message?.thebes;
			this.changed.notify();
		});
		const input = /** @type {import("node:stream").Readable | undefined} */ (this.#process.stdio?.[PROGRESS_FD]);
		input?.setEncoding("utf8").on("data", (text) => this.#onProgress(String(text)));
		input?.on("error", () => {}); // "exit" reports a failure
		this.#process.on("error", (error) => this.#onEnd(`failed: ${error.message}`));
		this.#process.on("exit", (code, signal) => {
			this.#onEnd(signal ? `was killed by ${signal}` : `exited with code ${code}`);
		});
	}

	/** Returns nothing if the process ends first. @param {import("./job.mjs").Job} job */
	async run(job) {
		this.#running = { job };
		const running = this.#running;
		// The data is a view, and its whole buffer would be sent.
		this.#process.send({ ...job, data: new Uint8Array(job.data) }, () => {}); // "exit" reports a failure
		await this.changed.until(() => running.outcome || this.end);
		this.#running = undefined;
		return running.outcome;
	}

	async stop() {
		if (this.isReady && this.#process.connected) {
			this.#process.send("stop", () => {});
			await this.changed.until(() => this.end, EXIT_MS);
		}
		this.kill();
	}

	/** Also kills the programs that the handler has started. */
	kill() {
		this.isReady = false;
		try {
			if (this.#process.pid && !this.end) process.kill(-this.#process.pid, "SIGKILL");
		} catch {
			// The group has no process left.
		}
	}

	/** Only the last complete line counts, unless it is about an earlier job. @param {string} text */
	#onProgress(text) {
		const lines = (this.#partialLine + text).split("\n");
		this.#partialLine = lines.pop() ?? "";
		const [job, line] = [this.#running?.job, lines.at(-1)];
		if (job && line?.startsWith(`${job.ref} `)) job.progress(JSON.parse(line.slice(job.ref.length)));
	}

	/** @param {string} end */
	#onEnd(end) {
		this.kill();
		this.end ??= end;
		this.changed.notify();
	}
}

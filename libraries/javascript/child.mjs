// SPDX-License-Identifier: Apache-2.0
// The program of a handler's process; see processes.mjs. Its argument is the URL of the module with the handlers.
import { writeSync } from "node:fs";
import { inspect } from "node:util";
import { Worker as Thread } from "node:worker_threads";
import { combineHandlers } from "./handlers.mjs";
import { errorText, isError, Job, Permanent, resultText, Snooze } from "./job.mjs";
import { PROGRESS_FD } from "./processes.mjs";

/** @import { Report } from "./processes.mjs" */

// Another worker will get the job of a dead parent. A thread notices that even while the handler blocks.
const WATCHDOG = `setInterval(() => process.ppid === ${process.ppid} || process.kill(-process.pid, "SIGKILL"), 500)`;

/** @param {Report} report */
const send = (report) => process.send?.({ thebes: report }, () => {});

/** @param {string} ref @param {string} text */
function sendProgress(ref, text) {
	try {
		writeSync(PROGRESS_FD, `${ref} ${text}\n`);
	} catch {
		// The parent has died.
	}
}

/** @param {(job: Job) => Promise<unknown>} handle @param {Job} job @returns {Promise<Report>} */
async function run(handle, job) {
	let result;
	try {
		result = await handle(job);
	} catch (error) {
		if (error instanceof Snooze) return { kind: "snoozed", delay: error.delay };
		const { name, message } = isError(error) ? error : new Error(inspect(error));
		const texts = { text: errorText(error), name: String(name), message: String(message), stack: inspect(error) };
		return { kind: "threw", isPermanent: error instanceof Permanent, ...texts };
	}

	try {
		return { kind: "returned", text: result === undefined ? undefined : resultText(result) };
	} catch (error) {
		return { kind: "dropped", text: isError(error) ? error.message : "it is no JSON" };
	}
}

async function serve() {
	for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => {}); // a service manager sends them to all
	new Thread(WATCHDOG, { eval: true, execArgv: [] }).unref();
	process.on("disconnect", () => process.kill(-process.pid, "SIGKILL"));

	const { default: exported } = await import(process.argv[2]);
	const handle = combineHandlers(exported?.__esModule ? exported.default : exported);
	process.on("message", async (/** @type {import("./job.mjs").JobFields | "stop"} */ fields) => {
		if (fields === "stop") process.exit();
		send(await run(handle, new Job(fields, { onProgress: (text) => sendProgress(fields.ref, text) })));
	});
	send({ kind: "ready" });
}

void serve();

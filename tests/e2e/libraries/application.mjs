// SPDX-License-Identifier: Apache-2.0
// An application of the JavaScript library, with the usage of application.py. So its input has seconds and snake case.
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Permanent, Queue, Snooze, Worker } from "thebes-queue";

const [snoozed, added] = [new Set(), new Map()];
const report = (event, fields) => console.log(JSON.stringify({ event, ...fields }));
const milliseconds = (seconds) => seconds && seconds * 1000;

function fail_deeply(depth, text) {
	if (depth) fail_deeply(depth - 1, text);
	throw new TypeError(text);
}

function endOddly(kind) {
	if (kind === "odd_error") throw Object.assign(new Error("odd"), { stack: 7 });
	if (kind === "huge_error") throw new Error("é".repeat(100_000));
	if (kind === "unprintable") throw Object.assign(new Error("odd"), { toString: null });
	if (kind === "coroutine") return Promise.resolve("awaited");
	return (kind === "generator" ? function* () {} : async function* () {})();
}

async function gather(queue, count, task, { padding = 0 }) {
	const calls = Array.from({ length: count }, () => queue.add({ ...task, padding: "x".repeat(padding) }));
	const counts = {};
	for (const { reason: { code = "stored" } = {} } of await Promise.allSettled(calls)) {
		counts[code] = (counts[code] ?? 0) + 1;
	}
	return counts;
}

export default async function handle(job) {
	const { name, seconds = 0, snooze, permanent, failures = 0, error, is_deaf, ...task } = job.json();
	report("start", {
		name, attempt: job.attempt, id: job.id ?? null, key: job.key ?? null, ref: job.ref, pid: process.pid,
		job_name: job.name ?? null, is_last_attempt: job.isLastAttempt, added_at: job.addedAt / 1000,
	});
	for (const value of task.progress ?? []) job.progress(value);
	for (let value = 0; value <= task.counts_to; value++) job.progress(value);
	if (task.hangs || task.crashes || task.spawns) report("spawned", { pid: spawn("sleep", ["600"]).pid });
	if (task.crashes) process.kill(process.pid, "SIGKILL");
	if (task.hangs) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0); // blocks the event loop
	if (snooze !== undefined && !snoozed.has(name)) {
		snoozed.add(name);
		throw new Snooze(milliseconds(snooze));
	}
	if (permanent) throw new Permanent(permanent);
	if (task.odd) return endOddly(task.odd);
	if (task.cause) throw new Error("outer", { cause: new Error(task.cause) });
	if (job.attempt <= failures) fail_deeply(100, error);

	try {
		await sleep(milliseconds(seconds), null, is_deaf ? {} : { signal: job.signal });
	} catch {
		return report("cancelled", { name, reason: job.signal.reason.code });
	}
	report("done", { name, attempt: job.attempt });
	return task.is_no_json ? 1n : task.repeats ? "é".repeat(task.repeats) : task.returns;
}

function onFailure(job, error) {
	const fields = { is_last_attempt: job.isLastAttempt, is_permanent: error instanceof Permanent };
	report("failure", { name: job.json().name, error: error.message, ...fields });
	throw new Error("the hook is broken");
}

function optionsOf({ delay, at, wants_result: wantsResult, if_exists: ifExists, ...rest }) {
	return { ...rest, wantsResult, ifExists, delay: milliseconds(delay), at: at && new Date(milliseconds(at)) };
}

function describe(value) {
	if (Array.isArray(value)) return value.map(describe);
	if (value instanceof Error) return { error: value.code ?? "invalid", message: value.message };
	if (!value?.ref) return value ?? null;

	const { id = null, ref, isDuplicate, state, attempts, lastError: last_error = null, result = null } = value;
	const { name = null, progress = null, resultText: result_text = null, isResultDropped: is_result_dropped } = value;
	if (state) return { id, ref, state, attempts, last_error, result, is_result_dropped, name, progress, result_text };
	added.set(ref, value);
	return { id, ref, is_duplicate: isDuplicate };
}

async function call(queue, method, [first, second], options) {
	if (method === "gather") return gather(queue, first, second, options);
	if (method !== "add" && first?.ref) first = added.get(first.ref);
	try {
		if (method === "result") {
			const timeout = milliseconds(options.timeout);
			return (await (first.ref ? first.result(timeout) : queue.result(first, timeout))) ?? null;
		}
		if (method === "add_many") return describe(await queue.addMany(first.map(optionsOf)));
		return describe(await queue[method](first, optionsOf(options)));
	} catch (error) {
		return describe(error);
	}
}

async function main(verb, { queue: name, servers, user, password, ca, timeout, concurrency, drain_timeout, ...more }) {
	const connection = {
		servers, user, pass: password, tls: ca && { caFile: ca },
		noRandomize: more.dont_randomize, pingInterval: milliseconds(more.ping_interval),
	};
	const options = { connection, timeout: milliseconds(timeout) };
	if (verb === "work") {
		const named = { task: handle, grüße: (job) => `by name: ${job.name}` };
		const handler = more.processes ? new URL(import.meta.url) : more.named ? named : handle;
		const own = { concurrency, drainTimeout: milliseconds(drain_timeout), onFailure: more.hook && onFailure };
		setImmediate(report, "ready"); // for signals
		return new Worker(name, handler, { ...options, ...own }).run();
	}

	const queue = new Queue(name, options);
	for await (const line of createInterface({ input: process.stdin })) {
		const began = performance.now();
		const value = await call(queue, ...JSON.parse(line));
		report("result", { value, seconds: (performance.now() - began) / 1000 });
	}
	await queue.close();
}

if (import.meta.main) await main(process.argv[2], JSON.parse(process.argv[3]));

// SPDX-License-Identifier: Apache-2.0
// Adds jobs in bulk for tests/bench/bulk-add, and prints the seconds that this took after connecting.
// usage: producer.mjs thebes|bullmq URL QUEUE JOBS JOBS_PER_CALL
const [system, url, name] = process.argv.slice(2);
const [count, step] = process.argv.slice(5).map(Number);

/** @returns {Promise<{ add(jobs: object[]): Promise<unknown[]>, close(): Promise<void> }>} */
async function connect() {
	if (system === "thebes") {
		const { Queue } = await import("thebes-queue");
		const queue = new Queue(name, { connection: { servers: url }, timeout: 100_000 });
		await queue.counts();
		return { add: (jobs) => queue.addMany(jobs), close: () => queue.close() };
	}
	const { Queue } = await import("bullmq");
	const queue = new Queue(name, { connection: { url } });
	await queue.getJobCounts();
	return { add: (jobs) => queue.addBulk(jobs), close: () => queue.close() };
}

const queue = await connect();
const jobOf = (/** @type {number} */ n) => ({ name: "resize", data: { asset: n, path: `uploads/${n}.jpg` } });
const jobs = Array.from({ length: count }, (_, n) => jobOf(n));
const began = performance.now();
for (let first = 0; first < count; first += step) {
	for (const outcome of await queue.add(jobs.slice(first, first + step))) if (outcome instanceof Error) throw outcome;
}
console.log((performance.now() - began) / 1000);
await queue.close();

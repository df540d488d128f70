// SPDX-License-Identifier: Apache-2.0
// Producers and workers for the job queues of Thebes, on nats.js. Durations are milliseconds.
export { QueueError } from "./connection.mjs";
export { FakeQueue } from "./fake.mjs";
export { Cancelled, Job, Permanent, Snooze } from "./job.mjs";
export { Queue } from "./queue.mjs";
export { Worker } from "./worker.mjs";

/** @typedef {import("./queue.mjs").AddedJob} AddedJob */
/** @typedef {import("./encoding.mjs").AddOptions} AddOptions */
/** @typedef {import("./encoding.mjs").JobId} JobId */
/** @typedef {import("./queue.mjs").JobStatus} JobStatus */
/** @template [Data=unknown] @typedef {import("./encoding.mjs").NewJob<Data>} NewJob */
/** @typedef {import("./queue.mjs").QueueOptions} QueueOptions */
/** @template [Data=unknown] @typedef {import("./worker.mjs").WorkerOptions<Data>} WorkerOptions */

// SPDX-License-Identifier: Apache-2.0
// Producers and workers for the job queues of Thebes, on nats.js. Durations are milliseconds.
export { QueueError } from "./connection.mjs";
export { Cancelled, Job, Permanent, Snooze } from "./job.mjs";
export { Queue } from "./queue.mjs";
export { Worker } from "./worker.mjs";

/** @typedef {import("./queue.mjs").AddedJob} AddedJob */
/** @typedef {import("./queue.mjs").AddOptions} AddOptions */
/** @typedef {import("./queue.mjs").JobId} JobId */
/** @typedef {import("./queue.mjs").JobStatus} JobStatus */
/** @typedef {import("./queue.mjs").QueueOptions} QueueOptions */
/** @typedef {import("./worker.mjs").WorkerOptions} WorkerOptions */

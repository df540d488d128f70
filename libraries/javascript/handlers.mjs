// SPDX-License-Identifier: Apache-2.0
// Selects the application's function for a job, and calls it.
import { types } from "node:util";
import { checkedName } from "./encoding.mjs";

/** @import { Job } from "./job.mjs" */

/**
 * One function for all jobs, or one for each name. As methods, those may each declare their own type of data.
 * @template [Data=unknown]
 * @typedef {((job: Job<Data>) => unknown) | Record<string, { run(job: Job<NoInfer<Data>>): unknown }["run"]>} Handlers
 */

const NO_GENERATOR = "a handler must not be or return a generator, whose code would never run";

/** @template Data @param {Handlers<Data>} handlers @returns {(job: Job<Data>) => Promise<unknown>} */
export function combineHandlers(handlers) {
	const entries = typeof handlers === "function" ? [] : Object.entries(handlers ?? {});
	const byName = new Map(entries.map(([name, handler]) => [checkedName(name), handler]));
	const functions = typeof handlers === "function" ? [handlers] : [...byName.values()];
	if (!functions.length || functions.some((one) => typeof one !== "function")) {
		throw new TypeError("a worker needs a function as its handler, or an object with a function for each name");
	}
	if (functions.some(types.isGeneratorFunction)) throw new TypeError(NO_GENERATOR);

	return async (job) => {
		const handler = typeof handlers === "function" ? handlers : (byName.get(job.name ?? "") ?? failUnknown);
		const result = await handler.call(handlers, job);
		if (types.isGeneratorObject(result)) throw new TypeError(NO_GENERATOR);
		return result;
	};
}

/** The job is retried, because a newer worker may know its name. @param {Job} job */
function failUnknown({ name }) {
	throw new Error(`this worker has no handler for ${name ? `the name ${name}` : "jobs without a name"}`);
}

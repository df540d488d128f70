// SPDX-License-Identifier: Apache-2.0
// The states of jobs, and their numbers.
import { count } from "../../lib/format.js";
import { can } from "../../lib/session.js";
import { tile, tiles } from "../../ui/layout.js";
import { tabHref } from "../common.js";

/** @typedef {import("../../ui/layout.js").Tone} Tone */

/** @type {Record<keyof Api.JobCounts, [string, Tone | undefined, string]>} */
export const JOB_STATES = {
	delayed: ["Delayed", "info", "not due yet"],
	waiting: ["Waiting", undefined, "not delivered yet"],
	running: ["Running", "good", "a worker has them"],
	retrying: ["Retrying", "warn", "await another attempt"],
	dead: ["Dead", "bad", "given up"],
	completed: ["Completed", "good", "done, and still kept"],
	cancelled: ["Cancelled", undefined, "still kept"],
};
const NAMES = /** @type {(keyof Api.JobCounts)[]} */ (Object.keys(JOB_STATES));

/** @type {(state: string) => [string, Tone?]} */
export function jobState(state) {
	const name = NAMES.find((each) => each === state);
	return name ? [JOB_STATES[name][0], JOB_STATES[name][1]] : [state];
}

/** @param {string} state */
export const isFinished = (state) => state === "completed" || state === "cancelled";

/** Returns "3 waiting, 1 running": the unfinished states that have a job. @param {Api.JobCounts} [counts] */
export const jobsText = (counts = {}) =>
	NAMES.flatMap((name) => (counts[name] && !isFinished(name) ? [`${count(counts[name])} ${name}`] : [])).join(", ");

/** Returns the states of a station, which has the finished ones only if it keeps such jobs. @param {Api.JobCounts} counts */
export const statesOf = (counts) => NAMES.filter((name) => !isFinished(name) || name in counts);

/**
 * @param {Api.JobCounts} counts @param {keyof Api.JobCounts} name @param {string} [link] @param {boolean} [current]
 */
export function jobTile(counts, name, link, current) {
	const [label, tone, hint] = JOB_STATES[name];
	const number = counts[name];
	return tile({
		label,
		hint,
		value: number === undefined ? "Unknown" : count(number),
		tone: number && (tone === "warn" || tone === "bad") ? tone : undefined,
		href: link,
		current,
	});
}

/** @param {string} station @param {Api.JobCounts} [counts] @param {string} [group] @param {boolean} [mayList] */
export function jobTiles(station, counts = {}, group = undefined, mayList = true) {
	const link = (/** @type {string} */ state) =>
		mayList && can("payloads") ? tabHref(station, "jobs", { state, group }) : undefined;
	return tiles(statesOf(counts).map((name) => jobTile(counts, name, link(name))));
}

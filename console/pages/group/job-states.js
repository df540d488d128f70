// SPDX-License-Identifier: Apache-2.0
// The states of jobs, and their numbers.
import { count } from "../../lib/format.js";
import { href, withQuery } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { tile, tiles } from "../../ui/layout.js";

/** @typedef {import("../../ui/layout.js").Tone} Tone */

/** @type {Record<keyof Api.JobCounts, [string, Tone | undefined, string]>} */
export const JOB_STATES = {
	delayed: ["Delayed", "info", "not due yet"],
	waiting: ["Waiting", undefined, "not delivered yet"],
	running: ["Running", "good", "a worker has them"],
	retrying: ["Retrying", "warn", "await another attempt"],
	dead: ["Dead", "bad", "given up"],
};
const NAMES = /** @type {(keyof Api.JobCounts)[]} */ (Object.keys(JOB_STATES));

/** @type {(state: string) => [string, Tone?]} */
export function jobState(state) {
	const name = NAMES.find((each) => each === state);
	return name ? [JOB_STATES[name][0], JOB_STATES[name][1]] : [state];
}

/** Returns "3 waiting, 1 running", without the states that have no job. @param {Api.JobCounts} [counts] */
export const jobsText = (counts = {}) => NAMES.flatMap((name) => (counts[name] ? [`${count(counts[name])} ${name}`] : [])).join(", ");

/** @param {string} station @param {Api.JobCounts} [counts] @param {string} [group] @param {boolean} [mayList] */
export function jobTiles(station, counts = {}, group = undefined, mayList = true) {
	return tiles(
		NAMES.map((name) => {
			const [label, tone, hint] = JOB_STATES[name];
			const number = counts[name];
			return tile({
				label,
				hint,
				value: number === undefined ? "Unknown" : count(number),
				tone: number && (tone === "warn" || tone === "bad") ? tone : undefined,
				href: mayList && can("payloads") ? withQuery(href`/stations/${station}/jobs`, { state: name, group }) : undefined,
			});
		}),
	);
}

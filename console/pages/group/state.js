// SPDX-License-Identifier: Apache-2.0

/** @type {Record<string, [string, import("../../ui/layout.js").Tone]>} */
const STATES = {
	up_to_date: ["Up to date", "good"],
	working: ["Working", "good"],
	retrying: ["Retrying", "warn"],
	missed: ["Missed messages", "warn"],
	unknown: ["Not known", "warn"],
	standby: ["Standby", "info"],
	starting: ["Starting", "info"],
	paused: ["Paused", "info"],
	blocked: ["Blocked", "warn"],
	no_members: ["No members", "warn"],
	stuck: ["Stuck", "bad"],
	waiting: ["Waiting", "bad"],
	stale: ["Stale copy", "bad"],
};

/** Returns the word and the tone for the state that the server has decided. @param {{state?: string}} group */
export const groupState = ({ state = "unknown" }) => STATES[state] ?? STATES.unknown;

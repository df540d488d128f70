// SPDX-License-Identifier: Apache-2.0
// The charts of each kind of object.

import { bytes, compact, duration } from "../../lib/format.js";

/**
 * @typedef {object} Panel
 * @property {string} title
 * @property {[figure: string, name: string, tone?: string][]} lines
 * @property {(value: number) => string} [format]
 */

/** @param {number} value */
export const perSecond = (value) => `${value < 0.1 ? Number(value.toPrecision(1)) : compact(value)}/s`;

/** @param {number} ms */
const latency = (ms) => (ms < 1000 ? `${Number(ms.toPrecision(3))}ms` : duration(ms * 1e6));

/** @type {(input: string, output: string) => Panel} */
const throughput = (input, output) => ({ title: "Throughput", lines: [["in_rate", input], ["out_rate", output]], format: perSecond });

/** @type {Record<string, Panel>} */
const { lag, deadLetters, oldest, disk, memory, commits } = {
	lag: { title: "Lag", lines: [["lag", "Unread messages", "series-2"]] },
	deadLetters: { title: "Dead letters", lines: [["dead_letters", "Kept", "bad"]] },
	oldest: { title: "Latency", lines: [["latency_ms", "Oldest unacknowledged message", "series-1"]], format: latency },
	disk: { title: "Disk", lines: [["disk_used_bytes", "Used"], ["disk_free_bytes", "Free"]], format: bytes },
	memory: { title: "Memory", lines: [["memory_bytes", "Used", "series-2"]], format: bytes },
	commits: { title: "Latency of commits", lines: [["latency_ms", "99th percentile", "series-1"]], format: latency },
};

/** @type {Record<"account" | "station" | "group" | "flow" | "node" | "nodes", Panel[]>} */
export const PANELS = {
	account: [throughput("Stored", "Delivered"), lag, deadLetters],
	station: [
		throughput("Stored", "Delivered"),
		lag,
		deadLetters,
		oldest,
		{ title: "Retained messages", lines: [["messages", "Kept"]] },
		{ title: "Size", lines: [["bytes", "Kept"]], format: bytes },
	],
	group: [
		{ title: "Backlog", lines: [["lag", "Lag", "series-2"], ["unacknowledged", "Unacknowledged"]] },
		{ title: "Throughput", lines: [["out_rate", "Delivered"]], format: perSecond },
		oldest,
		{ title: "Failures", lines: [["dead_letters", "Dead letters", "bad"], ["redelivered", "Delivered again"]] },
	],
	flow: [throughput("Read", "Written"), lag, oldest, deadLetters],
	node: [
		throughput("In", "Out"),
		memory,
		commits,
		disk,
		{ title: "Processor", lines: [["cpu_percent", "Of one core"]], format: (percent) => `${compact(percent)}%` },
		{ title: "Clients", lines: [["clients", "Connected", "series-2"]] },
	],
	nodes: [memory, { ...disk, title: "Used disk" }, commits],
};

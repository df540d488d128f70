// SPDX-License-Identifier: Apache-2.0
// The routes, leaf connections, gateways and region links, each as the sending node sees it.
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { bytes, count, plural } from "../../lib/format.js";
import { commandLine } from "../../ui/code.js";
import { card, notice, status } from "../../ui/layout.js";
import { empty, loaded } from "../../ui/states.js";
import { table } from "../../ui/table.js";
import { none } from "../common.js";

/** @typedef {import("../../lib/dom.js").View} View */
/** @typedef {{title: string, cell: (link: Api.Link) => View, numeric?: boolean, wide?: boolean}} Column */

/** @type {Record<Api.Link["state"], [string, import("../../ui/layout.js").Tone]>} */
const STATES = {
	ok: ["OK", "good"],
	saturated: ["Saturated", "warn"],
	dropping: ["Drops messages", "bad"],
	flapping: ["Flapping", "warn"],
	bridged: ["Bridged", "warn"],
	down: ["Down", "bad"],
};
const KINDS = { route: "Route", leaf: "Leaf", gateway: "Gateway", region: "Region" };

/** @type {(ns: number) => string} */
const roundTrip = (ns) => (ns < 1e9 ? `${(ns / 1e6).toFixed(1)} ms` : `${(ns / 1e9).toFixed(1)} s`);

/** @type {(link: Api.Link) => View} */
function state(link) {
	const note = link.carrier ? `through ${link.carrier}` : link.error;
	return [status(...STATES[link.state]), note && h("div.muted.small", note)];
}

/** @type {(title: string, cell: (link: Api.Link) => string) => Column} */
const figure = (title, cell) => ({ title, cell, numeric: true, wide: true });

/** @type {Column[]} */
const COLUMNS = [
	{ title: "From", cell: (row) => row.node },
	{ title: "To", cell: (row) => row.peer },
	{ title: "Link", cell: (row) => [KINDS[row.kind], row.account].filter(Boolean).join(" · "), wide: true },
	{ title: "State", cell: state },
	{ title: "Round trip", numeric: true, cell: (row) => (row.rtt ? roundTrip(row.rtt) : none()) },
	figure("Sending", (row) => `${bytes(row.sent_bytes_per_second)}/s`),
	figure("Backlog", (row) => bytes(row.backlog_bytes)),
	figure("Dropped", (row) => count(row.dropped_msgs)),
	figure("Reconnects", (row) => count(row.reconnects)),
];

/** @type {(list: Api.ClusterLinks) => View} */
function content({ links, total, missing }) {
	const silent = missing.join(", ");
	const leftOut = total - links.length;
	return [
		silent && notice("warn", `No links of ${silent}`, "Such a node is down, or has not answered."),
		leftOut > 0 && notice("info", `${plural(leftOut, "link")} not shown`, "Those in trouble come first."),
		card(
			{ flush: true },
			table({
				label: "Links",
				rows: links,
				key: (row) => [row.node, row.kind, row.account, row.address, row.peer].join(" "),
				columns: COLUMNS,
				empty: empty({ icon: "cluster", title: "No links to other servers" }),
			}),
		),
	];
}

/** @param {import("../../lib/page.js").Page} page */
export const linksView = (page) => [loaded(page.get("cluster/links"), content), commandLine(command("cluster links"))];

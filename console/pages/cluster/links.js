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

/** @type {(link: Api.Link) => import("../../lib/dom.js").View} */
function state(link) {
	const note = link.carrier ? `through ${link.carrier}` : link.error;
	return [status(...STATES[link.state]), note && h("div.muted.small", note)];
}

/** @type {(list: Api.ClusterLinks) => import("../../lib/dom.js").View} */
function content({ links, total, missing }) {
	return [
		missing.length > 0 && notice("warn", `The links of ${missing.join(", ")} are missing`, "Such a node is down, or runs an earlier version."),
		total > links.length && notice("info", `${plural(total - links.length, "further link")} not shown`, "Links in trouble are listed first."),
		card(
			{ flush: true },
			table({
				label: "Links",
				rows: links,
				key: (row) => [row.node, row.kind, row.account, row.address, row.peer].join(" "),
				columns: [
					{ title: "From", cell: (row) => row.node },
					{ title: "To", cell: (row) => row.peer },
					{ title: "Link", cell: (row) => [KINDS[row.kind], row.account && h("span.muted", ` · ${row.account}`)], wide: true },
					{ title: "State", cell: state },
					{ title: "Round trip", numeric: true, cell: (row) => (row.rtt ? roundTrip(row.rtt) : none()) },
					{ title: "Sending", numeric: true, cell: (row) => `${bytes(row.sent_bytes_per_second)}/s`, wide: true },
					{ title: "Backlog", numeric: true, cell: (row) => bytes(row.backlog_bytes), wide: true },
					{ title: "Dropped", numeric: true, cell: (row) => count(row.dropped_msgs), wide: true },
					{ title: "Reconnects", numeric: true, cell: (row) => count(row.reconnects), wide: true },
				],
				empty: empty({ icon: "cluster", title: "No links to other servers" }),
			}),
		),
	];
}

/** @param {import("../../lib/page.js").Page} page */
export const linksView = (page) => [loaded(page.get("cluster/links"), content), commandLine(command("cluster links"))];

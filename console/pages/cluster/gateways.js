// SPDX-License-Identifier: Apache-2.0
// The other clusters, as each node sees them.
import { command } from "../../lib/command.js";
import { count } from "../../lib/format.js";
import { commandLine } from "../../ui/code.js";
import { badge, card, notice } from "../../ui/layout.js";
import { empty, loaded } from "../../ui/states.js";
import { table } from "../../ui/table.js";
import { none } from "../common.js";

/** @type {(list: Api.ClusterGateways) => import("../../lib/dom.js").View} */
function content({ gateways }) {
	return [
		gateways.filter((row) => row.error).map((row) => notice("warn", `${row.node} cannot connect to cluster ${row.name}`, row.error)),
		card(
			{ flush: true },
			table({
				label: "Gateways",
				rows: gateways,
				key: (row) => `${row.node} ${row.name}`,
				columns: [
					{ title: "Cluster", cell: (row) => row.name },
					{ title: "From node", cell: (row) => row.node },
					{ title: "State", cell: (row) => (row.connected ? badge("Connected", "good") : badge("Down", "bad")) },
					{ title: "Domain", cell: (row) => row.domain ?? none(), wide: true },
					{ title: "Round trip", cell: (row) => row.rtt ?? none(), wide: true },
					{ title: "Received", numeric: true, cell: (row) => count(row.in_msgs), wide: true },
					{ title: "Sent", numeric: true, cell: (row) => count(row.out_msgs) },
				],
				empty: empty({ icon: "cluster", title: "No gateways" }),
			}),
		),
	];
}

/** @param {import("../../lib/page.js").Page} page */
export const gatewaysView = (page) => [loaded(page.get("cluster/gateways"), content), commandLine(command("gateway ls"))];

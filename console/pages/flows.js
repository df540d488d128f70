// SPDX-License-Identifier: Apache-2.0
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { compact, count } from "../lib/format.js";
import { href } from "../lib/router.js";
import { can } from "../lib/session.js";
import { button } from "../ui/controls.js";
import { card, pageHeader, status } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { twoLines } from "./common.js";
import { flowHref, flowState, placeLinks } from "./flow/describe.js";

/** @param {Api.FlowList} data */
const list = ({ flows }) =>
	card(
		{ flush: true },
		table({
			label: "Flows",
			rows: flows,
			key: (row) => row.name,
			href: (row) => flowHref(row.name),
			columns: [
				{ title: "Name", cell: (row) => twoLines(h("a.name", { href: flowHref(row.name) }, row.name), row.definition.description) },
				{ title: "State", cell: (row) => status(...flowState(row)) },
				{ title: "From", cell: (row) => h("div.wraps", placeLinks(row.definition.from ?? [])), wide: true },
				{ title: "To", cell: ({ definition }) => h("div.wraps", placeLinks([definition.to, definition.else].flatMap((place) => place || []))), wide: true },
				{ title: "Lag", cell: (row) => count(row.lag), numeric: true },
				{ title: "Read/s", cell: (row) => compact(row.read_rate), numeric: true, wide: true },
				{ title: "Dead letters", cell: (row) => count(row.dead_letters), numeric: true, wide: true },
			],
			empty: empty({
				icon: "flow",
				title: "No flows yet",
				text: "A flow filters, changes and routes the messages of a station, without a service of your own.",
				command: command("flow add", ["big"], { from: "orders", where: "payload.total > 100", to: "big-orders" }),
			}),
		}),
	);

/** @param {import("../lib/page.js").Page} page */
export default function flowsPage(page) {
	return () => [
		pageHeader({
			title: "Flows",
			description: "Between stations each message arrives exactly once, and in order.",
			actions: can("create:flows") && button("New flow", { icon: "plus", kind: "primary", href: href`/new-flow` }),
		}),
		loaded(page.get("flows"), list),
	];
}

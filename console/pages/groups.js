// SPDX-License-Identifier: Apache-2.0
// The consumer groups of all stations.
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { can, isWholeCopy } from "../lib/session.js";
import { button, searchBox } from "../ui/controls.js";
import { card, meter, notice, pageHeader, status } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { deadLettersHref, groupHref, noMatch, none, stationHref } from "./common.js";
import { addGroup } from "./group/dialogs.js";
import { groupState } from "./group/state.js";

/** @param {import("../lib/page.js").Page} page */
export default function groupsPage(page) {
	/** @param {Api.GroupRowList} data */
	function list({ groups, total, is_complete }) {
		const lagMax = Math.max(1, ...groups.map((row) => row.lag));
		return [
			!is_complete && notice("warn", "Some groups are missing", "A node did not answer, or a station has no leader."),
			table({
				label: "Groups",
				page,
				rows: groups,
				key: (row) => `${row.station} ${row.group}`,
				href: (row) => groupHref(row.station, row.group),
				columns: [
					{ title: "Station", sort: "name", cell: (row) => h("a.muted.break", { href: stationHref(row.station) }, row.station) },
					{ title: "Group", cell: (row) => h("a.name.break", { href: groupHref(row.station, row.group) }, row.group) },
					{ title: "State", cell: (row) => status(...groupState(row)), wide: true },
					{
						title: "Lag",
						sort: "lag",
						numeric: true,
						cell: (row) => h("span.with-meter", count(row.lag), meter(row.lag / lagMax, `Lag of ${row.group}`, "accent")),
					},
					{
						title: "Unacknowledged",
						sort: "unacknowledged",
						cell: (row) => count(row.unacknowledged),
						numeric: true,
						wide: true,
					},
					{ title: "Running", cell: (row) => count(row.jobs?.running ?? 0), numeric: true, wide: true },
					{ title: "Retrying", cell: (row) => count(row.jobs?.retrying ?? 0), numeric: true, wide: true },
					{
						title: "Dead letters",
						sort: "dead_letters",
						numeric: true,
						wide: true,
						cell: (row) =>
							row.dead_letters
								? h("a", { href: deadLettersHref(row.station, { group: row.group }) }, count(row.dead_letters))
								: none(),
					},
				],
				empty: page.query.search
					? noMatch(page, "group")
					: empty({
							icon: "group",
							title: "No groups yet",
							text: "The first consumer of a station creates its group. You can also create one ahead of it.",
							command: command("consume", ["STATION"], { group: "billing", follow: true }),
						}),
			}),
			pager(page, total),
		];
	}

	return () => [
		pageHeader({
			title: "Groups",
			description: "Each group receives every message of its station until it acknowledges it.",
			actions: [can("create:groups") && button(isWholeCopy() ? "New local group" : "New group", { icon: "plus", kind: "primary", onclick: () => addGroup() })],
		}),
		card(
			{ flush: true },
			h("div.toolbar", searchBox(page, "Search groups")),
			loaded(page.get("groups", listQuery(page, { sort: "name", order: "asc" })), list),
		),
	];
}

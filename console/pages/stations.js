// SPDX-License-Identifier: Apache-2.0
// The list of stations and plain streams.

import { h } from "../lib/dom.js";
import { bytes, count } from "../lib/format.js";
import { href } from "../lib/router.js";
import { can, isWholeCopy, mayCreate } from "../lib/session.js";
import { commandLine } from "../ui/code.js";
import { button, querySelect, searchBox } from "../ui/controls.js";
import { card, pageHeader, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { jobsText } from "./group/job-states.js";
import { createStation } from "./station/actions.js";
import { createQueue } from "./station/queue.js";
import { figure, retentionCell, stationLink } from "./station/describe.js";

/** The waiting and the dead jobs have columns of their own. @param {Api.StationRow} row */
function messagesCell({ messages, jobs = {} }) {
	const others = [{ delayed: jobs.delayed }, { running: jobs.running }, { retrying: jobs.retrying }].map(jobsText).filter(Boolean);
	return [figure(messages), others.map((text) => h("div.small.muted", text))];
}

/** @type {import("../ui/table.js").Column<Api.StationRow>[]} */
const COLUMNS = [
	{ title: "Name", sort: "name", grow: true, cell: stationLink },
	{ title: "Messages", sort: "messages", numeric: true, cell: messagesCell },
	{ title: "Size", sort: "bytes", numeric: true, wide: true, cell: (row) => h("span", { class: !row.bytes && "muted" }, bytes(row.bytes)) },
	{ title: "Per second", sort: "rate", numeric: true, wide: true, cell: (row) => figure(Math.ceil(row.rate)) },
	{ title: "Groups", sort: "groups", numeric: true, wide: true, cell: (row) => figure(row.groups) },
	{ title: "Lag", sort: "lag", numeric: true, cell: (row) => figure(row.lag) },
	{ title: "Dead letters", sort: "dead_letters", numeric: true, wide: true, cell: (row) => figure(row.dead_letters, "bad") },
	{ title: "Partitions", numeric: true, wide: true, cell: (row) => count(row.partitions) },
	{ title: "Retention", wide: true, cell: retentionCell },
	{ title: "Last message", sort: "last_message", numeric: true, wide: true, cell: (row) => h("span.muted", timeAgo(row.last_message)) },
];

const KINDS = [["", "Stations and streams"], ["station", "Stations"], ["stream", "Plain streams"], ["bucket", "Streams of buckets"], ["internal", "Internal streams"]];

/** @param {import("../lib/page.js").Page} page */
function nothingFound(page) {
	if (page.query.search || page.query.kind || page.query.offset) {
		return empty({ title: "No station matches", actions: button("Show all stations", { href: "#/stations" }) });
	}
	if (isWholeCopy()) return empty({ icon: "station", title: "No stations", text: "The stations of the writable region appear here when they are copied." });
	if (!can("management")) return empty({ icon: "station", title: "No stations", text: "There is no station that you may use." });
	return empty({
		icon: "station",
		title: "No stations yet",
		text: "A station keeps its messages, read or not. A work queue keeps each job until it is done.",
		actions: button("Get started", { href: "#/start?kind=station" }),
		command: "thebes station add orders",
	});
}

/** @param {import("../lib/page.js").Page} page */
export default function stationsPage(page) {
	return () => {
		const list = page.get("stations", { ...listQuery(page, { sort: "name", order: "asc" }), kind: page.query.kind });
		return [
			pageHeader({
				title: "Stations",
				badges: list.data && h("span.counter", count(list.data.total)),
				description: "Work queues, message logs, and the streams of NATS clients.",
				actions: [
					mayCreate("stations") && button("Create station", { icon: "plus", onclick: createStation }),
					mayCreate("queues") && button("Create queue", { icon: "plus", kind: "primary", onclick: createQueue }),
				],
			}),
			card(
				{ flush: true },
				h(
					"div.toolbar",
					searchBox(page, "Search by name"),
					querySelect(page, "kind", "Kind", KINDS),
					h("div.push", commandLine("thebes station ls")),
				),
				loaded(list, ({ stations, total }) => [
					table({
						label: "Stations",
						page,
						columns: COLUMNS,
						rows: stations,
						key: (row) => `${row.is_station} ${row.station}`,
						href: (row) => href`/stations/${row.station}`,
						empty: nothingFound(page),
					}),
					pager(page, total),
				]),
			),
		];
	};
}

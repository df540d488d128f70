// SPDX-License-Identifier: Apache-2.0
// What has happened in the account and on the nodes: charts, and the timeline of events.

import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { can } from "../lib/session.js";
import { commandLine } from "../ui/code.js";
import { querySelect, searchBox } from "../ui/controls.js";
import { card, pageHeader } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { capitalised, createCursorPager, noMatch } from "./common.js";
import { historyOff, maySeeNodes, reportOf, shortcomings, storedCharts } from "./history/charts.js";
import { eventList, eventsOf, KIND_CHOICES } from "./history/events.js";
import { PANELS } from "./history/panels.js";
import { TimeRange } from "./history/range.js";

const NAME_FILTERS = ["station", "group", "flow", "node"];
const ALL_NODES = { node: "*" };

/** @param {import("../lib/page.js").Page} page */
export default function historyPage(page) {
	const pager = createCursorPager(page);

	/** @param {TimeRange} range */
	function timelineCard(range) {
		const { kind, station, group, flow, node, after } = page.query;
		const filter = { kind, station, group, flow, node };
		const none = Object.values(filter).some(Boolean)
			? noMatch(page, "event", Object.keys(filter))
			: empty({ icon: "history", title: "No events in this time", text: "Outages, stalled groups, alerts and changes appear here." });
		return [
			card(
				{ title: "Timeline", flush: true },
				h("div.toolbar.many", querySelect(page, "kind", "Kind", KIND_CHOICES), NAME_FILTERS.map((name) => searchBox(page, capitalised(name), name))),
				loaded(page.get("history/events", { ...range.query, ...filter, join_partitions: true, before: after, limit: 50 }, range.refresh), ({ events, next }) => [
					events.length ? eventList(events) : next ? empty({ title: "No event on this page", text: "The next page searches older events." }) : none,
					pager(next),
				]),
			),
			commandLine(command("history events", [], { ...range.query, ...filter })),
		];
	}

	return () => {
		const range = new TimeRange(page, "24h");
		const report = reportOf(range, can("system") ? ALL_NODES : {}).data;
		if (report?.enabled === false) return [pageHeader({ title: "History" }), historyOff()];
		const timeline = eventsOf(range, {});
		return [
			pageHeader({ title: "History", description: "What happened, when and why. Drag across a chart to zoom in.", actions: range.picker() }),
			shortcomings(report, timeline, !can("system")),
			!can("system") && storedCharts(range, {}, PANELS.account, timeline.events),
			maySeeNodes() && storedCharts(range, ALL_NODES, PANELS.nodes, timeline.events),
			timelineCard(range),
		];
	};
}

// SPDX-License-Identifier: Apache-2.0
// The stored history of one object as charts, with the events of the same time.

import { h } from "../../lib/dom.js";
import { dateTime, plural, sentence } from "../../lib/format.js";
import { withQuery } from "../../lib/router.js";
import { can, session } from "../../lib/session.js";
import { timeChart } from "../../ui/chart.js";
import { inlineCode } from "../../ui/code.js";
import { card, notice } from "../../ui/layout.js";
import { loaded } from "../../ui/states.js";
import { eventList, eventsOf, mainEvents, marksOf } from "./events.js";
import { TimeRange } from "./range.js";

/** @import { View } from "../../lib/dom.js" */
/** @import { Scope } from "./events.js" */
/** @import { Panel } from "./panels.js" */
/** @typedef {Api.History} Report */

const NODE_TONES = ["series-0", "series-1", "series-2", "bad", "info", "good", "warn"];
const EVENTS_SHOWN = 8;

export const maySeeNodes = () => can("operator") || (can("management") && session.account === "$G");

export const historyOff = () => notice("info", "", ["This server keeps no history. Set ", inlineCode("history { enabled: true }"), " and restart it."]);

/** @param {TimeRange} range @param {Scope} scope */
export const reportOf = ({ page, query, refresh }, scope) => page.get("history", { ...scope, ...query }, refresh);

/** Returns a point in the middle of each step that has a value. @param {Report} report @param {(number | null)[]} [values] */
const pointsOf = ({ start_ms: start, step_ms: step }, values = []) =>
	values.flatMap((value, index) => (value === null ? [] : [{ time: start + (index + 0.5) * step, value }]));

/**
 * Returns the times at which fewer partitions were measured than both before and afterwards. A node that is down also takes the
 * past of its partitions away, so then all times with fewer partitions than afterwards count.
 * @param {Report} report
 */
function partialTimes(report) {
	const points = pointsOf(report, report.series[0]?.figures.partitions);
	/** @param {typeof points} ordered */
	function belowEarlierPeak(ordered) {
		let peak = 0;
		return ordered.filter(({ value }) => {
			peak = Math.max(peak, Math.floor(value));
			return Math.round(value) < peak;
		});
	}
	const beforeRise = new Set(belowEarlierPeak(points.toReversed()));
	const candidates = report.missing.length > 0 ? points : belowEarlierPeak(points);
	return candidates.filter((point) => beforeRise.has(point)).map(({ time }) => time);
}

/**
 * Draws each panel. With the node "*", a panel has its first figure once for each node.
 * @param {TimeRange} range @param {Scope} scope @param {Panel[]} panels @param {import("./events.js").TimelineEvent[]} events
 */
export function storedCharts(range, scope, panels, events) {
	return loaded(reportOf(range, scope), (report) => {
		const span = { from: report.start_ms, to: report.start_ms + Math.max(1, report.count) * report.step_ms, step: report.step_ms };
		// An event may be newer than the last finished step.
		const marks = marksOf(events).filter(({ time }) => time >= span.from && (!range.end || time <= range.end));
		const shaded = scope.node ? [] : partialTimes(report);
		const onZoom = (/** @type {number} */ from, /** @type {number} */ to) => range.page.setQuery(TimeRange.between(from, to));
		const objects = report.series.toSorted((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
		/** @param {Panel} panel */
		function view({ title, lines, format }) {
			const series =
				scope.node === "*"
					? objects.map(({ name, figures }, index) => ({ name, tone: NODE_TONES[index % NODE_TONES.length], points: pointsOf(report, figures[lines[0][0]]) }))
					: lines.map(([figure, name, tone]) => ({ name, tone, points: pointsOf(report, objects[0]?.figures[figure]) }));
			return card({ title }, timeChart({ label: `${title} over time`, series, format, span, marks, shaded, onZoom }));
		}
		return [
			h("div.charts", { class: panels.length % 3 !== 0 && "pairs" }, panels.map(view)),
			shaded.length > 0 && h("p.muted.small", "In the shaded times some partitions were not measured, so the figures are too low."),
		];
	});
}

/** @param {string} node @param {string} until @param {boolean} hasStations the page has figures of stations */
function copyNotice(node, until, hasStations) {
	const text = `Its own figures and events until ${dateTime(until)} come from a copy on another node.`;
	return notice(hasStations ? "warn" : "info", `Node ${node} is down`, text, hasStations && "The figures of the partitions that it led are missing until it is back.");
}

/** Names what the charts and the events lack. @param {Report | undefined} report @param {ReturnType<typeof eventsOf>} timeline @param {boolean} hasStations */
export function shortcomings(report, { missing, copied, isCut, error }, hasStations) {
	const copies = new Map([...copied, ...(report?.copied ?? [])].map(({ node, until }) => [node, until]));
	const nodes = [...new Set([...(report?.missing ?? []), ...missing])].filter((node) => !copies.has(node)).sort();
	return [
		[...copies].map(([node, until]) => copyNotice(node, until, hasStations)),
		nodes.length > 0 && notice("warn", `The history of ${nodes.join(", ")} is missing`, "Each node keeps what it has measured. Figures may be too low, and events absent, until all nodes answer."),
		error && notice("warn", "The events could not be loaded", sentence(error.message)),
		Boolean(report?.omitted) && h("p.muted.small", `The limit on memory leaves ${plural(report?.omitted ?? 0, "quiet partition")} without a history.`),
		isCut && h("p.muted.small", "The charts mark only the newest events. Choose a shorter range to see the others."),
	];
}

/**
 * The part of a page that shows the history of its object.
 * @param {import("../../lib/page.js").Page} page @param {Scope} scope @param {Panel[]} panels none shows the events alone
 * @param {View} [measured] the page's own charts, for a server without history
 */
export function historySection(page, scope, panels, measured) {
	const range = new TimeRange(page);
	const resource = panels.length ? reportOf(range, scope) : undefined;
	if (resource?.data?.enabled === false) return [measured, historyOff()];
	if (resource?.error?.status === 403) return measured;
	const timeline = eventsOf(range, scope);
	const all = withQuery("#/history", { ...range.linkQuery, ...scope });
	const listed = Object.keys(scope).length ? mainEvents(timeline.events, EVENTS_SHOWN) : [];
	return h(
		"section.stack",
		{ "aria-label": "History" },
		h("div.section-header", h("div.row", h("h2", "History"), h("a.small", { href: all }, "Timeline")), range.picker()),
		shortcomings(resource?.data, timeline, !scope.node),
		resource && storedCharts(range, scope, panels, timeline.events),
		listed.length > 0 && card({ title: listed.length < timeline.events.length ? "Most important events" : "Events", flush: true }, eventList(listed)),
	);
}

// SPDX-License-Identifier: Apache-2.0
// The events of the timeline: which of them concern a chart, and their list.

import { h } from "../../lib/dom.js";
import { count, dateTime, duration, milliseconds, sentence } from "../../lib/format.js";
import { href, withQuery } from "../../lib/router.js";
import { session } from "../../lib/session.js";
import { badge } from "../../ui/layout.js";
import { capitalised, groupHref, stationHref } from "../common.js";
import { TimeRange } from "./range.js";

/** @typedef {Api.TimelineEvent} TimelineEvent */
/** @typedef {{ station?: string, group?: string, flow?: string, node?: string }} Scope empty for the account */

const NODE_KINDS = "node_started,node_stopped,node_down,node_up,disk_full,disk_ok";
const GROUP_KINDS = "group_stalled,group_recovered,flow_waiting,flow_resumed";
const PROBLEM_KINDS = "alert_fired,alert_resolved,problem,problem_ended,repair";
export const KIND_CHOICES = [
	["", "All events"],
	[NODE_KINDS, "Nodes and disks"],
	[GROUP_KINDS, "Groups and flows"],
	[PROBLEM_KINDS, "Alerts, problems and repairs"],
	["leader_changed", "Leaders"],
	["change", "Changes by users"],
];
const RECOVERIES = ["node_up", "group_recovered", "flow_resumed", "alert_resolved", "disk_ok", "problem_ended"];
const TONES_BY_IMPORTANCE = ["bad", "warn", "good", ""];
const MARKS_MAX = 300;
const AROUND_EVENT_MS = 15 * 60_000;

/** @param {TimelineEvent} event */
const toneOf = ({ severity, kind }) => (severity === "critical" ? "bad" : severity === "warning" ? "warn" : RECOVERIES.includes(kind) ? "good" : "");

/**
 * Returns the events of an object and those of the nodes, newest first. Trouble has a request of its own, so that many changes
 * cannot push it out of the answer.
 * @param {TimeRange} range @param {Scope} scope
 */
export function eventsOf({ page, query, refresh }, { station, group, flow, node }) {
	const kind = station || flow || node ? NODE_KINDS : [NODE_KINDS, GROUP_KINDS, PROBLEM_KINDS].join();
	const shared = { ...query, node, join_partitions: true, limit: MARKS_MAX };
	const resources = [page.get("history/events", { ...shared, station, group, flow }, refresh), page.get("history/events", { ...shared, kind }, refresh)];
	const all = resources.flatMap(({ data }) => data?.events ?? []);
	return {
		events: [...new Map(all.map((event) => [`${event.time} ${event.account} ${event.text}`, event])).values()].sort((a, b) => b.time_ms - a.time_ms),
		missing: resources.flatMap(({ data }) => data?.missing ?? []),
		copied: resources.flatMap(({ data }) => data?.copied ?? []),
		isCut: resources.some(({ data }) => data?.next),
		error: resources.find(({ error }) => error)?.error,
	};
}

/** @param {TimelineEvent[]} events */
const byImportance = (events) => TONES_BY_IMPORTANCE.flatMap((tone) => events.filter((event) => toneOf(event) === tone));

/** Returns the most important events in their order. @param {TimelineEvent[]} events @param {number} limit */
export function mainEvents(events, limit) {
	const chosen = byImportance(events).slice(0, limit);
	return events.filter((event) => chosen.includes(event));
}

/** @param {TimelineEvent[]} events @returns {import("../../ui/chart.js").Mark[]} */
export const marksOf = (events) => byImportance(events).map((event) => ({ time: event.time_ms, text: sentence(event.text), tone: toneOf(event) }));

/** Links to the page of the event's object, at the time of the event. @param {TimelineEvent} event */
function objectLink({ time_ms: time, station, group, flow, node }) {
	const around = TimeRange.between(time - AROUND_EVENT_MS, time + AROUND_EVENT_MS);
	const link = (/** @type {string} */ name, /** @type {string} */ to) => h("a.truncate", { href: withQuery(to, around) }, name);
	if (flow) return link(flow, href`/flows/${flow}`);
	if (station) return group ? link(group, groupHref(station, group)) : link(station, stationHref(station));
	return node && link(node, href`/nodes/${node}`);
}

/** @param {TimelineEvent} event */
function eventRow(event) {
	const { time, kind, severity, text, reason, since, count: repeats = 1 } = event;
	const period = RECOVERIES.includes(kind) ? ` The trouble lasted ${duration((event.time_ms - milliseconds(since)) * 1e6)}.` : ` Since ${dateTime(since)}.`;
	const isForeign = Boolean(event.account) && event.account !== session.account;
	return h(
		"li",
		{ key: `${time} ${text}`, class: toneOf(event) },
		h("time.muted", { datetime: time }, dateTime(time)),
		h("span", severity !== "info" && h("span.hidden-label", `${severity}: `), badge(capitalised(kind.replaceAll("_", " ")))),
		h(
			"div.break",
			h("p", sentence(text), repeats > 1 && h("span.muted", ` ×${count(repeats)}`)),
			h("p.muted.small", reason && sentence(reason), since && period),
		),
		isForeign ? h("span.muted.truncate", `Account ${event.account}`) : objectLink(event),
	);
}

/** @param {TimelineEvent[]} events */
export const eventList = (events) => h("ol.events", { "aria-label": "Events" }, events.map(eventRow));

// SPDX-License-Identifier: Apache-2.0
// The state of the account at a glance: rates, lag and dead letters over time, the doctor's findings, and the nodes.

import { h, whenDrawn } from "../lib/dom.js";
import { bytes, compact, count, plural, sentence } from "../lib/format.js";
import { degradation } from "../lib/health.js";
import { go, href } from "../lib/router.js";
import { currentValue, record, recordRate } from "../lib/series.js";
import { can, isWholeCopy, mayCreate, session } from "../lib/session.js";
import { timeChart } from "../ui/chart.js";
import { commandLine } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { icon } from "../ui/icons.js";
import { badge, card, meter, notice, pageHeader, status, tile, tiles } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { diskUsed, withCode } from "./common.js";
import { historySection } from "./history/charts.js";
import { PANELS, perSecond } from "./history/panels.js";
import { figure, stationLink } from "./station/describe.js";

/** @typedef {import("../lib/page.js").Page} Page */

const DOCTOR_EVERY_MS = 10_000;
const FINDINGS_SHOWN = 3;

/** The server counts only the groups that the user may see, which for a producer is none. */
const seesAllGroups = () => can("management");

/** @param {Page} page @param {Api.Overview} overview @param {import("../lib/page.js").Resource<unknown>} resource */
function figures(page, { totals, is_complete }, resource) {
	// The totals jump when a partition loses or gains its leader. Between two jumps they give the rate of the other partitions.
	const counters = { time: resource.time, basis: `${is_complete} ${totals.unavailable} ${totals.uncounted_partitions}` };
	const stored = recordRate("stored", totals.stored, counters);
	const delivered = recordRate("delivered", totals.delivered, counters);
	const lag = record("lag", totals.lag, resource);
	const deadLetters = record("dead letters", totals.dead_letters, resource);
	const cause = totals.unavailable ? `They leave out the partitions without a leader, in ${plural(totals.unavailable, "station")}.` : "A node did not answer, or a leader is changing.";
	/** Among incomplete figures, 0 may stand for any number. @param {number} number */
	const known = (number) => (is_complete || number ? number : undefined);
	/** @param {number} number */
	const knownOfGroups = (number) => (seesAllGroups() || number ? known(number) : undefined);
	const noFailure = seesAllGroups() ? "Nothing has failed" : "None that you may see";
	return [
		!is_complete && notice("warn", "These figures are incomplete", cause),
		tiles([
			tile({ label: "Stored", value: compact(currentValue(stored, resource)), unit: "/s", hint: `${count(known(totals.stored))} in all`, points: stored }),
			tile({ label: "Delivered", value: compact(currentValue(delivered, resource)), unit: "/s", hint: `${count(knownOfGroups(totals.unacknowledged))} unacknowledged`, points: delivered }),
			tile({ label: "Lag", value: count(knownOfGroups(totals.lag)), hint: seesAllGroups() ? "Of the slowest groups" : "Of the groups that you may see", href: "#/groups?sort=lag&order=desc" }),
			tile({
				label: "Dead letters",
				value: count(knownOfGroups(totals.dead_letters)),
				tone: totals.dead_letters > 0 && "bad",
				hint: totals.dead_letters ? (can("change") && !isWholeCopy() ? "Inspect and resend" : "Messages that failed") : is_complete ? noFailure : "Not known",
				href: "#/dead-letters",
			}),
			tile({ label: "Stations", value: count(known(totals.stations)), hint: known(totals.messages) === undefined ? "Their size is not known" : `${compact(totals.messages)} messages, ${bytes(totals.bytes)}`, href: "#/stations" }),
		]),
		historySection(page, {}, PANELS.account, h(
			"div.charts",
			card({ title: "Throughput" }, timeChart({
				label: "Messages stored and delivered a second",
				series: [{ name: "Stored", points: stored }, { name: "Delivered", points: delivered }],
				format: perSecond,
			})),
			card({ title: "Lag" }, timeChart({ label: "Lag over time", series: [{ name: "Unread messages", points: lag, tone: "series-2" }] })),
			card({ title: "Dead letters" }, timeChart({ label: "Dead letters over time", series: [{ name: "Kept", points: deadLetters, tone: "bad" }] })),
		)),
	];
}

/** @param {Api.Finding} finding */
function findingView({ id, check, severity, account, station, group, node, summary, remedy }) {
	const elsewhere = check.startsWith("region_") && can("management") ? "#/region" : "#/cluster";
	const link = station && !can("system") ? (group ? href`/stations/${station}/groups/${group}` : href`/stations/${station}`) : elsewhere;
	const parts = withCode(sentence(remedy));
	return h(
		"div.doctor-row",
		{ key: id, class: severity === "critical" ? "bad" : "warn" },
		icon("warning"),
		h("div", h("p.name", h("span.hidden-label", `${severity}: `), sentence(summary)), can("system") && account && badge(`Account ${account}`), h("p.muted", parts)),
		button("Open", { small: true, href: link, "aria-label": `Open ${group ?? station ?? node}` }),
	);
}

/** Returns the most severe findings, and only one of those that differ in the partition alone. @param {Api.Finding[]} findings */
function firstFindings(findings) {
	/** @type {Map<string | undefined, Api.Finding>} */
	const bySubject = new Map();
	for (const finding of findings) {
		const subject = finding.station ? JSON.stringify([finding.check, finding.account, finding.station, finding.group]) : finding.id;
		if (!bySubject.has(subject)) bySubject.set(subject, finding);
	}
	const rank = (/** @type {Api.Finding} */ finding) => Number(finding.severity === "critical");
	return [...bySubject.values()].sort((a, b) => rank(b) - rank(a)).slice(0, FINDINGS_SHOWN);
}

/** @param {Page} page */
const doctorOf = (page) => page.get("doctor", undefined, { every: DOCTOR_EVERY_MS });

/** @param {Page} page */
export function findingsCard(page) {
	const doctor = doctorOf(page);
	const showsAll = page.query.findings === "all";
	/** @param {Api.Doctor} report */
	function view({ findings, missing, is_operator }) {
		if (!findings.length && missing.length) return empty({ icon: "warning", title: "The check is incomplete", text: `No answer from ${missing.join(", ")}.` });
		const text = `The doctor has checked ${is_operator ? "stations, groups and nodes" : "your stations and their groups"}.`;
		if (!findings.length) return empty({ icon: "check", tone: "good", title: "No findings", text });
		const toggle = h("a", { href: page.link({ findings: showsAll ? null : "all" }) }, showsAll ? "Show fewer" : `Show all ${count(findings.length)}`);
		const first = firstFindings(findings);
		return [(showsAll ? findings : first).map(findingView), findings.length > first.length && h("div.pager", toggle)];
	}
	return card({ title: "Findings", count: doctor.data?.findings.length, flush: true, actions: commandLine("thebes doctor") }, loaded(doctor, view));
}

/** @param {string} label @param {number} used @param {number | undefined} total @param {string} node */
function usage(label, used, total, node) {
	if (!total) return null;
	const tone = used > 0.95 * total ? "bad" : used > 0.85 * total && "warn";
	return h("div.usage", h("p.spread", h("span", label), h("span.truncate", `${bytes(used)} of ${bytes(total)}`)), meter(used / total, `${label} of ${node}`, tone));
}

/** @param {Api.Overview} overview */
export function nodesCard({ nodes, is_cluster }) {
	const view = (/** @type {Api.Node} */ node) =>
		h(
			"div.node-row",
			{ key: node.name },
			h(
				"div.spread",
				h("span.row", icon("cluster"), h("a.name.truncate", { href: href`/nodes/${node.name}` }, node.name), is_cluster && node.name === session.node && badge("Serves this page")),
				node.online ? (node.disk_full || node.memory_full ? status(node.disk_full ? "Disk full" : "Memory full", "bad") : status(node.clients === undefined ? "Up" : plural(node.clients, "client"), "good")) : status("Down", "bad"),
			),
			Boolean(node.disk_total) && h("div.usages", usage("Disk", diskUsed(node), node.disk_total, node.name), usage("Memory budget", node.memory_used ?? 0, node.memory_budget, node.name)),
		);
	return card({ title: "Nodes", count: nodes.length, flush: true }, nodes.map(view));
}

const unknownRows = () => empty({ icon: "warning", title: "Not known", text: "A node or the leader of a station does not answer." });

/** @param {Api.Overview} overview */
function busiestCard({ busiest: rows, totals, is_complete }) {
	const none = totals.stations ? { title: "No messages yet" } : { title: "No stations", text: "There is no station that you may use." };
	return card(
		{ title: "Busiest stations", flush: true, actions: h("a.small", { href: "#/stations" }, "All stations") },
		table({
			label: "Busiest stations",
			rows,
			key: (row) => row.station,
			href: (row) => href`/stations/${row.station}`,
			columns: [
				{ title: "Station", grow: true, cell: stationLink },
				{ title: "Per second", numeric: true, cell: (row) => figure(Math.ceil(row.rate)) },
				{ title: "Messages", numeric: true, cell: (row) => figure(row.messages) },
				{ title: "Dead letters", numeric: true, wide: true, cell: (row) => figure(row.dead_letters, "bad") },
			],
			empty: is_complete ? empty({ icon: "station", ...none }) : unknownRows(),
		}),
	);
}

/** @param {Api.Overview} overview */
function laggingCard({ lagging_groups: rows, is_complete }) {
	const link = (/** @type {Api.GroupRow} */ row) => href`/stations/${row.station}/groups/${row.group}`;
	const most = Math.max(...rows.map((row) => row.lag));
	return card(
		{ title: "Groups that are behind", flush: true, actions: h("a.small", { href: "#/groups" }, "All groups") },
		table({
			label: "Groups that are behind",
			rows,
			key: link,
			href: link,
			columns: [
				{ title: "Group", grow: true, cell: (row) => [h("a.name", { href: link(row) }, row.group), h("span.muted", ` of ${row.station}`)] },
				{ title: "Lag", numeric: true, cell: (row) => h("span.row.bar", count(row.lag), meter(row.lag / most, `Lag of ${row.group}`, "series-2")) },
			],
			empty: is_complete ? empty({ icon: "check", tone: "good", title: seesAllGroups() ? "No group is behind" : "No group that you may see is behind" }) : unknownRows(),
		}),
	);
}

/** @param {Page} page */
export default function overviewPage(page) {
	if (can("system")) {
		whenDrawn(() => page.signal.aborted || go("#/system", { replace: true }));
		return () => null;
	}
	return () => {
		const resource = page.get("overview");
		const { data } = resource;
		if (data?.is_complete && !data.totals.stations && can("management") && mayCreate("stations")) {
			whenDrawn(() => page.signal.aborted || go("#/start", { replace: true }));
			return null;
		}
		const isCutOff = doctorOf(page).data?.findings.some(({ check }) => check === "region_cut_off" || check === "copy_stopped");
		/** @type {[string, import("../ui/layout.js").Tone] | false | undefined} */
		const trouble = data && (data.disk_full ? ["Disk full", "bad"] : data.totals.damaged ? ["Damaged", "bad"] : isCutOff ? ["Cut off", "bad"] : data.degraded && degradation(page.get("cluster").data ?? data));
		const where = session.cluster ? `Cluster ${session.cluster}` : "One node";
		return [
			pageHeader({
				title: "Overview",
				badges: data && (trouble ? badge(trouble[0], trouble[1]) : badge("In service", "good")),
				description: `${where} · ${session.client_urls[0] ?? ""}`,
				actions: can("management") && mayCreate("stations") && button("Get started", { icon: "bolt", href: "#/start" }),
			}),
			loaded(resource, (overview) => [
				figures(page, overview, resource),
				h(
					"div.columns",
					h("div.stack", findingsCard(page), nodesCard(overview)),
					h("div.stack", busiestCard(overview), laggingCard(overview)),
				),
			]),
		];
	};
}

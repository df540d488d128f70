// SPDX-License-Identifier: Apache-2.0
// The findings of the doctor.
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { plural, sentence } from "../../lib/format.js";
import { can } from "../../lib/session.js";
import { commandLine } from "../../ui/code.js";
import { button, querySelect, searchBox } from "../../ui/controls.js";
import { icon } from "../../ui/icons.js";
import { card, notice, timeAgo } from "../../ui/layout.js";
import { empty, loaded } from "../../ui/states.js";
import { capitalised, groupHref, stationHref, withCode } from "../common.js";

const PARTITIONS_SHOWN = 3;

/**
 * Joins the findings that differ only in their partition.
 * @param {Api.Finding[]} all critical ones first
 * @returns {Api.Finding[][]}
 */
function problems(all) {
	/** @type {Map<string | undefined, Api.Finding[]>} */
	const joined = new Map();
	for (const finding of all) {
		const key = finding.station ? JSON.stringify([finding.check, finding.account, finding.station, finding.group]) : finding.id;
		joined.set(key, [...(joined.get(key) ?? []), finding]);
	}
	return [...joined.values()];
}

/** @param {Api.Finding[]} partitions */
function problemView(partitions) {
	const { id, check, severity, remedy, since, account, station, group } = partitions[0];
	return h(
		"section.finding",
		{ key: id, class: severity === "critical" ? "bad" : "warn" },
		h("span.finding-icon", icon("warning")),
		h(
			"div.finding-text",
			h(
				"h2",
				capitalised(check.replaceAll("_", " ")),
				h("span.muted.small", ` · ${severity}`, can("system") && account && ` · account ${account}`, since && [" · began ", timeAgo(since)]),
			),
			partitions.slice(0, PARTITIONS_SHOWN).map(({ summary }) => h("p.muted", sentence(summary))),
			partitions.length > PARTITIONS_SHOWN && h("p.muted", `And ${plural(partitions.length - PARTITIONS_SHOWN, "more partition")}.`),
			h("p", h("strong", "What to do: "), withCode(remedy)),
		),
		station &&
			!can("system") &&
			button(`Open ${group ?? station}`, { small: true, href: group ? groupHref(station, group) : stationHref(station) }),
	);
}

/** @param {Api.Doctor} report */
const findings = (report) => [
	report.missing.length > 0 && notice("warn", "The check is incomplete", `No answer from ${report.missing.join(", ")}.`),
	report.cut.length > 0 && notice("info", "There are more findings than these", `Of the checks ${report.cut.join(", ")}.`),
	report.findings.length
		? problems(report.findings).map(problemView)
		: report.missing.length
			? empty({ icon: "warning", title: "No findings on the nodes that have answered" })
			: empty({ icon: "check", tone: "good", title: `The doctor finds no problem${report.is_operator ? "" : " in your stations"}` }),
	!report.is_operator &&
		h("p.all-clear", "These checks cover the stations that you may read. Those of the nodes need a user of the system account."),
];

/** @param {import("../../lib/page.js").Page} page */
function doctorReport(page) {
	return page.get("doctor", { station: page.query.station, stuck_after: page.query.stuck_after }, { every: 5000 });
}

/** @param {import("../../lib/page.js").Page} page */
export const doctorView = (page) => [
	card(
		{ flush: true },
		h(
			"div.toolbar",
			searchBox(page, "Name of a station", "station"),
			querySelect(page, "stuck_after", "A group is stuck after", [
				["", "Stuck after 1 minute"],
				["10s", "Stuck after 10 seconds"],
				["10m", "Stuck after 10 minutes"],
				["1h", "Stuck after 1 hour"],
			]),
		),
		loaded(doctorReport(page), findings),
	),
	commandLine(command("doctor", [page.query.station], { "stuck-after": page.query.stuck_after })),
];

/** @param {import("../../lib/page.js").Page} page */
export function problemCount(page) {
	const report = doctorReport(page).data;
	return report && problems(report.findings).length;
}

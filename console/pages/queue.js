// SPDX-License-Identifier: Apache-2.0
// One queue: its jobs in each state, what holds them up, how they run, and its history.
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, count, duration } from "../lib/format.js";
import { commandLine } from "../ui/code.js";
import { card, facts } from "../ui/layout.js";
import { loaded } from "../ui/states.js";
import { tabHref } from "./common.js";
import { groupPath } from "./group/dialogs.js";
import { findingList } from "./group/findings.js";
import { jobTiles } from "./group/job-states.js";
import { historySection } from "./history/charts.js";
import { PANELS } from "./history/panels.js";
import { limitsCard, queueResource } from "./queue/parts.js";
import { stationHeader, stationOf } from "./station/header.js";

/** The header and the card "Now" report these, in a queue's words. */
const SHOWN_ELSEWHERE = ["paused", "no_members", "no_leader"];

/** @param {Api.Queue} queue */
function nowCard({ queue, group, workers, oldest_age, recurring, bytes: size }) {
	/** @param {string} tab @param {string} text */
	const link = (tab, text) => h("a", { href: tabHref(queue, tab) }, text);
	return card(
		{ title: "Now" },
		h(
			"div.stack",
			facts([
				group === undefined && ["State", "Unknown: you lack the permission to see a pause"],
				workers !== undefined && ["Workers", link("workers", workers ? `${count(workers)} connected` : "None connected")],
				oldest_age && ["Oldest unfinished job", `Added ${duration(Math.ceil(oldest_age / 1e9) * 1e9)} ago`],
				["Recurring jobs", link("schedules", recurring ? count(recurring) : "None")],
				["Size", bytes(size)],
			]),
			commandLine(command("queue info", [queue])),
		),
	);
}

/** @param {import("../lib/page.js").Page} page */
export default function queuePage(page) {
	/** @param {Api.Station} station @param {Api.Queue} queue */
	function overview(station, queue) {
		const group = queue.group ? page.get(groupPath(queue.queue, queue.group)).data : undefined;
		const findings = group?.findings?.filter(({ check }) => !SHOWN_ELSEWHERE.includes(check));
		return [
			findingList(page, findings ?? [], group),
			jobTiles(queue.queue, queue.jobs, undefined, station.rights.read),
			h("div.columns", limitsCard(station, queue), nowCard(queue)),
			queue.group && historySection(page, { station: queue.queue, group: queue.group }, PANELS.group),
		];
	}

	/** The header reports a station that is no queue. @param {Api.Station} station */
	function content(station) {
		const resource = queueResource(page, station);
		return resource && loaded(resource, (queue) => overview(station, queue));
	}

	return () => [stationHeader(page, "overview"), loaded(stationOf(page), content)];
}

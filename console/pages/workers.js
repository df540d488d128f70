// SPDX-License-Identifier: Apache-2.0
// The workers of a queue, and the jobs that they are running.
import { path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { can } from "../lib/session.js";
import { card, timeAgo } from "../ui/layout.js";
import { empty, loaded, noRight } from "../ui/states.js";
import { table } from "../ui/table.js";
import { clientName, createCursorPager, none, twoLines } from "./common.js";
import { groupPath } from "./group/dialogs.js";
import { memberCard } from "./group/members.js";
import { jobKey, jobLink, progressOf, RESULT_AS_TEXT } from "./jobs/describe.js";
import { queueOf, workCommand } from "./queue/parts.js";
import { stationHeader, stationOf } from "./station/header.js";

const PAGE_JOBS = 50;

/** @param {import("../lib/page.js").Page} page */
export default function workersPage(page) {
	const pager = createCursorPager(page);

	/** @param {Api.Station} station @param {string} group */
	function runningJobs(station, group) {
		const query = { state: "running", group, cursor: page.query.after, limit: PAGE_JOBS };
		const list = page.get(path("stations/{station}/jobs", station.station), query, RESULT_AS_TEXT);
		/** @param {Api.Job} job */
		const workerCell = ({ member }) => (member ? twoLines(clientName(member), member.client && member.address) : none());
		/** @param {Api.JobList} answer */
		const rows = ({ jobs, next }) => [
			table({
				label: "Running jobs",
				rows: jobs,
				key: jobKey,
				columns: [
					{ title: "Job", cell: (job) => jobLink(job, station) },
					{ title: "Worker", cell: workerCell, grow: true },
					{ title: "Progress", cell: (job) => h("span.truncate", progressOf(job) ?? none()), wide: true },
					{ title: "Attempt", cell: (job) => count(job.deliveries), numeric: true, wide: true },
					{ title: "Started", cell: (job) => timeAgo(job.last_delivery) },
				],
				empty: h("p.all-clear", "No job is running."),
			}),
			pager(next),
		];
		return card({ title: "Running jobs", count: list.data?.counts?.running, flush: true }, loaded(list, rows));
	}

	/** @param {Api.Station} station */
	function content(station) {
		const queue = queueOf(page, station);
		if (!queue) return null;
		const { group } = queue;
		if (group === undefined) return !queue.partial && card({}, noRight("see the workers of this queue"));
		if (group === null) {
			const text = "The first worker creates it.";
			return card({}, empty({ icon: "group", title: "This queue has no group", text, command: workCommand(queue.queue) }));
		}
		return [
			loaded(page.get(groupPath(queue.queue, group)), (report) => memberCard(report, "Workers", workCommand(queue.queue))),
			station.rights.read && can("payloads") && runningJobs(station, group),
		];
	}

	return () => [stationHeader(page, "workers"), loaded(stationOf(page), content)];
}

// SPDX-License-Identifier: Apache-2.0
// The recurring jobs, delayed messages and schedules of a station.
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, plural } from "../lib/format.js";
import { can } from "../lib/session.js";
import { button } from "../ui/controls.js";
import { confirm, formDialog } from "../ui/dialog.js";
import { badge, card, timeAgo } from "../ui/layout.js";
import { payloadPreview } from "../ui/payload.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { createCursorPager, none } from "./common.js";
import { jobButtons } from "./jobs/actions.js";
import { jobKey, jobLink } from "./jobs/describe.js";
import { hasJobIds, mayCancel, mayWrite } from "./station/describe.js";
import { stationHeader, stationOf } from "./station/header.js";
import { HEADERS_FIELD, headerLines } from "./station/produce.js";

/** Returns the values of each header. @param {string} text */
function headersOf(text) {
	/** @type {Map<string, string[]>} */
	const headers = new Map();
	for (const line of headerLines(text)) {
		const name = line.slice(0, line.indexOf(":"));
		headers.set(name, [...(headers.get(name) ?? []), line.slice(name.length + 1)]);
	}
	return Object.fromEntries([...headers].map(([name, values]) => [name, values.length > 1 ? values : values[0]]));
}

/** @param {string} station @param {boolean} maySkip */
function addRecurring(station, maySkip) {
	return formDialog({
		title: `Add a recurring job to ${station}`,
		fields: [
			{ name: "name", label: "Name", required: true, placeholder: "report" },
			{ name: "cron", label: "Times", required: true, mono: true, half: true, placeholder: "30 8 * * mon-fri", hint: "As in a crontab, or @daily." },
			{ name: "zone", label: "Time zone", half: true, placeholder: "UTC", hint: "Such as Europe/Berlin." },
			{ name: "payload", label: "Payload", type: "textarea", mono: true, placeholder: '{"id": 1}' },
			maySkip && { name: "skips", label: "Skip a run while the previous one is unfinished", type: "checkbox" },
			{ name: "key", label: "Key", advanced: true, hint: "Chooses the partition." },
			{ ...HEADERS_FIELD, advanced: true },
		],
		submit: "Add job",
		command: ({ name, cron, zone, payload, skips, key, headers }) =>
			command("schedule add", payload ? [station, name, payload] : [station, name], { cron, "time-zone": zone, overlap: skips && "skip", key, header: headerLines(headers) }),
		run: ({ name, cron, zone, payload, skips, key, headers }) =>
			send("POST", path("stations/{station}/schedules", station), { body: { name, cron, time_zone: zone, payload, overlap: skips ? "skip" : undefined, key, headers: headersOf(headers), create_only: true } }),
		done: ({ name }) => `Added the recurring job ${name}`,
	});
}

/** @param {string} station @param {Api.Schedule} entry */
function cancel(station, entry) {
	const isDelayed = entry.kind === "delayed";
	const noun = { delayed: "delayed message", schedule: "schedule", recurring: "recurring job" }[entry.kind];
	return confirm({
		title: `Cancel the ${noun} ${entry.ref}?`,
		text: isDelayed ? "It is removed, and no group receives it." : "It stores no further messages.",
		submit: isDelayed ? "Remove the message" : `Remove the ${noun}`,
		danger: true,
		command: command("schedule rm", [station, entry.ref]),
		run: () => send("DELETE", path("stations/{station}/schedules/{ref}", station, entry.ref)),
		done: "Cancelled",
	});
}

/** @param {Api.Schedule} entry */
const repetition = ({ schedule, time_zone, target, overlap }) =>
	schedule ? h("span.truncate", `${schedule}${time_zone ? ` in ${time_zone}` : ""}${target ? ` to ${target}` : ""}${overlap ? ", no overlap" : ""}`) : "Once";

/** @param {Api.Schedule} entry */
const lastRun = ({ last, skipped }) => [last ? timeAgo(last) : none(), Boolean(skipped) && h("div.small.muted", `${plural(skipped ?? 0, "run")} skipped since`)];

/** @param {import("../lib/page.js").Page} page */
export default function schedulesPage(page) {
	const { station } = page.params;
	const pager = createCursorPager(page);
	const recurringPager = createCursorPager(page, "recurring_after");
	const jobPager = createCursorPager(page, "jobs_after");

	const address = path("stations/{station}/schedules", station);
	/** @param {(station: Api.Station) => boolean} isAllowed */
	const may = (isAllowed) => {
		const report = stationOf(page).data;
		return Boolean(report && isAllowed(report));
	};
	/** @typedef {import("../ui/table.js").Column<Api.Schedule>} Column */
	/** @type {Column} */
	const due = { title: "Due", cell: (entry) => (entry.due ? timeAgo(entry.due) : none()) };
	/** @type {Column} */
	const action = { title: "Action", cell: (entry) => may(mayCancel) && button("Cancel…", { small: true, onclick: () => cancel(station, entry) }) };

	/** @param {Api.ScheduleList} data */
	function recurring(data) {
		const actions = may(mayWrite) && button("Add recurring job…", { small: true, onclick: () => addRecurring(station, may(hasJobIds)) });
		const example = command("schedule add", [station, "report"], { cron: "30 8 * * mon" });
		const text = "A recurring job stores a message at the times of a cron pattern.";
		if (!data.total) return card({ title: "Recurring jobs", actions }, empty({ icon: "send", title: "No recurring jobs", text, command: example }));
		const hasPayloads = data.schedules.some((entry) => entry.payload !== undefined);
		const hasProblems = data.schedules.some((entry) => entry.problem);
		/** @type {(Column | false)[]} */
		const columns = [
			{ title: "Name", cell: (entry) => entry.ref },
			{ title: "Schedule", cell: repetition },
			hasPayloads && { title: "Payload", cell: payloadPreview, grow: true, wide: true },
			due,
			{ title: "Last", cell: lastRun, wide: true },
			hasProblems && { title: "Problem", cell: (entry) => (entry.problem ? h("span", badge("Refused", "warn"), " ", entry.problem) : none()), grow: true },
			action,
		];
		const rows = data.schedules.toSorted((a, b) => a.ref.localeCompare(b.ref));
		return card({ title: "Recurring jobs", actions, flush: true }, table({ label: "Recurring jobs", rows, key: (entry) => entry.ref, columns }), recurringPager(data.next));
	}

	/** They are cancelled as jobs, so that the queue keeps a record. @param {Api.Station} report @param {Api.JobList} data */
	function delayedJobs(report, { jobs, next }) {
		const title = "Delayed jobs";
		const example = command("job add", [station, "hello"], { delay: "10m" });
		const text = "A delayed job waits here until it is due. Workers do not see it before.";
		if (!jobs.length && !next && !page.query.jobs_after) return card({ title }, empty({ icon: "send", title: "Nothing is delayed", text, command: example }));
		/** @type {import("../ui/table.js").Column<Api.Job>[]} */
		const columns = [
			{ title: "Job", cell: (job) => jobLink(job, report) },
			{ title: "Payload", cell: (job) => (job.payload === undefined ? none() : payloadPreview(job)), grow: true, wide: true },
			{ title: "Due", cell: (job) => timeAgo(job.due) },
			{ title: "Action", cell: (job) => h("div.row", jobButtons(report, job)) },
		];
		return card({ title, flush: true }, table({ label: title, rows: jobs, key: jobKey, columns }), jobPager(next));
	}

	/** @param {Api.ScheduleList} data @param {boolean} hasJobList which has the delayed messages */
	function others(data, hasJobList) {
		const title = hasJobList ? "Schedules" : "Delayed messages and schedules";
		const example = command("produce", [station, "hello"], { delay: "10m" });
		const text = "A delayed message waits here until it is due. Groups do not see it before.";
		const rows = data.schedules.filter((entry) => entry.kind === "schedule" || (entry.kind === "delayed" && !hasJobList));
		if (hasJobList && !rows.length && !data.next && !page.query.after) return null;
		if (!rows.length && !data.next && !page.query.after) return card({ title }, empty({ icon: "send", title: "Nothing is delayed", text, command: example }));
		/** @type {Column[]} */
		const columns = [
			{ title: "Id", cell: (entry) => entry.ref },
			due,
			{ title: "Schedule", cell: repetition, grow: true },
			{ title: "Subject", cell: (entry) => h("span.truncate", entry.subject), wide: true },
			{ title: "Size", cell: (entry) => bytes(entry.bytes), numeric: true, wide: true },
			action,
		];
		return card({ title, flush: true }, table({ label: "Scheduled", rows, key: (entry) => entry.ref, columns }), pager(data.next));
	}

	/** @param {Api.Station} report */
	function content(report) {
		const { read, write, manage } = report.rights;
		const hasJobList = hasJobIds(report) && (read || write || manage) && can("payloads");
		const hasSchedules = report.partitions.some(({ config }) => config?.allow_msg_schedules);
		const { after, jobs_after, recurring_after } = page.query;
		const jobQuery = { state: "delayed", cursor: jobs_after, limit: 50 };
		return [
			report.is_station && loaded(page.get(address, { recurring: true, cursor: recurring_after, limit: 500 }), recurring),
			hasJobList && loaded(page.get(path("stations/{station}/jobs", station), jobQuery), (data) => delayedJobs(report, data)),
			(!hasJobList || hasSchedules) && loaded(page.get(address, { cursor: after, limit: 50 }), (data) => others(data, hasJobList)),
		];
	}

	return () => [stationHeader(page, "schedules"), loaded(stationOf(page), content)];
}

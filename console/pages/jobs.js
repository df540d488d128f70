// SPDX-License-Identifier: Apache-2.0
// The jobs of a station by their state: who runs them, and when and why they are retried.
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { commandLine } from "../ui/code.js";
import { button, querySelect } from "../ui/controls.js";
import { formDialog } from "../ui/dialog.js";
import { card, status, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { clientName, createCursorPager, deadLettersHref, groupHref, journeyHref, none, qualified } from "./common.js";
import { JOB_STATES, jobState, jobTiles } from "./group/job-states.js";
import { mayWrite } from "./station/describe.js";
import { stationHeader, stationOf } from "./station/header.js";

/** @param {Api.Job} job */
function jobTime({ due, dead_letter, last_delivery, last_progress, stored, state }) {
	if (due) return h("span", "Due ", timeAgo(due));
	if (dead_letter) return h("span", "Failed ", timeAgo(dead_letter.time));
	if (state === "running")
		return h("span", "Started ", timeAgo(last_delivery), last_progress && h("span.muted", ", progress ", timeAgo(last_progress)));
	return stored ? h("span", "Stored ", timeAgo(stored)) : none();
}

/** @param {string} station @param {Api.Job} job */
function jobDetails(station, { state, member, last_error, last_error_line, dead_letter, partition, priority, id, key }) {
	const names = [priority && `priority ${priority}`, id && `id ${id}`, key && `key ${key}`].filter(Boolean).join(", ");
	const parts = [
		names && h("div.small.wraps", names),
		state === "running" && member && h("div.row", clientName(member), h("span.muted.mono", member.address)),
		dead_letter && h("a", { href: deadLettersHref(station, { id: qualified(partition, dead_letter.id) }) }, `Dead letter ${dead_letter.id}`),
		last_error && h("div.small.wraps", { title: last_error }, last_error_line ?? last_error),
	];
	return parts.some(Boolean) ? parts : none();
}

/** @param {Api.JobCancelled} answer */
function cancelOutcome({ outcome, jobs }) {
	if (outcome === "unknown") return "Not cancelled: the job has finished, was removed, or its delay has ended";
	if (outcome === "cancelled") return jobs[0].earlier_leader ? "Cancelled; no delivery is recorded" : "Cancelled before any delivery";
	return jobs[0].removed ? "Already delivered; it will not be delivered again" : "Not cancelled: the job has finished";
}

/** @param {string} station @param {string} job */
function cancel(station, job) {
	return formDialog({
		title: `Remove job ${job}?`,
		description: "It is removed for all groups. A worker that has it already goes on.",
		fields: [],
		submit: "Remove the job",
		danger: true,
		command: command("cancel", [station, job]),
		run: () => send("POST", path("stations/{station}/jobs/cancel", station), { body: { job } }),
		done: (_, answer) => cancelOutcome(answer),
	});
}

const RETRY_EFFECTS = {
	retrying: "Its retry delay ends now.",
	delayed: "Its delay ends now, for all groups.",
	dead: "It is resent to its group, and gets all attempts again.",
};

/** @param {string} station @param {string} name @param {Api.Job} job */
function retry(station, name, { state, group }) {
	return formDialog({
		title: `Run job ${name} now?`,
		description: RETRY_EFFECTS[/** @type {keyof typeof RETRY_EFFECTS} */ (state)],
		fields: [],
		submit: "Run the job",
		command: command("job retry", [station, name], { group }),
		run: () => send("POST", path("stations/{station}/jobs/retry", station), { body: { jobs: [name], group } }),
		done: (_, answer) => (answer.retried ? "The job is due now" : "The job was not retried"),
	});
}

/** @param {string} station @param {string} state @param {string} [group] */
function retryAll(station, state, group) {
	const only = state === "delayed" ? undefined : group || undefined;
	return formDialog({
		title: `Run all ${state} jobs now?`,
		description: "This includes those on other pages. The group's pause and rate still apply.",
		fields: [],
		submit: "Run the jobs",
		danger: state === "delayed",
		command: command("job retry", [station], { all: true, state, group: only }),
		run: () => send("POST", path("stations/{station}/jobs/retry", station), { body: { all: true, state, group: only } }),
		done: (_, answer) => `Retried: ${count(answer.retried)}${answer.skipped ? `, skipped: ${count(answer.skipped)}` : ""}`,
	});
}

/** @param {string} station @param {string} name @param {Api.Job} job */
function jobActions(station, name, job) {
	return h(
		"div.row",
		job.state in RETRY_EFFECTS && button("Run now…", { small: true, onclick: () => retry(station, name, job) }),
		job.state !== "dead" && button("Cancel…", { small: true, onclick: () => cancel(station, name) }),
	);
}

/** @param {import("../lib/page.js").Page} page */
export default function jobsPage(page) {
	const { station } = page.params;
	const pager = createCursorPager(page);

	/** @param {Api.JobList} data */
	function content({ jobs, counts, next }) {
		const { state, group } = page.query;
		const report = stationOf(page).data;
		const hasPartitions = (report?.partitions.length ?? 1) > 1;
		const nameOf = (/** @type {Api.Job} */ job) => qualified(hasPartitions ? job.partition : 0, job.seq);
		const states = [["", "All states"], ...Object.entries(JOB_STATES).map(([name, [label]]) => [name, label])];
		const groups = [["", "All groups"], ...(report?.groups ?? []).map((each) => [each.group, each.group])];
		/** @type {import("../ui/table.js").Column<Api.Job>[]} */
		const columns = [
			{ title: "Job", cell: (job) => h("a.name", { href: journeyHref({ ...job, station }) }, nameOf(job)) },
			{ title: "State", cell: (job) => status(...jobState(job.state)) },
			{ title: "Group", cell: (job) => (job.group ? h("a", { href: groupHref(station, job.group) }, job.group) : none()), wide: true },
			{ title: "Attempts", cell: (job) => (job.deliveries ? count(job.deliveries) : none()), numeric: true, wide: true },
			{ title: "Time", cell: jobTime },
			{ title: "Details", cell: (job) => jobDetails(station, job), grow: true },
		];
		const mayAct = report && mayWrite(report);
		const mayRetryAll = mayAct && jobs.length > 0 && state in RETRY_EFFECTS;
		if (mayAct) columns.push({ title: "Action", cell: (job) => jobActions(station, nameOf(job), job) });
		return [
			jobTiles(station, counts, group),
			card(
				{ flush: true },
				h(
					"div.toolbar",
					querySelect(page, "state", "State", states, { after: null }),
					querySelect(page, "group", "Group", groups, { after: null }),
					mayRetryAll && button("Run all now…", { onclick: () => retryAll(station, state, group) }),
					h("div.push", commandLine(command("job ls", [station], { state, group }))),
				),
				table({
					label: "Jobs",
					rows: jobs,
					key: (job) => `${job.state} ${job.group} ${job.ref}`,
					columns,
					empty: empty({ icon: "check", title: state ? `No ${state} jobs` : "No jobs" }),
				}),
				pager(next),
			),
		];
	}

	return () => {
		const { state, group, after } = page.query;
		return [stationHeader(page, "jobs"), loaded(page.get(path("stations/{station}/jobs", station), { state, group, cursor: after, limit: 50 }), content)];
	};
}

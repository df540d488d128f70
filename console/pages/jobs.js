// SPDX-License-Identifier: Apache-2.0
// The jobs of a station: by their state, or by their id. The URL has state, group, name and after for the list, id for
// the search, and job and of (its group) for the details.
import { path } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, count } from "../lib/format.js";
import { commandLine } from "../ui/code.js";
import { button, querySelect, searchBox } from "../ui/controls.js";
import { card, notice, status, tiles, timeAgo } from "../ui/layout.js";
import { payloadPreview } from "../ui/payload.js";
import { empty, loaded, noRight } from "../ui/states.js";
import { table } from "../ui/table.js";
import { clientName, createCursorPager, groupHref, isQueuePage, none } from "./common.js";
import { isFinished, JOB_STATES, jobState, jobTile, statesOf } from "./group/job-states.js";
import { hasJobActions, jobButtons, mayRetry, mayRetryIn, retryAll, selectionButtons } from "./jobs/actions.js";
import { addJob } from "./jobs/add.js";
import { jobKey, jobName, jobPlace, progressOf, RESULT_AS_TEXT, resultOf } from "./jobs/describe.js";
import { jobDetail, jobPane, lookUpJob, noJob } from "./jobs/detail.js";
import { hasJobIds, mayWrite } from "./station/describe.js";
import { stationHeader, stationOf } from "./station/header.js";

/** @typedef {import("../lib/dom.js").View} View */

const PAGE_JOBS = 50;
const NEW_LIST = { after: null, id: null, job: null, of: null };
const PLACE = /^@((?:\d{1,5}:)?[1-9]\d{0,18})$/;
const NO_PLACE = { title: "This names no job", text: "Write a sequence as @42, or with several partitions as @2:42." };
const NO_IDS = { title: "A read-only copy has no job ids", text: "Search in the console of the writable region." };

/** @param {Api.Job} job */
function jobTime({ due, dead_letter, finished, last_delivery, stored, state }) {
	if (finished) return h("span", "Finished ", timeAgo(finished));
	if (due) return h("span", "Due ", timeAgo(due));
	if (dead_letter) return h("span", "Failed ", timeAgo(dead_letter.time));
	if (state === "running") return h("span", "Started ", timeAgo(last_delivery));
	return stored ? h("span", "Stored ", timeAgo(stored)) : none();
}

/** The payload or the result, and below it what matters most in the job's state. @param {Api.Job} job */
function jobContent(job) {
	const { state, member, last_progress, last_error, last_error_line, priority, key } = job;
	const content = job.payload === undefined ? resultOf(job) : job;
	const heartbeat = last_progress && [", heartbeat ", timeAgo(last_progress)];
	const notes = [
		progressOf(job),
		priority && `priority ${priority}`,
		key && `key ${key}`,
		state === "running" && member && ["on ", clientName(member), member.client && member.address && ` (${member.address})`, heartbeat],
		!content && job.result_size && `a result of ${bytes(job.result_size)}`,
		job.result_dropped && "the result was dropped",
		last_error && h("span.toned.bad", { title: last_error }, last_error_line ?? last_error),
	].filter(Boolean);
	if (!content && !notes.length) return none();
	return [
		content && payloadPreview(content),
		notes.length > 0 && h("div.small.muted.truncate", notes.map((note, index) => [index > 0 && " · ", note])),
	];
}

/** @param {import("../lib/page.js").Page} page */
export default function jobsPage(page) {
	const pager = createCursorPager(page);
	/** @type {Set<string>} */
	const selection = new Set();
	let selectionView = "";

	/** @param {Api.Job} job */
	const link = (job) => page.link({ job: job.ref, of: job.group });

	/** @param {Api.Job} job */
	const isShown = (job) => job.ref === page.query.job && job.group === page.query.of;

	/**
	 * Takes the text as a sequence if it begins with `@`, and as an id otherwise, as the commands do.
	 * @param {Api.Station} station @param {string} text
	 */
	function search(station, text) {
		if (!text.startsWith("@")) return lookUpJob(page, { job_id: text });
		const place = PLACE.exec(text)?.[1];
		const isPlace = place !== undefined && (place.includes(":") || station.partitions.length === 1);
		return isPlace ? lookUpJob(page, { job: place }) : undefined;
	}

	/** @param {Api.Station} station @param {Api.Job[]} jobs @param {boolean} isNarrow @param {View} nothing */
	function jobTable(station, jobs, isNarrow, nothing) {
		/** @param {Api.Job} job */
		const nameCell = (job) => [
			h("a.name.job-name", { href: link(job) }, jobName(job, station)),
			job.job_id && h("div.small.muted", `@${jobPlace(job, station)}`),
		];
		/** @param {Api.Job} job */
		const groupCell = ({ group }) => (group ? h("a", { href: groupHref(station.station, group) }, group) : none());
		/** @param {Api.Job} job */
		const buttonsCell = (job) => h("div.row", jobButtons(station, job));
		const hasGroups = station.rights.read && jobs.some((job) => job.group) && station.groups.length > 1;
		/** @param {Api.Job} job */
		const kindCell = ({ job_name: name }) =>
			name ? h("a.job-name", { href: page.link({ ...NEW_LIST, name }), title: "List the jobs with this name" }, name) : none();
		const hasNames = !isNarrow && jobs.some((job) => job.job_name);
		const isOneState = Boolean(page.query.state) && !page.query.id;
		const title = jobs.every((job) => isFinished(job.state)) ? "Result" : "Payload";
		return table({
			label: "Jobs",
			rows: jobs,
			key: jobKey,
			href: link,
			current: isShown,
			selection: hasJobActions(station) ? selection : undefined,
			columns: [
				{ title: "Job", cell: nameCell },
				hasNames && { title: "Name", cell: kindCell, wide: true },
				{ title: "State", cell: (job) => status(...jobState(job.state)), wide: isOneState },
				{ title, cell: jobContent, grow: true },
				hasGroups && { title: "Group", cell: groupCell, wide: true },
				!isNarrow && { title: "Attempts", cell: (job) => count(job.deliveries), numeric: true, wide: true },
				!isNarrow && { title: "Time", cell: jobTime, wide: true },
				!isNarrow && hasJobActions(station) && { title: "", cell: buttonsCell, wide: true },
			],
			empty: nothing,
		});
	}

	/** @param {Api.Station} station @param {Api.JobCounts} counts */
	function filters(station, counts) {
		const states = statesOf(counts).map((name) => [name, JOB_STATES[name][0]]);
		const all = "completed" in counts ? "All unfinished" : "All states";
		const groups = station.groups.map((each) => [each.group, each.group]);
		return [
			searchBox(page, "Filter by name", "name", NEW_LIST),
			querySelect(page, "state", "State", [["", all], ...states], NEW_LIST),
			(!isQueuePage() || groups.length > 1) && querySelect(page, "group", "Group", [["", "All groups"], ...groups], NEW_LIST),
		];
	}

	/** @param {Api.Station} station @param {Api.Job[]} jobs @param {string | undefined} state of a list */
	function actions(station, jobs, state) {
		const selected = jobs.filter((job) => selection.has(jobKey(job)));
		if (selected.length) return selectionButtons(station, selected, selection);
		const onRetryAll = () => retryAll(station.station, state ?? "", page.query.group);
		const hasRetries = state && mayRetry(state) && jobs.length > 0 && !page.query.name; // it would ignore the name
		const mayAdd = hasJobIds(station) && mayWrite(station) && !isQueuePage(); // a queue's header has the button
		return [
			hasRetries && mayRetryIn(station) && button("Retry all…", { onclick: onRetryAll }),
			mayAdd && button("Add job", { icon: "plus", onclick: () => addJob(station) }),
		];
	}

	/** @param {Api.Station} station @param {Api.JobCounts} counts @param {string | undefined} current */
	function counters(station, counts, current) {
		if (!station.rights.read) {
			const text = "You can find any job by its id. The list has only the delayed jobs, without ids or payloads.";
			return notice("info", `You may ${station.rights.write ? "write to" : "manage"} this ${isQueuePage() ? "queue" : "station"}, but not read it`, text);
		}
		/** @param {string} name */
		const filter = (name) => page.link({ ...NEW_LIST, state: name === current ? null : name });
		const all = statesOf(counts).map((name) => jobTile(counts, name, filter(name), name === current));
		return h("div.job-counters", tiles(all));
	}

	/**
	 * A search returns whole jobs, and its only match opens by itself.
	 * @param {Api.Station} station @param {Api.Job[]} jobs @param {string} id
	 */
	function paneOf(station, jobs, id) {
		const close = () => page.setQuery({ job: null, of: null });
		const row = jobs.find(isShown);
		if (id && jobs.length === 1) return jobPane(station, id, jobs[0]);
		if (id && row) return jobPane(station, row.ref, row, null, close);
		return page.query.job && jobDetail(page, station, row, close);
	}

	/** @param {Api.Station} station */
	function content(station) {
		const { read, write, manage } = station.rights;
		if (!read && !write && !manage) return card({}, noRight("see the jobs of this station"));
		const { state, group } = station.rights.read ? page.query : { state: "delayed", group: undefined };
		const { after } = page.query;
		const id = page.query.id?.trim();
		const name = (read && page.query.name?.trim()) || undefined;
		const query = { state, group, job_name: name, cursor: after, limit: PAGE_JOBS };
		const list = page.get(path("stations/{station}/jobs", station.station), query, RESULT_AS_TEXT);
		const lookup = id ? search(station, id) : undefined;
		const counts = list.data?.counts ?? station.jobs ?? {};

		// A job that changes its state while the server reads the page is listed twice.
		const listed = (id ? lookup : list)?.data?.jobs ?? [];
		const jobs = [...new Map(listed.map((job) => [jobKey(job), job])).values()];

		// An action must not reach selected rows that a new filter hides.
		if (selectionView !== JSON.stringify([query, id])) selection.clear();
		selectionView = JSON.stringify([query, id]);

		const pane = paneOf(station, jobs, id);
		/** @param {View} ifEmpty */
		const rows = (ifEmpty) => jobTable(station, jobs, Boolean(pane), ifEmpty);
		/** @param {Api.JobFound} answer */
		const matches = ({ outcome, partial }) => [
			rows(station.read_only && !id.startsWith("@") ? empty(NO_IDS) : noJob(outcome)),
			partial && jobs.length > 0 && h("p.all-clear", "A partition is unavailable, and may have this id too."),
		];
		const nothing = `No ${state ? `${state} ` : ""}jobs${name ? " with this name" : ""}`;
		/** @param {Api.JobList} answer */
		const listPage = ({ next }) => [
			rows(empty({ icon: "check", title: next || after ? `${nothing} on this page` : nothing })),
			pager(next),
		];
		const toolbar = h(
			"div.toolbar",
			searchBox(page, "Find a job by its id", "id", { job: null, of: null, name: null }),
			station.rights.read && filters(station, counts),
			hasJobActions(station) && h("span.row.push", actions(station, jobs, id ? undefined : state)),
		);
		const body = !id ? loaded(list, listPage) : lookup ? loaded(lookup, matches) : empty(NO_PLACE);
		return [
			counters(station, counts, id ? undefined : state),
			h("div", { key: "jobs", class: pane ? "split" : undefined }, card({ flush: true }, toolbar, body), pane),
			!id && commandLine(command("job ls", [station.station], { state, group, name })),
		];
	}

	return () => [stationHeader(page, "jobs"), loaded(stationOf(page), content)];
}

// SPDX-License-Identifier: Apache-2.0
// Retries, cancels and removes jobs, and reports the outcome for each one.
import { ApiError, inSeries, path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { count, plural } from "../../lib/format.js";
import { can } from "../../lib/session.js";
import { button } from "../../ui/controls.js";
import { formDialog, openDialog } from "../../ui/dialog.js";
import { status } from "../../ui/layout.js";
import { table } from "../../ui/table.js";
import { errorText, toast } from "../../ui/toast.js";
import { capitalised } from "../common.js";
import { isFinished } from "../group/job-states.js";
import { hasJobIds, mayCancel, mayManage } from "../station/describe.js";
import { jobKey, jobName, jobPlace, letterRef } from "./describe.js";

/** @typedef {{ text: string, isDone?: boolean, isInDoubt?: boolean }} Outcome */
/** @typedef {Map<Api.Job, Outcome>} Outcomes */
/**
 * @typedef {object} Action
 * @property {string} verb
 * @property {string} past
 * @property {string} icon
 * @property {boolean} [danger]
 * @property {(station: Api.Station) => boolean} isAllowed
 * @property {(job: Api.Job) => boolean} suits
 * @property {(job: Api.Job) => string} target is the same for rows that one request covers
 * @property {(job: Api.Job) => string} effect
 * @property {(station: Api.Station, jobs: Api.Job[]) => string[]} commands
 * @property {(station: string, job: Api.Job) => Promise<Outcome>} request
 */

/** @type {Record<string, string>} */
const RETRY_EFFECTS = {
	retrying: "A retry delay ends now.",
	delayed: "A delayed job becomes due now, for all groups.",
	dead: "A dead job is resent to its group, and gets all attempts again.",
};

const RUNNING_CANCEL_EFFECT =
	"A running job is not delivered again. thebes work and the Thebes libraries stop it at their next heartbeat; " +
	"any other worker finishes it.";

/** @type {Record<string, Outcome>} */
const RETRY_OUTCOMES = {
	retried: { text: "due now", isDone: true },
	skipped: { text: "skipped: it has no attempt, dead letter or group, its id is taken, or the station refuses it" },
	running: { text: "not retried: it is running" },
	waiting: { text: "not retried: it is waiting already" },
	unchanged: { text: "not retried: it has finished, was removed, or its delay has ended" },
};

/** @type {Record<string, Outcome>} */
const REMOVE_OUTCOMES = {
	removed: { text: "removed", isDone: true },
	unfinished: { text: "not removed: it has not finished" },
	unknown: { text: "not removed: it is no longer kept" },
};

/** @param {Api.JobCancelled} answer @returns {Outcome} */
function cancelOutcome({ outcome, jobs: [job] }) {
	if (job?.state && !job.removed) return { text: `not cancelled: it was ${job.state} before` };
	if (job?.kept_in_log) return { text: "not cancelled: a group has processed it, so it stays in the log" };
	if (!job?.removed) return { text: "not cancelled: it has finished, was removed, or its delay has ended" };
	if (outcome !== "cancelled") return { text: "already delivered, but will not be delivered again", isDone: true };
	const text = job.earlier_leader ? "cancelled; no delivery is recorded" : "cancelled before any delivery";
	return { text, isDone: true };
}

/** Only a refusal proves that nothing has changed. @param {number} code of HTTP @param {string} text */
function failureOutcome(code, text) {
	const isInDoubt = code < 400 || code >= 500;
	return { text: `${isInDoubt ? "not confirmed" : "refused"}: ${text}`, isInDoubt };
}

/**
 * Sends one request for each job. After one whose effect is not known, the others of its partition are not tried: each
 * would wait as long.
 * @param {Action} action @param {string} station @param {Outcomes} outcomes
 */
async function runForEach({ request }, station, outcomes) {
	const failedPartitions = new Set();
	for (const job of outcomes.keys()) {
		if (failedPartitions.has(job.partition)) continue;
		const outcome = await request(station, job).catch((error) =>
			failureOutcome(error instanceof ApiError ? error.status : 0, errorText(error)),
		);
		outcomes.set(job, outcome);
		if (outcome.isInDoubt) failedPartitions.add(job.partition);
	}
}

/** @param {Api.Station} station */
export function mayRetryIn(station) {
	const { read, write, manage } = station.rights;
	return can("change") && !station.read_only && (read || manage || (write && hasJobIds(station)));
}

/** @type {Action} */
const RETRY = {
	verb: "Retry",
	past: "Retried",
	icon: "refresh",
	isAllowed: mayRetryIn,
	suits: ({ state }) => mayRetry(state),
	target: jobKey,
	effect: ({ state }) => RETRY_EFFECTS[state],
	commands: (station, jobs) =>
		[...new Set(jobs.map((job) => job.group))].map((group) => {
			const names = jobs.filter((job) => job.group === group).map((job) => `@${jobPlace(job, station)}`);
			return command("job retry", [station.station, ...names], { group });
		}),
	async request(station, { ref, group }) {
		const body = { jobs: [ref], group };
		const answer = await send("POST", path("stations/{station}/jobs/retry", station), { body });
		return RETRY_OUTCOMES[answer.jobs?.[0]?.outcome ?? "unchanged"];
	},
};

/** @type {Action} */
const CANCEL = {
	verb: "Cancel",
	past: "Cancelled",
	icon: "close",
	danger: true,
	isAllowed: mayCancel,
	suits: ({ state }) => state !== "dead" && !isFinished(state),
	target: ({ ref }) => ref,
	effect: ({ state }) => (state === "running" ? RUNNING_CANCEL_EFFECT : "A cancelled job is not delivered again."),
	commands: (station, jobs) => jobs.map((job) => command("job cancel", [station.station, jobName(job, station)])),
	request(station, { job_id, ref }) {
		// A delayed job gets a new sequence when it becomes due, and keeps its id.
		const body = job_id ? { job_id } : { job: ref };
		return send("POST", path("stations/{station}/jobs/cancel", station), { body }).then(cancelOutcome);
	},
};

/** @param {string} station @param {Api.Job} job @returns {Promise<Outcome>} */
async function remove(station, job) {
	const letter = letterRef(job);
	if (!letter) {
		const answer = await send("POST", path("stations/{station}/jobs/remove", station), { body: { job: job.ref } });
		return REMOVE_OUTCOMES[answer.outcome];
	}
	const body = { ids: [letter] };
	const { done, results } = await send("POST", path("stations/{station}/dead-letters/drop", station), { body });
	const error = results?.[0]?.error;
	return done ? REMOVE_OUTCOMES.removed : failureOutcome(error?.status ?? 0, error?.message ?? "no reason is given");
}

/** @type {Action} */
const REMOVE = {
	verb: "Remove",
	past: "Removed",
	icon: "trash",
	danger: true,
	isAllowed: mayManage,
	suits: (job) => isFinished(job.state) || Boolean(job.dead_letter),
	target: jobKey,
	effect: ({ dead_letter }) =>
		dead_letter
			? "The dead letter is dropped, so the job can no longer be retried."
			: "The record of a finished job is deleted, with its result.",
	commands: (station, jobs) =>
		jobs.map((job) =>
			job.dead_letter
				? command("dlq rm", [station.station, letterRef(job)], { yes: true })
				: command("job rm", [station.station, `@${jobPlace(job, station)}`]),
		),
	request: remove,
};

/** @param {Api.Station} station */
const actionsOf = (station) => [RETRY, CANCEL, REMOVE].filter(({ isAllowed }) => isAllowed(station));

/** @param {Api.Station} station */
export const hasJobActions = (station) => actionsOf(station).length > 0;

/** @param {string} state */
export const mayRetry = (state) => Object.hasOwn(RETRY_EFFECTS, state);

/** @param {Action} action @param {Api.Station} station @param {Outcomes} outcomes */
function report({ past }, station, outcomes) {
	const rows = [...outcomes];
	const [[job, { text }]] = rows;
	const doneCount = rows.filter(([, outcome]) => outcome.isDone).length;
	if (doneCount === rows.length && rows.every(([, outcome]) => outcome.text === text)) {
		toast(`${rows.length > 1 ? plural(rows.length, "job") : `Job ${jobName(job, station)}`}: ${text}`);
		return;
	}

	/** @param {Outcome} outcome */
	const outcomeCell = ({ text, isDone, isInDoubt }) =>
		status(h("span.wraps", capitalised(text)), isDone ? "good" : isInDoubt ? "warn" : "bad");
	const list = () =>
		table({
			label: "Outcomes",
			rows: rows.toSorted(([, a], [, b]) => Number(a.isDone ?? false) - Number(b.isDone ?? false)),
			key: ([each]) => jobKey(each),
			columns: [
				{ title: "Job", cell: ([each]) => h("span.job-name", jobName(each, station)) },
				{ title: "Outcome", cell: ([, outcome]) => outcomeCell(outcome), grow: true },
			],
		});
	void openDialog({ title: `${past} ${count(doneCount)} of ${plural(rows.length, "job")}`, wide: true }, (close) => [
		h("div.dialog-content", list()),
		h("div.dialog-footer", h("div.row", button("Done", { onclick: close, "data-first": true }))),
	]);
}

/**
 * Asks, runs the action for the rows that it suits, and reports.
 * @param {Action} action @param {Api.Station} station @param {Api.Job[]} rows
 * @param {Set<string>} [selection] loses the jobs for which the action has succeeded
 */
async function confirmAndRun(action, station, rows, selection) {
	const suited = rows.filter(action.suits);
	const jobs = [...new Map(suited.map((job) => [action.target(job), job])).values()];
	const others = rows.length - suited.length;
	/** @type {Outcomes} */
	const outcomes = new Map(jobs.map((job) => [job, { text: "not tried" }]));
	const isRun = await formDialog({
		title: `${action.verb} ${jobs.length > 1 ? plural(jobs.length, "job") : `job ${jobName(jobs[0], station)}`}?`,
		description: [
			[...new Set(jobs.map(action.effect))].join(" "),
			others > 0 && ` This leaves out ${plural(others, "selected job")} in another state.`,
		],
		submit: `${action.verb} the ${jobs.length > 1 ? "jobs" : "job"}`,
		danger: action.danger,
		command: action.commands(station, jobs).join("; "),
		run: () => inSeries(() => runForEach(action, station.station, outcomes)),
	});
	if (!isRun) return;

	for (const [job, { isDone }] of outcomes) if (isDone) selection?.delete(jobKey(job));
	report(action, station, outcomes);
}

/** Returns the buttons for one job. @param {Api.Station} station @param {Api.Job} job */
export const jobButtons = (station, job) =>
	actionsOf(station).map((action) => {
		const onclick = () => confirmAndRun(action, station, [job]);
		return action.suits(job) && button(`${action.verb}…`, { small: true, onclick });
	});

/** @param {Api.Station} station @param {Api.Job[]} jobs the selected rows @param {Set<string>} selection */
export const selectionButtons = (station, jobs, selection) =>
	actionsOf(station).map((action) => {
		const suited = jobs.filter(action.suits).length;
		const onclick = () => confirmAndRun(action, station, jobs, selection);
		return suited > 0 && button(`${action.verb} ${count(suited)} selected…`, { icon: action.icon, onclick });
	});

/** @param {string} station @param {string} state @param {string} [group] */
export function retryAll(station, state, group) {
	const body = { all: true, state, group: state === "delayed" ? undefined : group || undefined };
	return formDialog({
		title: `Retry all ${state} jobs now?`,
		description: "This includes those on other pages. The group's pause and rate still apply.",
		submit: "Retry the jobs",
		danger: state === "delayed",
		command: command("job retry", [station], body),
		run: () => send("POST", path("stations/{station}/jobs/retry", station), { body }),
		done: (_, { retried, skipped }) => `Retried: ${count(retried)}${skipped ? `, skipped: ${count(skipped)}` : ""}`,
	});
}

// SPDX-License-Identifier: Apache-2.0
// One job: its state, attempts and times, its last error, its result and its payload.
import { path, url } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { count, dateTime } from "../../lib/format.js";
import { codeBlock, commandLine } from "../../ui/code.js";
import { button, copyButton } from "../../ui/controls.js";
import { card, facts, notice, status, timeAgo } from "../../ui/layout.js";
import { payloadViewer } from "../../ui/payload.js";
import { empty, loaded } from "../../ui/states.js";
import { clientName, detailPane, groupHref, isQueuePage, journeyHref } from "../common.js";
import { isFinished, jobState } from "../group/job-states.js";
import { jobButtons } from "./actions.js";
import { jobName, jobPlace, letterLink, letterRef, progressOf, RESULT_AS_TEXT, resultOf } from "./describe.js";

/** @typedef {import("../../lib/dom.js").View} View */
/** @typedef {import("../../lib/page.js").Page} Page */

/** @param {Page} page @param {{ job: string } | { job_id: string }} name */
export const lookUpJob = (page, name) =>
	page.lookUp(path("stations/{station}/jobs/get", page.params.station), name, RESULT_AS_TEXT);

/** @param {string} outcome of a lookup that has found nothing */
export function noJob(outcome) {
	if (outcome === "unavailable") {
		const text = "A partition does not answer, so the job may exist. The page keeps asking.";
		return h("div", { role: "alert" }, empty({ icon: "warning", tone: "bad", title: "Unavailable", text }));
	}
	return empty({ title: "No such job", text: "A removed job is not found, and a finished one only while it is kept." });
}

/** @param {string} label @param {string | undefined} time */
const timeFact = (label, time) => (time ? [label, [dateTime(time), h("span.muted", ", ", timeAgo(time))]] : null);

/** @param {Api.Job} job @param {Api.Station} station */
function jobFacts(job, station) {
	const { job_id, first_seq, group, member } = job;
	const first = first_seq !== undefined && first_seq !== job.seq && h("span.muted", `, added as ${first_seq}`);
	return facts([
		["State", status(...jobState(job.state))],
		job_id && ["Job id", h("span.row", h("span.mono", job_id), copyButton(job_id, "Copy the id"))],
		job.job_name && ["Name", job.job_name],
		job.progress !== undefined && ["Progress", h("span.wraps", progressOf(job))],
		["Sequence", [jobPlace(job, station), first]],
		group && (!isQueuePage() || station.groups.length > 1) && ["Group", station.rights.read ? h("a", { href: groupHref(station.station, group) }, group) : group],
		["Attempts", count(job.deliveries ?? 0)],
		member && ["Worker", [clientName(member), " ", h("span.muted.mono", member.address)]],
		job.priority && ["Priority", job.priority],
		job.key && ["Key", job.key],
		job.id && ["Message id", job.id],
		timeFact("Stored", job.stored),
		timeFact("First attempt", job.first_delivery),
		timeFact("Last attempt", job.last_delivery),
		timeFact("Last heartbeat", job.last_progress),
		timeFact("Due", job.due),
		timeFact("Failed", job.dead_letter?.time),
		timeFact("Finished", job.finished),
		job.dead_letter && station.rights.read && ["Kept as", letterLink(job, station)],
	]);
}

/** @param {string} title @param {View} content */
const part = (title, content) => h("div.job-part", h("h3", title), content);

/** @param {Api.Job} job @param {Api.Station} station */
function payloadPart(job, { station, rights }) {
	if (job.payload === undefined) {
		if (isFinished(job.state)) return h("p.muted", "The payload of a finished job is not kept.");
		return h("p.muted", rights.read ? "The message is no longer stored." : "Only readers see payloads and errors.");
	}
	if (job.state === "delayed") return payloadViewer(job.ref, job); // no route downloads a held message
	const letter = letterRef(job);
	const query = { partition: job.partition || null };
	const download = letter
		? url(path("stations/{station}/dead-letters/{id}/payload", station, letter))
		: url(path("stations/{station}/messages/{seq}/payload", station, job.seq), query);
	return payloadViewer(job.ref, job, { download });
}

/** @param {Api.Job} job @param {Api.Station} station */
function jobView(job, station) {
	const result = resultOf(job);
	const journey = journeyHref({ station: station.station, partition: job.partition, seq: job.seq });
	const isResultHidden = job.state === "completed" && !job.job_id && !station.rights.read;
	const hasJourney = station.rights.read && !isFinished(job.state);
	return h(
		"div.stack",
		h(
			"div.row",
			jobButtons(station, job),
			hasJourney && button("Journey", { icon: "journey", small: true, href: journey }),
		),
		jobFacts(job, station),
		job.last_error && part("Last error", codeBlock(job.last_error, { label: "Last error" })),
		result && part("Result", payloadViewer(`result ${job.ref}`, result, { name: "Result" })),
		isResultHidden && part("Result", h("p.muted", "Search for the job's id to see its result.")),
		job.result_dropped &&
			notice("warn", "The result was dropped", "It was too large or not JSON, or the node had no room for it."),
		part("Payload", payloadPart(job, station)),
		commandLine(command("job get", [station.station, jobName(job, station)])),
	);
}

/**
 * @param {Api.Station} station @param {string} key @param {Api.Job | undefined} job @param {View} [otherwise]
 * @param {() => void} [close]
 */
export function jobPane(station, key, job, otherwise, close) {
	const actions = close &&
		button("Close", { icon: "close", iconOnly: true, kind: "quiet", small: true, onclick: close });
	const title = h("span.wraps", job ? `Job ${jobName(job, station)}` : "Job");
	return detailPane(key, card({ title, actions }, job ? jobView(job, station) : otherwise));
}

/**
 * A lookup has the state in only one group, so a row of another group takes only the longer payload from it.
 * @param {Api.Job} row @param {Api.Job} found
 */
function wholeRow(row, found) {
	const { payload, encoding, size, truncated } = found;
	if (!row.group || row.group === found.group) return { ...found, job_id: found.job_id ?? row.job_id };
	return payload === undefined ? row : { ...row, payload, encoding, size, truncated };
}

/**
 * Shows the job that the URL names, also after it has left the list.
 * @param {Page} page @param {Api.Station} station @param {Api.Job | undefined} row the job as the list has it
 * @param {() => void} close
 */
export function jobDetail(page, station, row, close) {
	const lookup = lookUpJob(page, { job: page.query.job });
	const found = lookup.data?.jobs[0];
	const otherwise = loaded(lookup, ({ outcome }) => noJob(outcome));
	return jobPane(station, page.query.job, row && found ? wholeRow(row, found) : (found ?? row), otherwise, close);
}

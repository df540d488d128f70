// SPDX-License-Identifier: Apache-2.0
// The names of a job, and the parts that its row and its details share.
import { h } from "../../lib/dom.js";
import { meter } from "../../ui/layout.js";
import { deadLettersHref, qualified, tabHref } from "../common.js";

/** JSON.parse would round the numbers of a result or of progress, and reorder their keys. */
export const RESULT_AS_TEXT = { verbatim: ["result", "progress"] };

/** Returns "42", or "2:42" if there are several partitions. @param {Api.Job} job @param {Api.Station} station */
export const jobPlace = ({ ref }, station) => (station.partitions.length > 1 ? ref : ref.replace(/^\d+:/, ""));

/** Names a job as the commands do: by its id, or as "@42". @param {Api.Job} job @param {Api.Station} station */
export const jobName = (job, station) => job.job_id ?? `@${jobPlace(job, station)}`;

/** Leads to the job's details. @param {Api.Job} job @param {Api.Station} station */
export const jobLink = (job, station) =>
	h("a.name.job-name", { href: tabHref(station.station, "jobs", { id: jobName(job, station) }) }, jobName(job, station));

/** Stays the same while the job is delivered and retried. @param {Api.Job} job */
export const jobKey = ({ job_id, ref, group }) => [job_id, `@${ref}`, group && `of ${group}`].filter(Boolean).join(" ");

/** @param {Api.Job} job */
export function resultOf({ result, result_text }) {
	const payload = result_text ?? result;
	return typeof payload === "string" ? { payload } : undefined;
}

/** A number from 0 to 100 is a percentage. @param {Api.Job} job loaded with RESULT_AS_TEXT */
export function progressOf({ progress: text }) {
	if (typeof text !== "string") return undefined;
	const progress = JSON.parse(text);
	if (typeof progress !== "number" || progress < 0 || progress > 100) return typeof progress === "string" ? progress : text;
	return h("span.job-progress", meter(progress / 100, "Progress"), `${Math.floor(progress)}%`);
}

/** @param {Api.Job} job */
export const letterRef = ({ partition, dead_letter }) => dead_letter && qualified(partition, dead_letter.id);

/** @param {Api.Job} job @param {Api.Station} station */
export const letterLink = (job, { station }) =>
	job.dead_letter &&
	h("a", { href: deadLettersHref(station, { id: letterRef(job) }) }, `Dead letter ${job.dead_letter.id}`);

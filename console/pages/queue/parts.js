// SPDX-License-Identifier: Apache-2.0
// What the pages of a queue show beside those of its station: whether it is paused, and how its jobs run.
import { path } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { count, dateTime, duration } from "../../lib/format.js";
import { can } from "../../lib/session.js";
import { button } from "../../ui/controls.js";
import { badge, card, facts, notice } from "../../ui/layout.js";
import { isQueue, mayManage } from "../station/describe.js";
import { changeLimits, pauseQueue, resumeQueue, resumeSchedules } from "./actions.js";

/** @typedef {import("../../lib/page.js").Page} Page */

/** @param {Page} page @param {Api.Station} station */
export const queueResource = (page, station) =>
	isQueue(station) ? page.get(path("queues/{queue}", station.station)) : undefined;

/** Returns the report of the queue, unless it is loading or the station is none. @param {Page} page @param {Api.Station} station */
export const queueOf = (page, station) => queueResource(page, station)?.data;

/**
 * The server names the group only to a user who reads or manages it, and may therefore change it.
 * @param {Api.Station} station @param {Api.Queue | undefined} queue @returns {queue is import("./actions.js").Queue}
 */
export const mayControl = (station, queue) => Boolean(queue?.group) && can("change") && !station.read_only;

/** A program that exists would complete real jobs, so the default is none. @param {string} queue */
export const workCommand = (queue, program = "./your-program") => `${command("work", [queue])} -- ${program}`;

/** @param {Api.Queue | undefined} queue */
export const pausedBadge = (queue) => queue?.paused && badge("Paused", "warn");

/** @param {Api.Station} station @param {Api.Queue | undefined} queue */
export function pauseButton(station, queue) {
	if (!mayControl(station, queue) || queue.paused) return null;
	return button("Pause", { icon: "pause", onclick: () => pauseQueue(queue) });
}

/** @param {Api.Station} station @param {Api.Queue | undefined} queue */
export function pauseNotices(station, queue) {
	/** @param {string} title @param {string} text @param {import("../../lib/dom.js").View} action */
	const paused = (title, text, action) => notice("warn", title, h("div.spread", h("span", text), action));
	/** @param {string} label @param {() => unknown} onclick */
	const resume = (label, onclick) => button(label, { icon: "play", small: true, onclick });
	return [
		queue?.paused && paused(
			`The queue is paused${queue.paused_until ? ` until ${dateTime(queue.paused_until)}` : ""}`,
			"Running jobs continue, and no new one starts.",
			mayControl(station, queue) && resume("Resume", () => resumeQueue(queue)),
		),
		station.settings.pause_schedules && paused(
			"Schedules are paused",
			"Nothing delayed or recurring is delivered until they resume.",
			mayManage(station) && resume("Resume schedules", () => resumeSchedules(station.station)),
		),
	];
}

/** @param {Api.Station} station @param {Api.Queue | undefined} queue */
export function limitsCard(station, queue) {
	const { max_deliveries, rate, retry_delay, auto_renew, ack_wait, per_key } = queue?.settings ?? {};
	if (!queue?.group || max_deliveries === undefined) return null;
	const actions = mayControl(station, queue) &&
		button("Change attempts and rate", { icon: "edit", small: true, onclick: () => changeLimits(queue) });
	return card(
		{ title: "How jobs run", actions },
		facts([
			["State", queue.paused ? "Paused" : station.read_only ? "Standby: jobs run in the writable region" : "Active"],
			["Attempts", max_deliveries > 0 ? count(max_deliveries) : "No limit"],
			["Rate", rate || "No limit"],
			["Retry delays", retry_delay?.map(duration).join(", ") || "None"],
			["Job timeout", auto_renew ? duration(auto_renew) : "Off: workers send heartbeats"],
			ack_wait && ["Ack wait", duration(ack_wait)],
			per_key && ["Running jobs of one key", `At most ${count(per_key)}`],
			queue.other_groups.length > 0 && ["Every job also runs in", queue.other_groups.join(", ")],
		]),
	);
}

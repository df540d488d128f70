// SPDX-License-Identifier: Apache-2.0
// Pauses a queue, and changes how its jobs run. Both concern the group of its workers.
import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { formDialog } from "../../ui/dialog.js";
import { act } from "../../ui/toast.js";
import { optional } from "../common.js";
import { groupSettingsDialog, settingFields } from "../group/dialogs.js";

/** @typedef {Api.Queue & { group: string }} Queue */

/** The main fields, in a queue's words. @type {Record<string, Partial<import("../../ui/form.js").Field>>} */
const MAIN_FIELDS = {
	max_deliveries: { label: "Attempts", hint: "Then the job becomes a dead letter." },
	rate: { half: true, placeholder: "No limit", hint: "For all workers together, such as 100/s." },
	retry_delay: { hint: "The wait after each failed attempt. The last one repeats." },
	auto_renew: { hint: "For a worker that stays connected. 0s is off." },
	ack_wait: { hint: "The jobs of a lost worker return after this time." },
};

/** @param {Queue} queue */
export function changeLimits({ queue, group, settings }) {
	const all = settingFields(settings ?? {});
	const main = Object.entries(MAIN_FIELDS).flatMap(([name, words]) =>
		all.filter((field) => field.name === name).map((field) => ({ ...field, ...words })));
	const others = all.filter(({ name }) => !(name in MAIN_FIELDS)).map((field) => ({ ...field, advanced: true }));
	return groupSettingsDialog(queue, group, [...main, ...others], {
		title: `Attempts and rate of ${queue}`,
		description: "This also applies to stored jobs: a retrying job that has no attempt left becomes a dead letter.",
		line: (options) => command("queue set", [queue], options),
	});
}

/** @param {Queue} queue */
export function pauseQueue({ queue, group }) {
	const route = path("stations/{station}/groups/{group}/pause", queue, group);
	return formDialog({
		title: `Pause ${queue}`,
		description: "Running jobs continue, and no new one starts. Jobs can still be added.",
		submit: "Pause",
		fields: [{ name: "for", label: "Resume by itself after", type: "duration", placeholder: "Never" }],
		command: (values) => command("queue pause", [queue], { for: values.for }),
		run: (values) => send("POST", route, { body: { for: optional(values.for) } }),
		done: `Paused ${queue}`,
	});
}

/** @param {Queue} queue */
export const resumeQueue = ({ queue, group }) =>
	act(() => send("POST", path("stations/{station}/groups/{group}/resume", queue, group)), {
		done: `Resumed ${queue}`,
		command: command("queue resume", [queue]),
	});

/** @param {string} station */
export const resumeSchedules = (station) =>
	act(() => send("PATCH", path("stations/{station}", station), { body: { pause_schedules: false } }), {
		done: `Resumed the schedules of ${station}`,
		command: command("station set", [station], { "no-pause-schedules": true }),
	});

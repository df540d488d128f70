// SPDX-License-Identifier: Apache-2.0
// The dialogs of a purge that keeps the newest or the unread messages.

import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { formDialog } from "../../ui/dialog.js";
import { isQueue } from "./describe.js";
import { confirmLoss } from "./loss.js";

/** @typedef {import("../../ui/form.js").Field} Field */
/** @typedef {import("../../ui/form.js").Values} Values */

/** @type {Field} */
const KIND_FIELD = {
	name: "kind",
	label: "Keep",
	type: "select",
	options: [["newest", "The newest messages"], ["unread", "The messages that a group has not finished"]],
};

/** @type {Field} */
const COUNT_FIELD = {
	name: "keep",
	label: "Number to keep",
	type: "number",
	required: true,
	hint: "For each partition.",
	when: ({ kind }) => kind !== "unread",
	check: (text) => Number(text) === 0 && "Keep at least one.",
};

/** @param {Values} values */
const keptOf = ({ kind, keep }) => (kind === "unread" ? { keep_unread: true } : { keep: Number(keep) });

/** @param {Api.Station} station */
export function purgeOld(station) {
	const { station: name } = station;
	const hasJobs = isQueue(station);
	const things = hasJobs ? "jobs" : "messages";

	/** @param {object} query @param {object} body */
	function purge(query, body) {
		return hasJobs
			? send("POST", path("queues/{queue}/purge", name), { query, body })
			: send("POST", path("stations/{station}/purge", name), { query, body });
	}

	/** @param {Values} values @param {boolean} [yes] */
	function line({ kind, keep }, yes) {
		const options = kind === "unread" ? { "keep-unread": true } : { keep: keep || "N" };
		return command(hasJobs ? "queue purge" : "station purge", [name], { ...options, yes });
	}

	/** @param {Values} values */
	async function run(values) {
		const kept = keptOf(values);
		const preview = await purge({ dry_run: true }, kept);
		if (preview.loss?.messages === 0) throw new Error(`This would remove no ${things}.`);

		/** @type {import("./loss.js").Change} */
		const change = ({ accept_loss, expected_plan }) => purge({ accept_loss }, { ...kept, expected_plan });
		await confirmLoss(name, preview, line(values, true), change, { title: `Purge ${name}?`, submit: "Purge" });
	}

	return formDialog({
		title: `Purge old ${things} of ${name}`,
		description: `Delayed ${things} and dead letters stay.`,
		fields: hasJobs ? [COUNT_FIELD] : [KIND_FIELD, COUNT_FIELD],
		submit: "Preview",
		command: (values) => line(values),
		run,
		done: `Purged old ${things} of ${name}`,
	});
}

// SPDX-License-Identifier: Apache-2.0
// The dialog that creates a queue. It sends only what the user has changed, so the server's defaults apply.

import { send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { go, href } from "../../lib/router.js";
import { session } from "../../lib/session.js";
import { formDialog } from "../../ui/dialog.js";
import { toast } from "../../ui/toast.js";
import { NAME_FIELD } from "./actions.js";

/** @typedef {import("../../ui/form.js").Field} Field */
/** @typedef {import("../../ui/form.js").Values} Values */

/** @type {Field[]} */
const SETTINGS = [
	{ name: "max_deliveries", label: "Attempts", type: "number", half: true, placeholder: "10",
		hint: "Then the job becomes a dead letter." },
	{ name: "auto_renew", label: "Job timeout", type: "duration", half: true, placeholder: "30m",
		hint: "For a worker that stays connected." },
	{ name: "rate", label: "Rate", half: true, placeholder: "No limit",
		hint: "For all workers together, such as 100/s." },
	{ name: "retry_delay", label: "Retry delays", half: true, placeholder: "From 3s to 1h",
		hint: "Such as 10s,1m,10m. The last one repeats." },
	{ name: "priorities", label: "Priorities", type: "checkbox", value: false,
		hint: "Urgent jobs overtake the others." },
	{ name: "protect", label: "Deletion protection", type: "checkbox", value: true,
		hint: "A change that removes jobs needs a confirmation." },
	{ name: "ack_wait", label: "Ack wait", type: "duration", half: true, advanced: true, placeholder: "30s",
		hint: "The jobs of a lost worker return after this time." },
	{ name: "per_key", label: "Running jobs of one key", type: "number", half: true, advanced: true,
		placeholder: "No limit" },
	{ name: "partitions", label: "Partitions", type: "number", half: true, advanced: true, placeholder: "1" },
	{ name: "replicas", label: "Replicas", type: "number", half: true, advanced: true,
		placeholder: "Auto", when: () => session.cluster },
];

/** @param {Values} values */
const changedOf = (values) =>
	SETTINGS.filter(({ name, value = "" }) => values[name] !== undefined && values[name] !== value);

/** @param {Field} field @param {Values} values */
function memberOf({ name, type }, values) {
	if (name === "retry_delay") return [name, values[name].split(/[\s,]+/).filter(Boolean)];
	return [name, type === "number" ? Number(values[name]) : values[name]];
}

/** @param {Field} field @param {Values} values */
function optionOf({ name }, values) {
	const option = name.replaceAll("_", "-");
	return values[name] ? [option, values[name]] : [`no-${option}`, true];
}

export function createQueue() {
	return formDialog({
		title: "Create a queue",
		description: "A queue keeps each job until it is done, and retries a failed one with backoff.",
		fields: [{ ...NAME_FIELD, placeholder: "mails" }, ...SETTINGS],
		submit: "Create",
		command(values) {
			const options = Object.fromEntries(changedOf(values).map((field) => optionOf(field, values)));
			return command("queue add", [values.name || "NAME"], options);
		},
		async run(values) {
			const settings = Object.fromEntries(changedOf(values).map((field) => memberOf(field, values)));
			const created = await send("POST", "queues", { body: { name: values.name, ...settings, create_only: true } });
			for (const warning of created.warnings ?? []) toast(warning, { tone: "warn" });
			go(href`/queues/${created.queue}`);
		},
		done: (values) => `Created ${values.name}`,
	});
}

// SPDX-License-Identifier: Apache-2.0
// The dialog that adds partitions to a station or a queue.

import { send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { plural } from "../../lib/format.js";
import { formDialog } from "../../ui/dialog.js";

/** @param {Api.Station} station */
export function addPartitions({ station: name, partitions, settings }) {
	const present = partitions.length;
	return formDialog({
		title: `Add partitions to ${name}`,
		description:
			"Partitions cannot be removed again. Keys and ids then map to other partitions, so a reader may get the new " +
			"messages of a key before its old ones. Restart clients that do not address the station by name.",
		fields: [
			{ name: "partitions", label: "Partitions in all", type: "number", required: true, value: present + 1,
				check: (text) => Number(text) <= present && `The station has ${plural(present, "partition")} already.` },
			{ name: "force", label: "Also if unfinished or dead jobs depend on their partition", type: "checkbox",
				advanced: settings.retention !== "ack", hint: "A job may then run twice, or out of order." },
		],
		submit: "Add partitions",
		danger: true,
		command: (values) => command("station add", [name], { partitions: values.partitions, force: values.force }),
		run: (values) => send("POST", "stations", { body: { name, partitions: Number(values.partitions), force: values.force } }),
		done: (values) => `${name} has ${values.partitions} partitions`,
	});
}

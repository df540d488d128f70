// SPDX-License-Identifier: Apache-2.0
// The dialog that adds a job.
import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { formDialog } from "../../ui/dialog.js";
import { placeOf } from "../station/describe.js";
import { headerLines, HEADERS_FIELD, KEY_FIELD, PAYLOAD_FIELD, priorityField } from "../station/produce.js";

/** @param {Api.Station} station */
export function addJob(station) {
	const name = station.station;
	return formDialog({
		title: `Add a job to ${name}`,
		description: station.schema && `The payload is checked against the schema ${station.schema.name}.`,
		fields: [
			PAYLOAD_FIELD,
			{ name: "id", label: "Job id", half: true, mono: true, hint: "Unique among the unfinished jobs." },
			{ name: "delay", label: "Delay", half: true, placeholder: "10m", hint: "The job runs after this time." },
			priorityField(station),
			{ ...KEY_FIELD, half: false, advanced: true },
			{ ...HEADERS_FIELD, advanced: true },
		],
		submit: "Add the job",
		command: ({ payload, id, delay, priority, key, headers }) =>
			command("job add", [name, payload], { id, delay, priority, key, header: headerLines(headers) }),
		run: ({ payload, id, delay, priority, key, headers }) => {
			const query = { job_id: id, delay, priority, key, header: headerLines(headers) };
			return send("POST", path("stations/{station}/messages", name), { query, raw: payload });
		},
		done: ({ id }, stored) =>
			stored.duplicate
				? `Not added: it is a duplicate of job @${placeOf(stored, station)}`
				: `Added job ${id || `@${placeOf(stored, station)}`}`,
	});
}

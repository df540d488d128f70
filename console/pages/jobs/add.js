// SPDX-License-Identifier: Apache-2.0
// The dialog that adds a job.
import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { formDialog } from "../../ui/dialog.js";
import { placeOf } from "../station/describe.js";
import { headerLines, HEADERS_FIELD, KEY_FIELD, PAYLOAD_FIELD, priorityField } from "../station/produce.js";

/** @type {import("../../ui/form.js").Field} */
const IF_EXISTS_FIELD = {
	name: "ifExists", label: "If the id is taken", type: "select", value: "", half: true, when: ({ id }) => id,
	options: [["", "Refuse the new job"], ["keep", "Keep the existing job"], ["replace", "Replace it, unless it has run"]],
};

/** A delayed job gets another sequence when it is due, so only an id names it from then on. */
const randomId = () => `job-${crypto.getRandomValues(new BigUint64Array(1))[0].toString(16)}`;

/** @param {Api.Station} station */
export function addJob(station) {
	const name = station.station;
	const generatedId = randomId();
	/** @param {import("../../ui/form.js").Values} values */
	const idOf = ({ id, delay, headers }) => id || (delay && !/^Thebes-Job-Id:/im.test(headers ?? "") ? generatedId : "");
	return formDialog({
		title: `Add a job to ${name}`,
		description: station.schema && `The payload is checked against the schema ${station.schema.name}.`,
		fields: [
			PAYLOAD_FIELD,
			{ name: "id", label: "Job id", half: true, mono: true, hint: "Unique among the unfinished jobs." },
			{ name: "delay", label: "Delay", half: true, placeholder: "10m", hint: "The job runs after this time." },
			{ name: "kind", label: "Name", half: true, hint: "The kind of job, such as reminder." },
			IF_EXISTS_FIELD,
			priorityField(station),
			{ ...KEY_FIELD, half: false, advanced: true },
			{ ...HEADERS_FIELD, advanced: true },
		],
		submit: "Add the job",
		command: ({ payload, id, ifExists, kind, delay, priority, key, headers }) =>
			command("job add", [name, payload], {
				id, "if-exists": id && ifExists, name: kind, delay, priority, key, header: headerLines(headers),
			}),
		run: ({ payload, id, ifExists, kind, delay, priority, key, headers }) => {
			const job = { job_id: idOf({ id, delay, headers }), if_exists: id && ifExists, job_name: kind };
			const query = { ...job, delay, priority, key, header: headerLines(headers) };
			return send("POST", path("stations/{station}/messages", name), { query, raw: payload });
		},
		done: (values, stored) => {
			const id = idOf(values);
			if (stored.outcome === "kept") return `Not added: kept the ${stored.state} job ${id}`;
			if (stored.duplicate) return `Not added: it is a duplicate of job @${placeOf(stored, station)}`;
			return `${stored.outcome === "replaced" ? "Replaced" : "Added"} job ${id || `@${placeOf(stored, station)}`}`;
		},
	});
}

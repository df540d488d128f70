// SPDX-License-Identifier: Apache-2.0
// The dialog that stores a test message.

import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { bytes, parseDuration } from "../../lib/format.js";
import { session } from "../../lib/session.js";
import { formDialog } from "../../ui/dialog.js";
import { toast } from "../../ui/toast.js";
import { hasJobIds, placeOf, subjectOf } from "./describe.js";

/** @typedef {import("../../ui/form.js").Values} Values */

/** Returns the lines of a text as "Name:value". @param {string} text */
export const headerLines = (text) => text.split("\n").filter((line) => line.trim()).map((line) => line.trim().replace(/\s*:\s*/, ":"));

/** @type {import("../../ui/form.js").Field} */
export const HEADERS_FIELD = {
	name: "headers",
	label: "Headers",
	type: "textarea",
	rows: 2,
	mono: true,
	placeholder: "Content-Type: application/json",
	check: (text) => headerLines(text).some((line) => !/^[!-9;-~]+:/.test(line)) && "Write each header as Name: value, on a line of its own.",
};

/** The server would refuse a larger payload, but only after the upload. @param {Blob | string | null} payload */
export function checkSize(payload) {
	return new Blob([payload ?? ""]).size > session.max_payload && `A message has at most ${bytes(session.max_payload)}.`;
}

/** @type {import("../../ui/form.js").Field} */
export const PAYLOAD_FIELD =
	{ name: "payload", label: "Payload", type: "textarea", mono: true, placeholder: '{"id": 1}', when: ({ file }) => !file, check: checkSize };

/** @type {import("../../ui/form.js").Field} */
export const KEY_FIELD = { name: "key", label: "Key", half: true, hint: "Chooses the partition." };

/** @type {(station: Api.Station) => import("../../ui/form.js").Field} */
export const priorityField = ({ settings }) => ({
	name: "priority", label: "Priority", type: "select", value: "", when: () => !!settings.priorities,
	options: [["1", "1, first"], ["2", "2"], ["", "3, the default"], ["4", "4"], ["5", "5, last"]],
});

const DELAY_HEADER = /^Thebes-(Delay|Deliver-At):/;

/** A delayed message cannot be found under its sequence. @param {Api.Produced} stored @param {Api.Station} station @param {boolean} [isDelayed] */
export function reportStored(stored, station, isDelayed) {
	if (stored.duplicate) toast(`Not stored: it is a duplicate of message ${placeOf(stored, station)}`, { tone: "warn" });
	else toast(isDelayed ? "Stored with a delay: it is listed under Scheduled until it is due" : `Stored as message ${placeOf(stored, station)}`);
}

/** @param {Api.Station} station */
export function produce(station) {
	const name = station.station;
	/** @param {Values} values */
	function line({ payload, file, key, id, delay, priority, subject, headers }) {
		const header = headerLines(headers);
		if (station.is_station) return command("produce", [name, payload], { file: file?.name, key, id, delay, priority, header });
		const more = [id && `Nats-Msg-Id:${id}`, key && `Thebes-Key:${key}`, delay && `Thebes-Delay:${delay}`].filter(Boolean);
		return command("request", [subject, payload], { file: file?.name, header: [...header, ...more] });
	}
	return formDialog({
		title: `Produce to ${name}`,
		description: station.schema && `The message is checked against the schema ${station.schema.name}.`,
		fields: [
			!station.is_station && { name: "subject", label: "Subject", value: subjectOf(station), mono: true, required: true },
			PAYLOAD_FIELD,
			KEY_FIELD,
			hasJobIds(station)
				? { name: "id", label: "Message id", half: true, hint: "Drops a duplicate. A job id is given with Add job." }
				: { name: "id", label: "Id", half: true, hint: "An id is stored only once." },
			HEADERS_FIELD,
			priorityField(station),
			{ name: "delay", label: "Delay", type: "duration", placeholder: "10m", advanced: true, hint: "Groups receive the message only after this time." },
			{ name: "file", label: "Send a file instead", type: "file", advanced: true, check: (_, { file = null }) => checkSize(file) },
		],
		submit: "Produce",
		command: line,
		async run({ payload, file, key, id, delay, priority, subject, headers }) {
			const query = { key, id, delay, priority, subject, header: headerLines(headers) };
			const stored = await send("POST", path("stations/{station}/messages", name), { query, raw: file ?? payload });
			reportStored(stored, station, parseDuration(delay) > 0 || query.header.some((header) => DELAY_HEADER.test(header)));
		},
	});
}

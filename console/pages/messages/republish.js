// SPDX-License-Identifier: Apache-2.0
// The page has only the beginning of a large payload, so the server copies a message that is published again.

import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { duration } from "../../lib/format.js";
import { formDialog } from "../../ui/dialog.js";
import { notice } from "../../ui/layout.js";
import { placeOf } from "../station/describe.js";
import { reportStored } from "../station/produce.js";

/** @param {Api.Station} station */
function consequences({ settings, schema }) {
	return [
		settings.retention === "key" && notice("warn", "", "It replaces the present message of its key."),
		Boolean(settings.dedup_content) && notice("info", "", `The station stores an equal payload only once in ${duration(settings.dedup_content)}.`),
		schema && notice("info", "", `It is checked against the active version of the schema ${schema.name}.`),
	];
}

/** @param {Api.Station} station @param {Api.Message} message */
export function republish(station, message) {
	const place = placeOf(message, station);
	const [originalId] = message.headers["Nats-Msg-Id"] ?? [];
	const idOf = (/** @type {unknown} */ isKept) => (isKept ? originalId : undefined);
	return formDialog({
		title: `Publish message ${place} again`,
		description: "Stores a new message with the same payload, subject and headers. Every group receives it. Headers that set conditions or delays are left out.",
		fields: [
			{
				name: "keeps_id",
				when: () => Boolean(originalId),
				label: "Keep its id",
				type: "checkbox",
				hint: `With its id it is a duplicate for ${duration(station.settings.dedup)}, and is not stored. Otherwise the id moves to Thebes-Original-Msg-Id.`,
			},
		],
		extra: () => consequences(station),
		submit: "Publish",
		command: (values) => command("republish", [station.station, place], { id: idOf(values.keeps_id) }),
		run: async (values) => {
			const route = path("stations/{station}/messages/{seq}/republish", station.station, message.seq);
			const stored = await send("POST", route, { query: { partition: message.partition || undefined, id: idOf(values.keeps_id) } });
			reportStored(stored, station);
		},
	});
}

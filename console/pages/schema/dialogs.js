// SPDX-License-Identifier: Apache-2.0
import { get, path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { go, href } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { confirm, formDialog } from "../../ui/dialog.js";
import { stationNames } from "../common.js";

export const MODES = [
	["enforce", "Reject it"],
	["dead-letter", "Reject it, and keep it as a dead letter"],
	["observe", "Store it, and count it"],
];

/** Only a management user may list schemas. @param {string} search */
const schemaNames = async (search) =>
	can("management") ? (await get("schemas")).schemas.map(({ name }) => name).filter((name) => name.includes(search)) : [];

/** Asks for the mode, and for the schema or the station if it is not given. @param {{schema?: string, station?: string, mode?: string}} given */
export function attach({ schema, station, mode }) {
	/** @type {(values: import("../../ui/form.js").Values) => [string, string]} */
	const namesOf = (values) => [schema ?? values.schema, station ?? values.station];
	const isChange = Boolean(schema && station);
	const hint = "The station's present schema is replaced.";
	return formDialog({
		title: isChange ? `Mode of ${schema} on ${station}` : `Attach ${schema ?? "a schema"} to ${station ?? "a station"}`,
		description: "Every new message of the station is checked against the active version. Stored messages are not checked again.",
		submit: isChange ? "Save" : "Attach",
		fields: [
			schema ? null : { name: "schema", label: "Schema", required: true, suggest: schemaNames, hint },
			station ? null : { name: "station", label: "Station", required: true, suggest: stationNames, hint },
			{ name: "mode", label: "If a message does not match", type: "select", value: mode, options: MODES },
		],
		command(values) {
			const [name, target] = namesOf(values);
			return command("schema attach", [name || "SCHEMA", target || "STATION"], { mode: values.mode });
		},
		run(values) {
			const [name, target] = namesOf(values);
			return send("PUT", path("stations/{station}/schema", target), { body: { schema: name, mode: values.mode } });
		},
		done: (values) => `Attached ${namesOf(values).join(" to ")}`,
	});
}

/** @type {(schema: string, station: string) => Promise<boolean>} */
export const detach = (schema, station) =>
	confirm({
		title: `Detach ${schema} from ${station}?`,
		text: "The station then stores every message unchecked.",
		submit: "Detach",
		danger: true,
		command: command("schema detach", [station]),
		run: () => send("DELETE", path("stations/{station}/schema", station)),
		done: `Detached ${schema} from ${station}`,
	});

/** @type {(schema: string, version: number) => Promise<boolean>} */
export const activate = (schema, version) =>
	confirm({
		title: `Activate version ${version} of ${schema}?`,
		text: "All stations with this schema check their next message against it. Compatibility is not checked, so you can always go back.",
		submit: "Activate",
		command: command("schema activate", [schema, version]),
		run: () => send("POST", path("schemas/{schema}/activate", schema), { body: { version } }),
		done: `Version ${version} is active`,
	});

/** @param {string} schema */
export const removeSchema = (schema) =>
	confirm({
		title: `Remove schema ${schema}?`,
		text: "All its versions are deleted. This cannot be undone.",
		submit: "Remove",
		danger: true,
		command: command("schema rm", [schema], { yes: true }),
		run: async () => {
			await send("DELETE", path("schemas/{schema}", schema));
			go(href`/schemas`);
		},
		done: `Removed ${schema}`,
	});

// SPDX-License-Identifier: Apache-2.0
// The actions on a consumer group.
import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { go } from "../../lib/router.js";
import { GROUP_SETTINGS } from "../../lib/setting-rows.js";
import { settingField } from "../../lib/settings.js";
import { formDialog } from "../../ui/dialog.js";
import { act, toast } from "../../ui/toast.js";
import { commaList, groupHref, optional, stationHref, stationNames } from "../common.js";
import { confirmPreviewed, lossNotice, needsName, runConfirming } from "../station/loss.js";

/** @typedef {import("../../ui/form.js").Field} Field */
/** @typedef {import("../../ui/form.js").Values} Values */

/** @param {string} station @param {string} group */
export const groupPath = (station, group) => path("stations/{station}/groups/{group}", station, group);

/** @type {(label: string) => Field[]} */
const positionFields = (label) => [
	{
		name: "start",
		label,
		type: "select",
		value: "first",
		options: [
			["first", "The oldest message"],
			["new", "The next new message"],
			["ago", "Some time ago"],
			["time", "A date and time"],
			["seq", "A sequence"],
		],
		half: true,
	},
	{
		name: "ago",
		label: "How long ago",
		type: "duration",
		value: "1h",
		required: true,
		half: true,
		when: (values) => values.start === "ago",
	},
	{ name: "time", label: "Date and time", type: "datetime", required: true, half: true, when: (values) => values.start === "time" },
	{ name: "seq", label: "Sequence", type: "number", required: true, half: true, when: (values) => values.start === "seq" },
];

/** @param {Values} values */
function position({ start, ago, time, seq }) {
	if (start === "ago") return { since: optional(ago) };
	if (start === "time") return { since: optional(time, (text) => new Date(text).toISOString()) };
	return { from: start === "seq" ? optional(seq, Number) : start };
}

/** Returns two fields for the setting ordered_by. @param {Field} field @returns {Field[]} */
function orderFields({ label, value }) {
	const [order, header] = String(value).replace("header:Thebes-Key", "key").split(/:(.*)/);
	const options = [["none", "No, deliver in parallel"], ["key", "For each key"], ["subject", "For each subject"], ["header", "For each value of a header"]];
	return [
		{ name: "order", label, type: "select", value: order, options, half: true },
		{ name: "header", label: "Header", value: header, required: true, half: true, when: (values) => values.order === "header" },
	];
}

/** @param {object} [group] without it, the fields have the defaults @returns {Field[]} */
export function settingFields(group) {
	const { ack_wait, max_deliveries, retry_delay, backoff, ordered_by, where, ...others } =
		Object.fromEntries(GROUP_SETTINGS.map((row) => [row.name, settingField(row, group)]));
	return [
		{ ...ack_wait, when: (values) => !values.backoff },
		{ ...max_deliveries, value: max_deliveries.value === "0" ? "" : max_deliveries.value, required: false,
			placeholder: group ? max_deliveries.placeholder : "Usually 10; 0 is no limit" },
		{ ...retry_delay, placeholder: group ? retry_delay.placeholder : "Usually from 3s to 1h" },
		backoff,
		...orderFields(ordered_by),
		{ ...where, mono: true },
		...Object.values(others),
	];
}

/** @param {Values} values */
function settings(values) {
	const backoff = commaList(values.backoff);
	return {
		...Object.fromEntries(GROUP_SETTINGS.map(({ name, type }) => [name, type === "number" ? Number(values[name] || 0) : values[name]])),
		ack_wait: backoff.length ? undefined : optional(values.ack_wait),
		retry_delay: commaList(values.retry_delay),
		backoff: backoff.length ? backoff : undefined,
		ordered_by: values.order === "header" ? `header:${values.header ?? ""}` : values.order,
	};
}

/** Returns the settings that differ from those that the form began with. @param {Field[]} fields @param {Values} values */
function changesOf(fields, values) {
	/** @type {Record<string, unknown>} */
	const before = settings(/** @type {Values} */ (Object.fromEntries(fields.map(({ name, value }) => [name, value]))));
	return Object.fromEntries(Object.entries(settings(values)).filter(([name, value]) => value !== undefined && String(value) !== String(before[name])));
}

/** @param {Record<string, string | number | string[] | undefined>} body */
const asOptions = (body) =>
	Object.fromEntries(
		Object.entries(body).map(([name, value]) => [name.replaceAll("_", "-"), Array.isArray(value) ? [value.join(",")] : value === "" ? [""] : value]),
	);

/** @param {string} [station] without it, the form asks for the station */
export function addGroup(station) {
	/** @param {Values} values */
	const body = (values) => {
		const { from, since } = position(values);
		const max_deliveries = String(values.max_deliveries) === "0" ? 0 : undefined; // an empty field is the default
		return { from: from === "first" ? undefined : from, since, max_deliveries, ...changesOf(settingFields(), values) };
	};
	return formDialog({
		title: station ? `New group of ${station}` : "New group",
		description: "A group receives every message of its station until it acknowledges it. Its members share the work; in a queue, a second group runs every job again.",
		submit: "Create",
		fields: [
			{ name: "station", label: "Station", required: true, suggest: stationNames, when: () => !station },
			{ name: "name", label: "Name", required: true, placeholder: "billing" },
			...positionFields("Start at"),
			...settingFields().map((field) => ({ ...field, advanced: true })),
		],
		command: (values) =>
			command("group add", [station ?? (values.station || "STATION"), values.name || "GROUP"], asOptions(body(values))),
		run: async (values) => {
			const group = await send("POST", path("stations/{station}/groups", station ?? values.station), {
				body: { name: values.name, ...body(values), create_only: true },
			});
			if (!station) go(groupHref(group.station, group.group));
		},
		done: "Created the group",
	});
}

/** @type {(station: string, group: Api.Group) => Promise<boolean>} */
export const changeGroup = (station, group) =>
	groupSettingsDialog(station, group.group, settingFields(group), {
		title: `Settings of ${group.group}`,
		description: "The group keeps its position.",
		line: (options) => command("group set", [station, group.group], options),
	});

/**
 * @param {string} station @param {string} group @param {Field[]} fields from settingFields
 * @param {{ title: string, description: string, line: (options: Parameters<typeof command>[2]) => string }} wording
 */
export function groupSettingsDialog(station, group, fields, { title, description, line }) {
	const changes = (/** @type {Values} */ values) => changesOf(fields, values);
	return formDialog({
		title,
		description,
		submit: "Save",
		fields,
		command: (values) => line(asOptions(changes(values))),
		run: async (values) =>
			Object.keys(changes(values)).length &&
			runConfirming(station, line({ ...asOptions(changes(values)), yes: true }), (confirmation) =>
				send("PATCH", groupPath(station, group), { body: { ...changes(values), ...confirmation } })),
		done: "Saved the settings",
	});
}

/** @type {(station: string, group: Api.Group) => Promise<boolean>} */
export function resetGroup(station, group) {
	const hasPartitions = group.partitions.length > 1;
	/** @type {(values: Values) => string} */
	const target = (values) => values.partition || station;
	/** @type {(values: Values, isLoss?: boolean) => string} */
	const line = (values, isLoss) => command("group reset", [target(values), group.group], { ...position(values), "accept-loss": isLoss, yes: true });
	/** @param {Values} values @param {import("../station/loss.js").Confirmation} confirmation */
	async function reset(values, confirmation) {
		const { previous = [] } = await send("POST", path("stations/{station}/groups/{group}/reset", target(values), group.group), {
			body: { ...position(values), ...confirmation },
		});
		const back = previous.map((each) => each.command).join(" && ");
		toast(`Reset ${group.group}${back && ". This command goes back:"}`, { command: back });
	}
	return formDialog({
		title: `Reset ${group.group}`,
		description: "The group forgets what it has acknowledged, and continues at the new position. Its settings and dead letters stay.",
		submit: "Reset",
		danger: true,
		fields: [
			...positionFields("Continue at"),
			{
				name: "partition",
				label: "Partition",
				type: "select",
				value: "",
				options: [
					["", "All partitions"],
					...group.partitions.map((each) => [each.stream, `Partition ${each.partition}`]),
				],
				check: (value, values) =>
					values.start === "seq" && !value ? "Each partition has its own sequences: choose one." : undefined,
				when: () => hasPartitions,
			},
		],
		command: (values) => line(values),
		run: (values) =>
			runConfirming(group.group, line(values, true), (confirmation) => reset(values, confirmation), {
				wording: { title: `Skip the messages that ${group.group} has not finished?`, submit: "Skip" },
			}),
	});
}

/** @type {(station: string, group: string) => Promise<boolean>} */
export function pauseGroup(station, group) {
	/** @param {Values} values */
	const body = (values) => ({ for: optional(values.for) });
	return formDialog({
		title: `Pause ${group}`,
		description: "Its members stay connected and receive no messages. The station keeps storing them, within its retention.",
		submit: "Pause",
		fields: [{ name: "for", label: "Resume by itself after", type: "duration", placeholder: "Never" }],
		command: (values) => command("group pause", [station, group], body(values)),
		run: (values) => send("POST", path("stations/{station}/groups/{group}/pause", station, group), { body: body(values) }),
		done: `Paused ${group}`,
	});
}

/** @type {(station: string, group: string) => Promise<unknown>} */
export const resumeGroup = (station, group) =>
	act(() => send("POST", path("stations/{station}/groups/{group}/resume", station, group)), {
		done: `Resumed ${group}`,
		command: command("group resume", [station, group]),
	});

/** @type {(station: string, group: string) => Promise<unknown>} */
export const acknowledgeMissed = (station, group) =>
	act(() => send("POST", path("stations/{station}/groups/{group}/ack-missed", station, group)), {
		done: `Acknowledged the missed messages of ${group}`,
		command: command("group ack-missed", [station, group]),
	});

/** @type {(station: string, group: string) => Promise<boolean>} */
export function removeGroup(station, group) {
	const remove = (/** @type {object} */ query) => send("DELETE", groupPath(station, group), { query });
	/** @type {(loss?: Api.Loss) => import("../station/loss.js").Question} */
	const question = (loss) => ({
		title: `Remove group ${group}?`,
		text: [lossNotice(loss), h("p", "Its position is lost, and its dead letters stay.")],
		typed: needsName(loss) ? group : undefined,
		submit: "Remove",
		danger: true,
		command: command("group rm", [station, group], { yes: true }),
		done: `Removed ${group}`,
	});
	return confirmPreviewed(() => remove({ dry_run: true }), question, async (confirmation) => {
		await remove(confirmation);
		go(stationHref(station));
	});
}

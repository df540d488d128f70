// SPDX-License-Identifier: Apache-2.0
// The dialogs that create, change, purge, recover and remove a station.

import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { count, plural } from "../../lib/format.js";
import { go, href } from "../../lib/router.js";
import { can, session } from "../../lib/session.js";
import { STATION_SETTINGS } from "../../lib/setting-rows.js";
import { settingField } from "../../lib/settings.js";
import { formDialog } from "../../ui/dialog.js";
import { facts } from "../../ui/layout.js";
import { act } from "../../ui/toast.js";
import { isQueuePage } from "../common.js";
import { isQueue } from "./describe.js";
import { confirmLoss, confirmPreviewed, lossNotice, needsName, runConfirming } from "./loss.js";

/** @typedef {import("./loss.js").Question} Question */
/** @typedef {import("../../ui/form.js").Field} Field */
/** @typedef {import("../../ui/form.js").Values} Values */
/** @typedef {string | number | boolean | string[]} SettingValue */

const NAME_LENGTH_MAX = 128;

/** Applies the server's rule for the names of stations and groups. @param {string} name */
function nameProblem(name) {
	if (/[^\w.-]/.test(name)) return 'A name has only the letters a to z, digits, "_", "-" and ".".';
	if (/^[_.-]|[_.-]$/.test(name)) return "A name begins and ends with a letter or a digit.";
	return name.length > NAME_LENGTH_MAX && `A name has at most ${NAME_LENGTH_MAX} characters.`;
}

/** @param {string} text */
const listOf = (text) => text.split(/[\s,]+/).filter(Boolean);

/** The limit of each retention that has one. The form also offers the later limits beside it. */
const LIMITS = [["age", "max_age"], ["messages", "max_msgs"], ["bytes", "max_bytes"]];
/** @param {string} name */
const isLimit = (name) => LIMITS.some(([, limit]) => limit === name);

/** @param {number} index of LIMITS @returns {Partial<Field>} */
function limitLayout(index) {
	return {
		when: ({ retention }) => LIMITS.slice(0, index + 1).some(([word]) => word === retention),
		required: false,
		placeholder: "No limit",
		hint: "For each partition.",
		check: (text, { retention }) => !text && retention === LIMITS[index][0] && "This is required.",
	};
}

/** Where a field differs from the usual one, which is below "More settings". @type {Record<string, Partial<Field>>} */
const LAYOUT = {
	partitions: { advanced: false },
	replicas: { advanced: false, when: () => session.cluster },
	retention: { half: true },
	max_msgs: limitLayout(1),
	max_bytes: limitLayout(2),
	by_name: { advanced: false },
	subjects: { mono: true },
	dead_letters: { half: true },
	dls_full: { when: ({ dead_letters }) => dead_letters === "failed" },
};

/** Returns the fields for a new station, or for one with these settings. The retention is first. @param {object} [present] @returns {Field[]} */
function settingFields(present) {
	const rows = STATION_SETTINGS.filter(({ isFixed }) => !present || !isFixed);
	const first = rows.filter(({ name, needs }) => name === "retention" || needs === "retention");
	return [...new Set([...first, ...rows])].map((row) => ({ ...settingField(row, present), advanced: !first.includes(row), ...LAYOUT[row.name] }));
}

/** @type {Field} */
const GROUPS_FIELD = { name: "groups", label: "Groups", placeholder: "billing, shipping", hint: "Each group receives every message. You can add groups later.",
	check: (text) => listOf(text).map(nameProblem).find(Boolean) };
const SETTINGS = [...settingFields().filter((field) => !field.advanced), GROUPS_FIELD, ...settingFields().filter((field) => field.advanced)];
const LISTS = ["groups", ...STATION_SETTINGS.filter(({ type }) => type === "texts" || type === "durations").map(({ name }) => name)];

/** Returns the settings whose value differs from the one that the form began with. @param {Field[]} fields @param {Values} values */
function changesOf(fields, values) {
	const isNewRetention = values.retention !== fields.find(({ name }) => name === "retention")?.value;
	const changed = fields.filter(({ name, value = "" }) => values[name] !== value || (isNewRetention && isLimit(name)));
	const mayBeEmpty = (/** @type {string} */ name) => LISTS.includes(name) || (isLimit(name) && !isNewRetention);
	const given = changed.filter(({ name }) => values[name] !== undefined && (values[name] !== "" || mayBeEmpty(name)));
	return given.map(({ name, type }) => {
		const text = isLimit(name) ? values[name] || "0" : values[name];
		const value = LISTS.includes(name) ? listOf(text) : type === "number" || (name === "replicas" && text !== "auto") ? Number(text) : text;
		return /** @type {[string, SettingValue]} */ ([name, value]);
	});
}

/** @param {[string, SettingValue][]} changes */
function optionsOf(changes) {
	return Object.fromEntries(changes.map(([name, value]) => {
		if (value === false) return [`no-${name.replaceAll("_", "-")}`, true];
		return [name === "groups" ? "group" : name.replaceAll("_", "-"), Array.isArray(value) ? [value.join(",")] : value];
	}));
}

/** @type {Field} */
export const NAME_FIELD = { name: "name", label: "Name", placeholder: "orders", required: true, check: nameProblem };

/** Other users may lack the permission to store the name as a subject. @param {Field} field @returns {Field} */
function proposedField(field) {
	return field.name === "by_name" ? { ...field, value: can("management") } : field;
}

const QUEUE_FIELD = /** @type {Field} */ ({ name: "queue", label: "Work queue", type: "checkbox", value: false,
	hint: "Keeps each job until it is done, retries it, and at last keeps it as a dead letter. Its group is workers, unless you name others." });
/** A queue has its own values for these settings. */
const OF_QUEUE = ["retention", "max_age", "max_msgs", "max_bytes", "tombstone_age", "needs_group", "by_name", "default_max_deliveries", "default_retry_delay",
	"dls_max_age", "dls_full"];

/** @param {Field} field @returns {Field} */
const unlessQueue = (field) => (OF_QUEUE.includes(field.name) ? { ...field, when: (values) => !values.queue && (!field.when || field.when(values)) } : field);

/** @param {Values} values @returns {[string, SettingValue][]} */
const creationOf = (values) => [...(values.queue ? /** @type {[string, SettingValue][]} */ ([["queue", true]]) : []), ...changesOf(SETTINGS, values)];

export function createStation() {
	return formDialog({
		title: "Create a station",
		fields: [NAME_FIELD, QUEUE_FIELD, ...SETTINGS.map(proposedField).map(unlessQueue)],
		submit: "Create",
		command: (values) => command("station add", [values.name || "NAME"], optionsOf(creationOf(values))),
		async run(values) {
			const created = await send("POST", "stations", { body: { name: values.name, ...Object.fromEntries(creationOf(values)), create_only: true } });
			go(href`/stations/${created.station}`);
		},
		done: (values) => `Created ${values.name}`,
	});
}

/** Retention by key is chosen when the station is created. @param {Field} field @param {string} [value] @returns {Field} */
function retentionField(field, value = "") {
	const possible = (field.options ?? []).filter(([choice]) => (choice === "key") === (value === "key"));
	return { ...field, value, options: possible };
}

/** @param {Api.Station} station */
export async function changeStation({ station: name, settings, is_station }) {
	const fields = settingFields(settings).map((field) => (field.name === "retention" ? retentionField(field, settings.retention) : field));
	if (!is_station) Object.assign(fields.find((field) => field.name === "by_name") ?? {}, { when: () => false });
	if (!is_station) Object.assign(fields.find((field) => field.name === "subjects") ?? {}, { label: "Subjects", advanced: false });
	/** @param {Values} values @param {boolean} [yes] */
	const line = (values, yes) => command("station set", [name], { ...optionsOf(changesOf(fields, values)), yes });
	/** @param {Values} values @param {object} [more] */
	const patch = (values, more) => send("PATCH", path("stations/{station}", name), { body: { ...Object.fromEntries(changesOf(fields, values)), ...more } });
	/** @param {Values} values */
	async function run(values) {
		if (!changesOf(fields, values).length) throw new Error("You have changed nothing.");
		const preview = await patch(values, { dry_run: true });
		const change = (/** @type {object} */ confirmation) => patch(values, confirmation);
		if (preview.loss?.text) await confirmLoss(name, preview, line(values, true), change);
		else await runConfirming(name, line(values, true), change);
	}
	await formDialog({ title: `Change ${name}`, fields, command: (values) => line(values), run, done: `Changed ${name}` });
}

/** @param {Api.Station} station */
export function purgeStation(station) {
	const { station: name } = station;
	const hasJobs = isQueue(station);
	/** @param {{ dry_run?: boolean, accept_loss?: boolean, expected_plan?: string }} given */
	function purge({ expected_plan, ...query }) {
		const request = { query, body: { expected_plan } };
		return hasJobs ? send("POST", path("queues/{queue}/purge", name), request) : send("POST", path("stations/{station}/purge", name), request);
	}
	const text = hasJobs
		? "The waiting, delayed, retrying and running jobs are gone for good. Dead letters and recurring jobs stay."
		: "The messages are gone for good, whether or not the groups have received them. The groups, delayed messages and dead letters stay.";
	/** @type {(loss?: Api.Loss) => Question} */
	const question = (loss) => ({
		title: `Purge ${name}?`,
		text: [lossNotice(loss), h("p", text)],
		typed: needsName(loss) ? name : undefined,
		submit: "Purge",
		danger: true,
		command: command(hasJobs ? "queue purge" : "station purge", [name], { yes: true }),
		done: `Purged ${name}`,
	});
	return confirmPreviewed(() => purge({ dry_run: true }), question, purge);
}

/** A count that is not known is null. @param {Api.Loss} [loss] */
const hasContent = (loss) =>
	[loss?.messages, loss?.dead_letters, loss?.delayed_messages, loss?.schedules, loss?.recurring_jobs]
		.some((number) => number !== undefined && number !== 0);

/** The number of messages changes all the time, so it is not what the user confirms. @param {Api.Loss} [loss] */
function contentText(loss) {
	const now = typeof loss?.messages === "number" ? `, now ${plural(loss.messages, "message")}` : "";
	return `${loss?.groups ? `${plural(loss.groups, "group")} and ` : ""}everything in it${now}`;
}

/** @param {Api.Station} station */
export function removeStation({ station: name }) {
	const remove = (/** @type {object} */ query) => send("DELETE", path("stations/{station}", name), { query });
	const noun = isQueuePage() ? "queue" : "station";
	/** @type {(loss?: Api.Loss) => Question} */
	const question = (loss) => ({
		title: `Remove ${name}?`,
		text: [lossNotice(loss), h("p", `The ${noun} is gone for good, with ${contentText(loss)}.`)],
		submit: "Remove",
		danger: true,
		typed: hasContent(loss) || needsName(loss) ? name : undefined,
		command: command(`${noun} rm`, [name], { yes: true }),
		done: `Removed ${name}`,
	});
	return confirmPreviewed(() => remove({ dry_run: true }), question, async (confirmation) => {
		await remove(confirmation);
		go(`#/${noun}s`);
	});
}

/** Asks the server what is lost, and then the user whether to accept that. @param {Api.Station} station */
export function recoverStation({ station: name }) {
	const recover = (/** @type {boolean} */ accept_loss) => send("POST", path("stations/{station}/recover", name), { body: { accept_loss } });
	return act(async () => {
		/** @type {{ stream: string, lost: number, kept: number }[]} */
		const partitions = (await recover(false)).partitions;
		const losses = facts(partitions.map(({ stream, lost, kept }) => [stream, `${plural(lost, "message")} lost, ${count(kept)} kept`]));
		await formDialog({
			title: `Recover ${name}?`,
			description: "The station continues without the lost messages. If you have a backup, restore it instead.",
			extra: () => losses,
			submit: "Accept the loss",
			danger: true,
			command: command("station recover", [name], { "accept-loss": true }),
			run: () => recover(true),
			done: `${name} is in service again`,
		});
	});
}

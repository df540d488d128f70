// SPDX-License-Identifier: Apache-2.0
// Resends, copies and drops dead letters: those with given ids, or all that match a filter.
import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { count, plural } from "../../lib/format.js";
import { formDialog } from "../../ui/dialog.js";
import { act, toast } from "../../ui/toast.js";
import { stationNames } from "../common.js";
import { confirmLoss, confirmPreviewed, lossNotice, needsName } from "../station/loss.js";
import { isSearch } from "./search.js";

/**
 * @typedef {object} Choice
 * @property {string} station
 * @property {string[]} [ids] without them, all that match the filter
 * @property {import("./search.js").Filter} [filter]
 * @property {number} count
 * @property {boolean} [hasNoGroup] none of them belongs to a group
 * @property {boolean} [mayProduce] the station takes new messages from this user
 * @property {(ids: string[]) => void} [onDone] receives the ids for which the action has succeeded
 */

/** @type {(choice: Choice) => {ids?: string[], all?: boolean} & import("./search.js").Filter} */
const selector = ({ ids, filter }) => (ids ? { ids } : { all: true, ...filter });

/** @type {(verb: string, choice: Choice, options: Record<string, boolean>, target?: string) => string} */
const letterCommand = (verb, { station, ids, filter }, options, target) =>
	command(`dls ${verb}`, [station, ...(target ? [target] : []), ...(ids ?? [])], {
		...(ids ? {} : { all: true, ...filter }),
		...options,
	});

/** @param {Choice} choice */
function subject({ ids, filter, count: total }) {
	if (ids?.length === 1) return `dead letter ${ids[0]}`;
	return [isSearch(filter) ? "all matching dead letters" : plural(total, "dead letter"), filter?.group && `of ${filter.group}`].filter(Boolean).join(" ");
}

/**
 * Sends the request, and throws if it has failed for some of the dead letters.
 * @param {"resend" | "copy" | "drop"} verb
 * @param {Choice} choice
 * @param {{to?: string, erase?: boolean, accept_loss?: boolean, expected_plan?: string, target?: string, again?: boolean, cursor?: string}} body
 */
async function request(verb, choice, body) {
	const answer = await send("POST", path(`stations/{station}/dead-letters/${verb}`, choice.station), { body: { ...selector(choice), ...body } });
	const results = answer.results ?? [];
	const failed = results.filter((result) => result.error);
	choice.onDone?.(results.filter((result) => !result.error).map((result) => result.ref));
	if (!failed.length) return answer;
	// Another attempt must not repeat what has succeeded.
	if (choice.ids) choice.ids = failed.map((result) => result.ref);
	throw new Error(
		`${count(answer.done)} succeeded and ${count(failed.length)} failed. Dead letter ${failed[0].ref}: ${failed[0].error?.message}`,
	);
}

/**
 * Resends or drops. A search goes page by page and, like a job, passes over the dead letters for which the action fails.
 * @param {"resend" | "drop"} verb @param {Choice} choice @param {{to?: string, overwrite?: boolean, erase?: boolean, accept_loss?: boolean, expected_plan?: string}} body
 */
async function change(verb, choice, body) {
	if (!isSearch(choice.filter)) return void (await request(verb, choice, body));
	let [done, failed, cursor, problem] = [0, 0, "", ""];
	do {
		const route = path(`stations/{station}/dead-letters/${verb}`, choice.station);
		const answer = await send("POST", route, { body: { ...selector(choice), ...body, cursor } });
		const failure = answer.results?.find((result) => result.error);
		if (failure) problem ||= `Dead letter ${failure.ref}: ${failure.error?.message}`;
		done += answer.done ?? 0;
		failed += answer.failed ?? 0;
		cursor = answer.next ?? "";
	} while (cursor);
	if (failed) throw new Error(`${count(done)} succeeded and ${count(failed)} failed. ${problem}`);
	toast(`${verb === "drop" ? "Dropped" : "Resent"} ${plural(done, "dead letter")}`);
}

/** @param {Choice} choice */
export const resend = (choice) =>
	formDialog({
		title: `Resend ${subject(choice)}`,
		description: "A message that is resent to its group stays listed until the group acknowledges it.",
		submit: "Resend",
		fields: [
			{
				name: "to",
				label: "Resend to",
				type: "select",
				value: choice.hasNoGroup ? "station" : "group",
				options: [
					["group", "The group in which it failed"],
					...(choice.mayProduce ? [["station", "The station, as a new message for every group"]] : []),
				],
				hint: "A message that violated the schema has no group. It goes to the station, and is checked again.",
			},
			{
				name: "overwrite",
				label: "Overwrite newer values",
				type: "checkbox",
				value: false,
				when: () => !!choice.ids,
				hint: "Otherwise a message stays a dead letter if its key has a newer value, in this station or in the target of its flow.",
			},
		],
		command: (values) => letterCommand("resend", choice, { "to-station": values.to === "station", overwrite: values.overwrite }),
		run: (values) => change("resend", choice, { to: values.to, overwrite: values.overwrite || undefined }),
		done: choice.ids ? `Resent ${subject(choice)}` : undefined,
	});

const DROP_TEXT = "A dropped dead letter cannot be resent. This cannot be undone.";

/** @param {Choice} choice @param {{ erase?: boolean }} [options] */
function previewDrop(choice, options) {
	const body = { ...selector(choice), ...options, dry_run: true };
	return send("POST", path("stations/{station}/dead-letters/drop", choice.station), { body });
}

/** Drops those that the dialog has counted, and leaves later ones. @param {Choice} choice */
function dropAll(choice) {
	/** @type {(loss?: Api.Loss) => import("../station/loss.js").Question} */
	const question = (loss) => ({
		title: `Drop ${subject({ ...choice, count: loss?.dead_letters ?? choice.count })}?`,
		text: [needsName(loss) && lossNotice(loss), h("p", DROP_TEXT)],
		typed: needsName(loss) ? choice.station : undefined,
		submit: "Drop",
		danger: true,
		command: letterCommand("rm", choice, { yes: true }),
	});
	return confirmPreviewed(() => previewDrop(choice), question, (confirmed) => change("drop", choice, confirmed));
}

/** The dialog has named these dead letters, but not the protection. @param {Choice} choice @param {boolean} erase */
async function dropNamed(choice, erase) {
	const { loss } = await previewDrop(choice, { erase });
	const run = () => change("drop", choice, { erase, accept_loss: true });
	const line = letterCommand("rm", choice, { erase, yes: true });
	await (needsName(loss) ? confirmLoss(choice.station, { loss }, line, run) : run());
}

/** @param {Choice} choice */
const dropChosen = (choice) =>
	formDialog({
		title: `Drop ${subject(choice)}?`,
		description: DROP_TEXT,
		submit: "Drop",
		danger: true,
		fields: [
			{
				name: "erase",
				label: "Also erase the message",
				type: "checkbox",
				hint: "Removes it from the station and from the dead letters of other groups, and overwrites it on disk.",
			},
		],
		command: (values) => letterCommand("rm", choice, { erase: values.erase, yes: true }),
		run: ({ erase }) => dropNamed(choice, erase),
		done: `Dropped ${subject(choice)}`,
	});

/** @param {Choice} choice */
export const drop = (choice) => (choice.ids ? dropChosen(choice) : dropAll(choice));

/** @param {Choice} choice */
export function copy(choice) {
	/** @type {(values: import("../../ui/form.js").Values<"again">) => string} */
	const shown = (values) => letterCommand("copy", choice, { again: values.again }, values.target || "TARGET");
	return formDialog({
		title: `Copy ${subject(choice)}`,
		description: "Stores copies in another station. The dead letters stay.",
		submit: "Copy",
		fields: [
			{ name: "target", label: "To station", required: true, suggest: stationNames },
			{ name: "again", label: "Also those that were copied there before", type: "checkbox", when: () => !choice.ids },
		],
		command: shown,
		run: async (values) => {
			let copied = 0;
			let cursor;
			do {
				/** @type {Api.DeadLetterOutcome} */
				const answer = await request("copy", choice, { target: values.target, again: values.again, cursor });
				copied += answer.done ?? 0;
				cursor = answer.next;
			} while (cursor);
			toast(`Copied ${plural(copied, "dead letter")} to ${values.target}`, { tone: "good", command: shown(values) });
		},
	});
}

/** @param {string} station */
export const cancelJob = (station) =>
	act(() => send("POST", path("stations/{station}/dead-letters/cancel", station)), { done: "Stopped the operation", command: command("dls cancel", [station]) });

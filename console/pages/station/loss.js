// SPDX-License-Identifier: Apache-2.0
// Shows the server's preview of what a change removes, and asks for a confirmation.

import { ApiError } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { confirm } from "../../ui/dialog.js";
import { badge, notice } from "../../ui/layout.js";

const ERROR_LOSS = 15605;
const ERROR_PROTECTED = 15630;

/** @typedef {{ title: string, submit: string, text?: string }} Wording */
/** @typedef {{ accept_loss?: boolean, expected_plan?: string }} Confirmation */

/** @param {Api.Station} station */
export const protectedBadge = ({ settings }) => settings.protect && badge("Protected", "good");

/** @param {Api.Loss} [loss] */
export function lossNotice(loss) {
	if (!loss?.text) return undefined;
	const text = `This ${loss.text}.`;
	return loss.is_protected ? notice("bad", "The station is protected", text) : notice("warn", "", text);
}

/** A protected station's loss is confirmed by typing a name. @param {Api.Loss} [loss] */
export const needsName = (loss) => Boolean(loss?.is_protected && loss.text);

/**
 * Returns the loss of a dry run, and the plan that limits the confirmed change to it. After an error it returns neither,
 * and the change itself then reports that error.
 * @param {Promise<{ loss?: Api.Loss, plan?: string }>} dryRun @returns {Promise<{ loss?: Api.Loss, plan?: string }>}
 */
export const previewOf = (dryRun) => dryRun.catch(() => ({}));

/** Returns the kinds of stored data that a loss has, or may have. @param {Api.Loss} loss */
function removedWords({ messages = 0, dead_letters = 0, finished_jobs = 0 }) {
	const kinds = [messages !== 0 && "stored messages", dead_letters !== 0 && "dead letters", finished_jobs !== 0 && "finished jobs"];
	return kinds.filter(Boolean).join(" and ");
}

/**
 * Asks in a further dialog, and throws if the user declines.
 * @param {string} name to type for a protected station @param {Api.Loss} loss
 * @param {string | undefined} command @param {() => unknown} run @param {Wording} [wording]
 */
export async function confirmLoss(name, loss, command, run, wording) {
	const removed = wording ? "" : removedWords(loss);
	const warning = `With this change, ${name} loses ${removed}. They cannot be brought back.`;
	const isAccepted = await confirm({
		title: removed ? `Remove ${removed}?` : `Change ${name} all the same?`,
		text: h("div.stack", lossNotice(loss), removed && h("p", warning)),
		typed: loss.is_protected ? name : undefined,
		submit: removed ? "Change and remove" : "Change",
		danger: true,
		command,
		run,
		...wording,
	});
	if (!isAccepted) throw new Error("Nothing was changed.");
}

/**
 * Runs a change. If the server refuses its loss, asks and runs it again with the confirmation.
 * @param {string} name @param {string | undefined} command
 * @param {(confirmation: Confirmation) => Promise<unknown>} run
 * @param {{ hasAsked?: boolean, wording?: Wording }} options hasAsked: the user has agreed in a dialog, so only protection asks again
 */
export async function runConfirming(name, command, run, { hasAsked, wording } = {}) {
	try {
		await run({});
	} catch (error) {
		if (!(error instanceof ApiError) || (error.code !== ERROR_PROTECTED && error.code !== ERROR_LOSS)) throw error;
		const { loss, plan } = /** @type {{ loss?: Api.Loss, plan?: string }} */ (error.answer);
		const reason = /and this change (.*)\. To confirm it/.exec(error.message)?.[1] ?? "removes data";
		const is_protected = error.code === ERROR_PROTECTED || Boolean(loss?.is_protected);
		const runConfirmed = () => run({ accept_loss: true, ...(plan && { expected_plan: plan }) });
		if (hasAsked && !is_protected) await run({ accept_loss: true });
		else await confirmLoss(name, { text: reason, ...loss, is_protected }, command, runConfirmed, wording);
	}
}

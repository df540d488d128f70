// SPDX-License-Identifier: Apache-2.0
// Shows the server's preview of what a change removes, and asks for a confirmation. Only the user answers a refusal.

import { ApiError } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { confirm } from "../../ui/dialog.js";
import { badge, notice } from "../../ui/layout.js";
import { act, toast } from "../../ui/toast.js";

const ERROR_LOSS = 15605;
const ERROR_PROTECTED = 15630;

/** @typedef {{ title: string, submit: string, text?: string }} Wording */
/** @typedef {{ accept_loss?: boolean, expected_plan?: string }} Confirmation */
/** @typedef {{ loss?: Api.Loss, plan?: string }} Preview the answer to a dry run, or a refusal */
/** @typedef {(confirmation: Confirmation) => unknown} Change */
/** @typedef {Omit<Parameters<typeof confirm>[0], "run">} Question */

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

/** Returns the kinds of stored data that a loss has, or may have. @param {Api.Loss} loss */
function removedWords({ messages = 0, dead_letters = 0, finished_jobs = 0 }) {
	const kinds = [messages !== 0 && "stored messages", dead_letters !== 0 && "dead letters", finished_jobs !== 0 && "finished jobs"];
	return kinds.filter(Boolean).join(" and ");
}

/** Returns what the server wants confirmed, and throws any other error. @param {unknown} error @returns {Preview} */
function refusalOf(error) {
	if (!(error instanceof ApiError) || (error.code !== ERROR_PROTECTED && error.code !== ERROR_LOSS)) throw error;
	const { loss, plan } = /** @type {Preview} */ (error.answer);
	const reason = /and this change (.*)\. To confirm it/.exec(error.message)?.[1] ?? "removes data";
	const is_protected = error.code === ERROR_PROTECTED || Boolean(loss?.is_protected);
	return { loss: { text: reason, ...loss, is_protected }, plan };
}

const askedAgain = () => notice("bad", "Nothing was changed yet", "This loses more than the last question showed.");

/**
 * Asks, and runs the change with the plan of what was shown. Asks again as long as the server finds a further loss.
 * @param {Preview} preview @param {(loss?: Api.Loss) => Question} questionOf @param {Change} change
 * @returns {Promise<boolean>} whether the change was made
 */
async function askUntilDone({ loss, plan }, questionOf, change) {
	for (let isRepeated = false; ; isRepeated = true) {
		const { text, done, ...question } = questionOf(loss);
		let refusal = /** @type {Preview | undefined} */ (undefined);
		const run = async () => {
			try {
				await change({ accept_loss: Boolean(loss?.text) || undefined, expected_plan: plan });
			} catch (error) {
				refusal = refusalOf(error);
			}
		};
		const shown = h("div.stack", isRepeated && askedAgain(), text);
		const isAccepted = await confirm({ ...question, text: shown, run });
		if (!refusal) {
			if (isAccepted && done) toast(done);
			return isAccepted;
		}
		loss = refusal.loss;
		plan = refusal.plan ?? plan;
	}
}

/**
 * Opens the dialog of a removal with the result of its dry run. If that fails, shows the error and asks nothing.
 * @param {() => Promise<Preview>} dryRun @param {(loss?: Api.Loss) => Question} questionOf @param {Change} change
 */
export async function confirmPreviewed(dryRun, questionOf, change) {
	/** @type {Preview} */
	let preview = {};
	return (await act(async () => (preview = await dryRun()))) && askUntilDone(preview, questionOf, change);
}

/**
 * Asks in a further dialog, and throws if the user declines.
 * @param {string} name to type for a protected station @param {Preview} preview
 * @param {string | undefined} command @param {Change} change @param {Wording} [wording]
 */
export async function confirmLoss(name, preview, command, change, wording) {
	/** @param {Api.Loss} [loss] @returns {Question} */
	function questionOf(loss) {
		const removed = wording || !loss ? "" : removedWords(loss);
		const warning = `With this change, ${name} loses ${removed}. They cannot be brought back.`;
		return {
			title: removed ? `Remove ${removed}?` : `Change ${name} all the same?`,
			text: [lossNotice(loss), removed && h("p", warning)],
			typed: loss?.is_protected ? name : undefined,
			submit: removed ? "Change and remove" : "Change",
			danger: true,
			command,
			...wording,
		};
	}
	const accept = (/** @type {Confirmation} */ confirmation) => change({ ...confirmation, accept_loss: true });
	if (!(await askUntilDone(preview, questionOf, accept))) throw new Error("Nothing was changed.");
}

/**
 * Runs a change. If the server refuses its loss, asks and runs it again with the confirmation.
 * @param {string} name @param {string | undefined} command @param {Change} change
 * @param {{ wording?: Wording }} options
 */
export async function runConfirming(name, command, change, { wording } = {}) {
	try {
		await change({});
	} catch (error) {
		await confirmLoss(name, refusalOf(error), command, change, wording);
	}
}

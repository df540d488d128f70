// SPDX-License-Identifier: Apache-2.0
// The two ways in which a user gives up a draft.

import { button } from "./controls.js";
import { confirm } from "./dialog.js";

/** @typedef {import("../lib/draft.js").Draft} Draft */

/** @param {Draft} draft @param {() => unknown} [onDiscard] */
export function discardButton(draft, onDiscard) {
	const onclick = () => (draft.discard(), onDiscard?.());
	return draft.isEdited && button("Discard the changes", { kind: "quiet", small: true, onclick });
}

/** Returns true if a text of the draft may be overwritten. Asks if it is edited. @param {Draft} draft @param {string} name */
export async function mayReplace(draft, name) {
	if (!draft.text(name)) return true;
	const text = "The editor has changes that you have not saved.";
	return confirm({ title: "Replace your changes?", text, submit: "Replace", danger: true, run: () => {} });
}

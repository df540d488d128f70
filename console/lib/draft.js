// SPDX-License-Identifier: Apache-2.0
// What the user has typed and not yet saved. A draft may hold secrets, so it is kept in memory only.

export class Draft {
	/** @type {Record<string, string | boolean | File | null>} The values that differ from those at the start. */
	edits = {};

	get isEdited() {
		return Object.keys(this.edits).length > 0;
	}

	/** @param {string} name @param {Draft["edits"][string]} value @param {unknown} [initial] */
	set(name, value, initial) {
		if (value === initial) delete this.edits[name];
		else this.edits[name] = value;
	}

	/** Returns an edited text, or undefined. @param {string} name */
	text(name) {
		const value = this.edits[name];
		return typeof value === "string" ? value : undefined;
	}

	discard() {
		this.edits = {};
	}
}

/** @type {Map<string, Draft>} */
const drafts = new Map();

/** Returns a draft that survives a visit to another page. @param {string} key such as "flow big" */
export function draftOf(key) {
	const draft = drafts.get(key) ?? new Draft();
	drafts.set(key, draft);
	return draft;
}

export const discardDrafts = () => drafts.forEach((draft) => draft.discard());

addEventListener("beforeunload", (event) => {
	if ([...drafts.values()].some((draft) => draft.isEdited)) event.preventDefault();
});

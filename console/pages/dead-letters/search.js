// SPDX-License-Identifier: Apache-2.0
// The form that selects dead letters by a condition and by time.
import { h } from "../../lib/dom.js";
import { parseDuration } from "../../lib/format.js";
import { button } from "../../ui/controls.js";

/** @typedef {{group?: string, cause?: string, where?: string, since?: string, until?: string}} Filter */

export const FILTERS = ["group", "cause", "where", "since", "until"];

/** @type {(query: Record<string, string>) => Filter} */
export const filterOf = (query) => Object.fromEntries(FILTERS.map((name) => [name, query[name] || undefined]));

/** @type {(filter?: Filter) => boolean} The server tests these page by page, so the number of matches is not known. */
export const isSearch = (filter) => Boolean(filter?.where || filter?.since || filter?.until);

/**
 * Fixes a duration to a time, so that a later action covers the period that the list shows. The server refuses other texts.
 * @param {string} text
 */
function fixedTime(text) {
	if (!text || text.endsWith("Z")) return text;
	const isDate = /^\d{4}-\d\d-\d\d/.test(text);
	const time = isDate ? Date.parse(text.length > 10 ? text.replace(" ", "T") : `${text}T00:00`) : Date.now() - parseDuration(text) / 1e6;
	return time >= 0 ? new Date(time).toISOString() : text;
}

/** @param {import("../../lib/page.js").Page} page */
export function searchForm(page) {
	/** @param {Event} event */
	function onsubmit(event) {
		event.preventDefault();
		const form = new FormData(/** @type {HTMLFormElement} */ (event.target));
		const [where, since, until] = ["where", "since", "until"].map((name) => String(form.get(name)).trim());
		page.setQuery({ where, since: fixedTime(since), until: fixedTime(until), after: null });
	}
	/** @param {string} name @param {string} label @param {string} placeholder */
	const input = (name, label, placeholder) =>
		h("label.labelled", h("span", label), h("input", { name, placeholder, value: page.query[name] ?? "", spellcheck: "false", autocomplete: "off" }));
	return h(
		"form.message-search",
		{ role: "search", onsubmit },
		h(
			"div.row",
			input("where", "Condition", "payload.total > 100"),
			input("since", "Since", "12h or 2026-03-01 14:30"),
			input("until", "Until", "now"),
			button("Search", { type: "submit" }),
		),
	);
}

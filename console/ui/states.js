// SPDX-License-Identifier: Apache-2.0
// What a page shows instead of data: while it loads, when there is none, after an error, and without the right.

import { h } from "../lib/dom.js";
import { ago, dateTime, sentence } from "../lib/format.js";
import { can } from "../lib/session.js";
import { errorText } from "../lib/wording.js";
import { commandLine } from "./code.js";
import { button } from "./controls.js";
import { icon } from "./icons.js";
import { notice } from "./layout.js";

/** @typedef {import("../lib/dom.js").View} View */

/** @param {{ icon?: string, title: string, text?: View, actions?: View, command?: string | false, tone?: string }} options */
export function empty({ icon: name = "search", title, text, actions, command, tone }) {
	return h(
		"div.empty",
		{ class: tone },
		h("span.empty-icon", icon(name)),
		h("p.empty-title", title),
		text && h("p.muted", text),
		actions && h("div.row", actions),
		command && can("change") && commandLine(command),
	);
}

/** @param {string} [what] such as "see the audit log" */
export function noRight(what = "see this") {
	return empty({ icon: "lock", title: `You do not have permission to ${what}`, text: "A user who manages this account can give it to you." });
}

export function payloadsHidden() {
	const text = "You are a viewer without payloads: you see how many messages and dead letters there are, but not what they contain.";
	return empty({ icon: "lock", title: "Payloads are hidden", text });
}

/** @param {{ status?: number, message: string }} error @param {() => void} [retry] */
export function failure(error, retry) {
	if (error.status === 403) return noRight();
	const isMissing = error.status === 404;
	return h("div", { role: "alert" }, empty({
		icon: isMissing ? "search" : "warning",
		tone: isMissing ? "" : "bad",
		title: isMissing ? "Not found" : "This could not be loaded",
		text: error instanceof Error ? errorText(error) : sentence(error.message),
		actions: retry && button("Try again", { icon: "refresh", onclick: retry }),
	}));
}

/** @param {number} [rows] */
export function skeleton(rows = 5) {
	return h("div.skeleton", { role: "status", "aria-label": "Loading" }, Array.from({ length: rows }, () => h("span")));
}

/** States the age of data that is not current. A screen reader does not announce each tick. @param {number | undefined} time */
export function age(time) {
	return time ? h("span.age", { "aria-live": "off" }, `As of ${dateTime(time).slice(11)}, ${ago(time)}`) : null;
}

/**
 * Shows the data of a resource. Old data stays if a refresh fails.
 * @template Data
 * @param {import("../lib/page.js").Resource<Data>} resource @param {(data: NoInfer<Data>) => View} view
 */
export function loaded(resource, view) {
	const { data, error } = resource;
	if (data === undefined) return error ? failure(error, () => resource.reload()) : skeleton();
	// The banner already reports a server that does not answer.
	return [error?.status ? notice("warn", "This is out of date", [sentence(error.message), " ", age(resource.time)]) : null, view(data)];
}

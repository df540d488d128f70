// SPDX-License-Identifier: Apache-2.0
// Commands and code to copy.

import { h } from "../lib/dom.js";
import { copyButton } from "./controls.js";

const SHOWN_MAX = 2000;

/** @param {string} text */
export function commandLine(text) {
	const shown = text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)}…` : text;
	return h("div.command", h("code", { tabindex: shown.length > 120 ? 0 : null }, shown), copyButton(text, "Copy the command"));
}

/** @param {string} text @param {{ label?: string }} [options] */
export function codeBlock(text, { label = "Code" } = {}) {
	return h("div.code-block", h("pre", { tabindex: 0, role: "group", "aria-label": label }, text), copyButton(text, `Copy: ${label}`));
}

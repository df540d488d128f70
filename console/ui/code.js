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

/** Code in a sentence. A line ends only between its words, not after the hyphens of an option. @param {string} text @param {string} [kind] a class */
export function inlineCode(text, kind) {
	return h("code", { class: kind }, text.split(/(\S+)/).map((part, index) => (index % 2 ? h("span.word", part) : part)));
}

/** Colours lines of comment and strings, which look alike in all languages that the console shows. @param {string} text */
function coloured(text) {
	const parts = text.split(/(^[ \t]*(?:#|\/\/).*|"[^"\n]*"|'[^'\n]*'|`[^`\n]*`)/m);
	return parts.map((part, index) => (index % 2 ? h("span", { class: /^\s*[#/]/.test(part) ? "muted" : "json-string" }, part) : part));
}

/** @param {string} text @param {{ label?: string, isProgram?: boolean }} [options] */
export function codeBlock(text, { label = "Code", isProgram } = {}) {
	const code = h("pre", { tabindex: 0, role: "group", "aria-label": label }, isProgram ? coloured(text) : text);
	return h("div.code-block", code, copyButton(text, `Copy: ${label}`));
}

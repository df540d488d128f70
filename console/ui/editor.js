// SPDX-License-Identifier: Apache-2.0
// A text area with line numbers. Tab keeps its meaning for the keyboard: it leaves the editor.
import { h } from "../lib/dom.js";

/**
 * Continues the indentation of the line on which Enter is pressed.
 * @param {KeyboardEvent} event
 */
function keepIndentation(event) {
	if (event.key !== "Enter" || event.isComposing || event.ctrlKey || event.metaKey) return;
	const area = /** @type {HTMLTextAreaElement} */ (event.target);
	const before = area.value.slice(0, area.selectionStart);
	const indentation = /^[ \t]*/.exec(before.slice(before.lastIndexOf("\n") + 1))?.[0];
	// Unlike an assignment to `value`, this edit can be undone.
	if (indentation && document.execCommand("insertText", false, `\n${indentation}`)) event.preventDefault();
}

/** @param {Event} event */
function scrollNumbers(event) {
	const area = /** @type {HTMLTextAreaElement} */ (event.target);
	if (area.previousElementSibling) area.previousElementSibling.scrollTop = area.scrollTop;
}

/**
 * @param {object} props
 * @param {string} props.label
 * @param {string} props.value
 * @param {(text: string) => unknown} [props.onChange] without it, the text cannot be changed
 * @param {number} [props.errorLine] the number that is marked
 */
export function editor({ label, value, onChange, errorLine }) {
	const numbers = value.split("\n").map((_, index) => `${index + 1}\n`);
	const marked = errorLine && errorLine <= numbers.length ? errorLine : 0;
	return h(
		"div.editor",
		{ style: { "--lines": numbers.length } },
		h(
			"div.editor-numbers",
			{ "aria-hidden": "true" },
			marked
				? [numbers.slice(0, marked - 1).join(""), h("mark", numbers[marked - 1]), numbers.slice(marked).join("")]
				: numbers.join(""),
		),
		h("textarea", {
			"aria-label": label,
			"aria-invalid": marked > 0 && "true",
			value,
			readonly: !onChange,
			spellcheck: "false",
			autocapitalize: "off",
			wrap: "off",
			oninput: (/** @type {Event} */ event) => onChange?.(/** @type {HTMLTextAreaElement} */ (event.target).value),
			onkeydown: keepIndentation,
			onscroll: scrollNumbers,
		}),
	);
}

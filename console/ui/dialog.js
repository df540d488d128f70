// SPDX-License-Identifier: Apache-2.0
// Modal dialogs. The browser's <dialog> keeps the focus inside, closes on Escape, and returns the focus afterwards.

import { h, redraw } from "../lib/dom.js";
import { commandLine } from "./code.js";
import { button, uniqueId } from "./controls.js";
import { createForm } from "./form.js";
import { notice } from "./layout.js";
import { toast } from "./toast.js";

/** @typedef {import("../lib/dom.js").View} View */
/** @import { Fields, ValuesOf } from "./form.js" */

/** @type {Set<{ title: string, view: () => View, close: () => void }>} */
const dialogs = new Set();

export const dialogsView = () => [...dialogs].map((dialog) => dialog.view());
export const closeDialogs = () => dialogs.forEach((dialog) => dialog.close());

/**
 * Opens a dialog, and resolves when it is closed. Does nothing if one with this title is open, as after a double click.
 * @param {{ title: string, wide?: boolean, bare?: string }} options bare: the class of a dialog that has no header
 * @param {(close: () => void) => View} content
 * @returns {Promise<void>}
 */
export function openDialog({ title, wide, bare }, content) {
	if ([...dialogs].some((dialog) => dialog.title === title)) return Promise.resolve();
	const id = uniqueId("dialog");
	return new Promise((resolve) => {
		function close() {
			/** @type {HTMLDialogElement | null} */ (document.getElementById(id))?.close();
			dialogs.delete(dialog);
			redraw();
			resolve();
		}
		/** @param {HTMLDialogElement} element */
		function mounted(element) {
			element.showModal();
			/** @type {HTMLElement | null} */ (element.querySelector("input, select, textarea, [data-first]"))?.focus();
		}
		// A click beside a form does not close it, because the typed text would be lost.
		const onclick = (/** @type {Event} */ event) => bare && event.target === event.currentTarget && close();
		const header = h("div.dialog-header", h("h2", title), button("Close", { icon: "close", iconOnly: true, kind: "quiet", onclick: close }));
		const attributes = { id, key: id, class: bare ?? (wide ? "dialog wide" : "dialog"), "aria-label": title, mounted, onclose: close, onclick };
		const dialog = { title, close, view: () => h("dialog", attributes, bare ? content(close) : [header, h("div.dialog-body", content(close))]) };
		dialogs.add(dialog);
		redraw();
	});
}

/** The second half of a double click must not confirm the dialog that its first half has opened. @param {MouseEvent} event */
const ignoreSecondClick = (event) => event.detail > 1 && event.preventDefault();

/**
 * Asks for values, shows the equivalent command, and runs the action. An error is shown in the dialog, which stays open.
 * @template {Fields} const Given
 * @template Result
 * @param {{ title: string, description?: View, fields?: Given, submit?: string, danger?: boolean, wide?: boolean,
 *   extra?: (values: ValuesOf<Given>) => View, command?: string | ((values: ValuesOf<Given>) => string | undefined), run: (values: ValuesOf<Given>) => Result,
 *   done?: string | ((values: ValuesOf<Given>, result: Awaited<Result>) => string), onClose?: () => void }} options
 * @returns {Promise<boolean>} whether the action was done
 */
export async function formDialog({ title, description, fields, submit = "Save", danger, wide, extra, command, run, done, onClose }) {
	const form = createForm(/** @type {Given} */ (fields ?? []));
	let isRunning = false;
	let isDone = false;
	let problem = "";

	/** @param {Event} event @param {() => void} close */
	async function onsubmit(event, close) {
		event.preventDefault();
		if (isRunning) return;
		problem = "";
		if (!form.isValid()) return;
		const { values } = form;
		isRunning = true;
		try {
			const result = await run(values);
			isDone = true;
			close();
			if (done) toast(typeof done === "string" ? done : done(values, result));
		} catch (error) {
			problem = form.errorText(error);
		}
		isRunning = false;
		if (problem && !document.querySelector("dialog[open]")) toast(problem, { tone: "bad" });
	}

	/** @param {KeyboardEvent} event */
	function onkeydown(event) {
		if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) /** @type {HTMLFormElement} */ (event.currentTarget).requestSubmit();
	}

	/** @type {Promise<void>} */
	let running = Promise.resolve();
	await openDialog({ title, wide }, (close) => {
		const line = typeof command === "function" ? command(form.values) : command;
		return h(
			"form",
			{ novalidate: true, onkeydown, onsubmit: (/** @type {Event} */ event) => (running = Promise.all([running, onsubmit(event, close)]).then()) },
			h("div.dialog-content", description && h("div.dialog-text", description), form.view(), extra?.(form.values)),
			h(
				"div.dialog-footer",
				problem && h("div", { role: "alert" }, notice("bad", "", problem)),
				line && commandLine(line),
				h(
					"div.row",
					button("Cancel", { onclick: close, "data-first": true }),
					button(submit, { type: "submit", kind: danger ? "danger" : "primary", "aria-busy": isRunning, onclick: ignoreSecondClick }),
				),
			),
		);
	});
	onClose?.();
	// An action that opens another page closes its dialog before it has returned.
	await running;
	return isDone;
}

/**
 * @param {{ title: string, text?: View, submit?: string, danger?: boolean, typed?: string, command?: string, run: () => unknown, done?: string }} options
 *   typed: a name that the user must type, before an action that cannot be undone
 */
export function confirm({ text, typed, submit = "Confirm", ...options }) {
	const check = (/** @type {string} */ value) => value !== typed && "This is not the name.";
	const fields = typed ? [{ name: "typed", label: `Type ${typed} to confirm`, labelView: ["Type ", h("code", typed), " to confirm"], mono: true, check }] : [];
	return formDialog({ ...options, description: text, submit, fields });
}

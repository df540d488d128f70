// SPDX-License-Identifier: Apache-2.0
// Buttons, menus, and the inputs whose value is part of the URL.

import { h, redraw, widget } from "../lib/dom.js";
import { icon } from "./icons.js";

/** @typedef {import("../lib/dom.js").View} View */
/** @typedef {import("../lib/page.js").Page} Page */

const SEARCH_DELAY_MS = 200;
const FIRST_PAGE = { offset: null, after: null };
let lastId = 0;

/** @param {string} prefix */
export const uniqueId = (prefix) => `${prefix}-${++lastId}`;

/**
 * @param {string} label
 * @param {{ icon?: string, kind?: "primary" | "danger" | "quiet", small?: boolean, iconOnly?: boolean, href?: string,
 *   download?: boolean | string, disabled?: boolean, onclick?: (event: MouseEvent) => unknown, [attribute: string]: unknown }} [options]
 */
export function button(label, { icon: name, kind, small, iconOnly, href, ...attributes } = {}) {
	const isLink = href !== undefined && !attributes.disabled;
	return h(
		isLink ? "a.button" : "button.button",
		{
			class: [kind, small && "compact", iconOnly && "icon-only"].filter(Boolean).join(" "),
			...(isLink ? { href } : { type: "button" }),
			...(iconOnly && { "aria-label": label, title: label }),
			...attributes,
		},
		name && icon(name),
		!iconOnly && label,
	);
}

/** @typedef {{ label: string, icon?: string, danger?: boolean, onclick: () => unknown }} MenuItem */

/** A button that opens a list of further actions. @param {string} label @param {(MenuItem | false | null | undefined)[]} items */
export function menu(label, items) {
	const offered = /** @type {MenuItem[]} */ (items.filter(Boolean));
	return offered.length > 0 && widget(`menu ${label}`, () => createMenu(label), offered);
}

/** @param {string} label */
function createMenu(label) {
	const id = uniqueId("menu");
	const list = () => /** @type {HTMLElement} */ (document.getElementById(id));
	/** @param {ToggleEvent} event */
	function place(event) {
		const opener = list().previousElementSibling?.getBoundingClientRect();
		if (event.newState !== "open" || !opener) return;
		const isLow = opener.bottom > innerHeight - 40 * list().children.length - 16;
		Object.assign(list().style, {
			top: isLow ? "auto" : `${opener.bottom + 6}px`,
			bottom: isLow ? `${innerHeight - opener.top + 6}px` : "auto",
			left: `${Math.max(8, opener.right - 200)}px`,
		});
	}
	/** @param {KeyboardEvent} event */
	function move(event) {
		if (event.key !== "ArrowDown" && event.key !== "ArrowUp") return;
		event.preventDefault();
		const buttons = [...list().querySelectorAll("button")];
		const index = buttons.indexOf(/** @type {HTMLButtonElement} */ (event.target));
		buttons.at((index + (event.key === "ArrowDown" ? 1 : -1)) % buttons.length)?.focus();
	}
	/** @param {MenuItem} item @param {number} index */
	function entry(item, index) {
		const onclick = () => (list().hidePopover(), item.onclick());
		return h("button", { type: "button", class: item.danger && "danger", autofocus: index === 0, onclick }, item.icon && icon(item.icon), item.label);
	}
	return (/** @type {MenuItem[]} */ items) => [
		button(label, { icon: "more", iconOnly: true, popovertarget: id }),
		h("div.menu", { id, popover: "auto", onbeforetoggle: place, onkeydown: move }, items.map(entry)),
	];
}

/**
 * An input for the parameter `name` of the URL.
 * @param {Page} page @param {string} label @param {string} [name]
 * @param {import("../lib/api.js").Query} [alsoChanged] the parameters that a new text makes invalid
 */
export function searchBox(page, label, name = "search", alsoChanged = FIRST_PAGE) {
	return widget(`search ${name}`, () => {
		let timer = 0;
		/** @type {string | undefined} text that is not yet in the URL */
		let typed;
		/** @param {{ target: HTMLInputElement }} event */
		function oninput({ target }) {
			typed = target.value;
			clearTimeout(timer);
			timer = setTimeout(() => {
				page.setQuery({ [name]: typed, ...alsoChanged }, { replace: true });
				typed = undefined;
			}, SEARCH_DELAY_MS);
		}
		const attributes = { type: "search", placeholder: label, "aria-label": label, spellcheck: "false", oninput };
		return () => h("div.search", icon("search"), h("input", { ...attributes, value: typed ?? page.query[name] ?? "" }));
	});
}

/**
 * A choice for the parameter `name` of the URL. The first option is the default.
 * @param {Page} page @param {string} name @param {string} label @param {string[][]} options
 * @param {import("../lib/api.js").Query} [alsoChanged] the parameters that a new choice makes invalid
 */
export function querySelect(page, name, label, options, alsoChanged = FIRST_PAGE) {
	const onchange = (/** @type {{ target: HTMLSelectElement }} */ { target }) => page.setQuery({ [name]: target.value, ...alsoChanged });
	const given = page.query[name];
	const all = given && !options.some(([value]) => value === given) ? [...options, [given, given]] : options;
	const choices = all.map(([value, text]) => h("option", { value, key: value }, text));
	return h("select", { "aria-label": label, value: given ?? options[0][0], onchange }, choices);
}

/** @param {string} label @param {string[][]} options @param {string} current @param {(value: string) => unknown} onChange */
export function segmented(label, options, current, onChange) {
	const choice = (/** @type {string[]} */ [value, text]) =>
		h("button", { type: "button", key: value, "aria-pressed": String(value === current), onclick: () => onChange(value) }, text);
	return h("div.segmented", { role: "group", "aria-label": label }, options.map(choice));
}

/** @param {string} text @param {HTMLElement} source */
async function copy(text, source) {
	if (navigator.clipboard) return navigator.clipboard.writeText(text);
	// Browsers offer the clipboard only with HTTPS or on loopback.
	const area = Object.assign(document.createElement("textarea"), { value: text, className: "hidden-label" });
	(source.closest("dialog") ?? document.body).append(area);
	area.select();
	const isCopied = document.execCommand("copy");
	area.remove();
	source.focus();
	if (!isCopied) throw new Error("not copied");
}

/** @param {string} text @param {string} [label] */
export function copyButton(text, label = "Copy") {
	return widget("copy", createCopyButton, { text, label });
}

function createCopyButton() {
	let outcome = "";
	/** @param {string} text @param {MouseEvent} event */
	async function onclick(text, event) {
		outcome = await copy(text, /** @type {HTMLElement} */ (event.currentTarget)).then(() => "Copied", () => "The browser does not allow copying");
		setTimeout(() => ((outcome = ""), redraw()), 1500);
	}
	return (/** @type {{ text: string, label: string }} */ { text, label }) => {
		const name = outcome ? (outcome === "Copied" ? "check" : "warning") : "copy";
		return [
			button(label, { icon: name, iconOnly: true, kind: "quiet", small: true, onclick: (event) => onclick(text, event) }),
			outcome && h("span.hidden-label", { role: "status" }, outcome),
		];
	};
}

// SPDX-License-Identifier: Apache-2.0
// The quick jump to a page or an object.

import { ApiError } from "../lib/api.js";
import { h, redraw, whenDrawn } from "../lib/dom.js";
import { go } from "../lib/router.js";
import { isOffered, ROUTES } from "../lib/routes.js";
import { can } from "../lib/session.js";
import { openDialog } from "../ui/dialog.js";
import { icon } from "../ui/icons.js";
import { KINDS, SHOWN_OF_A_KIND } from "./jump-kinds.js";

const TYPING_PAUSE_MS = 120;

/** @typedef {import("./jump-kinds.js").Found} Found */

/** Returns the kinds that the user may list, each with the state of its search. */
const offeredKinds = () =>
	KINDS.flatMap((kind) => {
		const route = ROUTES.find(({ path }) => path === kind.page);
		if (!route || !isOffered(route, can) || (can("system") && !kind.isOfSystem)) return [];
		if (kind.page === "/users" && !can("manage_users")) return [];
		return [{ ...kind, route, found: /** @type {Found[]} */ ([]), isSettled: false, hasFailed: false }];
	});

export async function openJump() {
	let text = "";
	let index = 0;
	const kinds = offeredKinds();
	let searching = Promise.resolve();
	let isSearching = false;
	let pending = new AbortController();

	/** @param {typeof kinds[0]} kind @param {AbortSignal} signal */
	async function load(kind, signal) {
		try {
			kind.found = (await (kind.search?.(text, signal) ?? kind.list?.(signal))) ?? [];
			kind.isSettled = !kind.search;
			kind.hasFailed = false;
		} catch (error) {
			if (signal.aborted) return;
			kind.isSettled = error instanceof ApiError && error.status === 403;
			kind.hasFailed = !kind.isSettled;
		}
		redraw();
	}

	async function search() {
		pending.abort();
		const { signal } = (pending = new AbortController());
		isSearching = true;
		if (text) await new Promise((resolve) => setTimeout(resolve, TYPING_PAUSE_MS));
		await Promise.all(wanted().filter((kind) => !kind.isSettled).map((kind) => load(kind, signal)));
		if (!signal.aborted) isSearching = false;
		redraw();
	}

	const wanted = () => kinds.filter((kind) => text || kind.page === "/stations");

	function choices() {
		const fits = (/** @type {Found} */ { label }) => label.toLowerCase().includes(text.toLowerCase());
		const isExact = (/** @type {Found} */ { label }) => Number(label.toLowerCase() === text.toLowerCase());
		/** @type {(a: Found, b: Found) => number} */
		const exactFirst = (a, b) => isExact(b) - isExact(a);
		const pages = ROUTES.filter((route) => route.icon && isOffered(route, can))
			.map((route) => ({ label: route.title, link: `#${route.path}`, icon: route.icon ?? "", note: "Page" })).filter(fits);
		const objects = wanted().flatMap(({ found, route }) =>
			found.filter(fits).sort(exactFirst).slice(0, SHOWN_OF_A_KIND).map((each) => ({ ...each, icon: route.icon ?? "" })));
		return (text ? [...pages, ...objects] : [...objects, ...pages]).sort(exactFirst);
	}

	/** @param {{ target: HTMLInputElement }} event */
	function oninput({ target }) {
		text = target.value.trim();
		index = 0;
		searching = search();
	}

	/** @param {KeyboardEvent} event @param {() => void} close */
	async function onkeydown(event, close) {
		const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
		if (step) {
			event.preventDefault();
			index = (index + step + choices().length) % choices().length || 0;
			whenDrawn(() => document.getElementById(`jump-${index}`)?.scrollIntoView({ block: "nearest" }));
		} else if (event.key === "Enter") {
			event.preventDefault();
			if (text && !index) await searching;
			const chosen = choices()[index];
			if (chosen) open(chosen.link, close);
		}
	}

	/** @param {string} link @param {() => void} close */
	function open(link, close) {
		close();
		go(link);
	}

	searching = search();
	await openDialog({ title: "Jump to an object or page", bare: "jump" }, (close) => {
		const all = choices();
		const failed = wanted().filter((kind) => kind.hasFailed).map((kind) => kind.route.title);
		const input = h("input", {
			role: "combobox",
			placeholder: "Station, group, flow, user, page…",
			spellcheck: "false",
			maxlength: 200,
			"aria-label": "Object or page",
			"aria-expanded": String(all.length > 0),
			"aria-controls": "jump-choices",
			"aria-activedescendant": all[index] && `jump-${index}`,
			oninput,
			onkeydown: (/** @type {KeyboardEvent} */ event) => onkeydown(event, close),
		});
		const options = all.map((choice, position) =>
			h(
				"div",
				{ id: `jump-${position}`, role: "option", "aria-selected": String(position === index), onclick: () => open(choice.link, close) },
				icon(choice.icon),
				h("span.truncate", choice.label),
				h("span.muted.small", choice.note),
			),
		);
		return [
			h("div.jump-input", icon("search"), input, h("kbd", "Esc")),
			h("div.jump-choices", { id: "jump-choices", role: "listbox", "aria-label": "Results", hidden: !all.length }, options),
			!all.length && h("p.jump-none.muted", isSearching ? "Searching…" : "Nothing with this name was found."),
			failed.length > 0 && h("p.jump-none.muted", `These could not be searched: ${failed.join(", ")}.`),
		];
	});
	pending.abort();
}

// SPDX-License-Identifier: Apache-2.0
// Short reports of what an action did.

import { h, redraw } from "../lib/dom.js";
import { errorText } from "../lib/wording.js";
import { commandLine } from "./code.js";
import { button } from "./controls.js";
import { icon } from "./icons.js";

const SHOWN_MS = 6000;
const SHOWN_MAX = 3;

/** @typedef {{ id: number, text: string, tone: string, command?: string }} Toast */
/** @type {Toast[]} */
let toasts = [];
let lastId = 0;

/** @param {number} id */
function dismiss(id) {
	toasts = toasts.filter((each) => each.id !== id);
	redraw();
}

/** @param {string} text @param {{ tone?: string, command?: string }} [options] */
export function toast(text, { tone = "good", command } = {}) {
	const id = ++lastId;
	toasts = [...toasts.slice(1 - SHOWN_MAX), { id, text, tone, command }];
	const expire = () => (document.querySelector(".toasts:is(:hover, :focus-within)") ? setTimeout(expire, 1000) : dismiss(id));
	setTimeout(expire, tone === "good" && !command ? SHOWN_MS : 2 * SHOWN_MS);
	redraw();
}

export { errorText };

/** Runs an action that needs no dialog. Returns true if it succeeded. @param {() => Promise<unknown>} run @param {{ done?: string, command?: string }} [options] */
export async function act(run, { done, command } = {}) {
	try {
		await run();
	} catch (error) {
		toast(errorText(error), { tone: "bad" });
		return false;
	}
	if (done) toast(done, { command });
	return true;
}

export function toastsView() {
	const view = (/** @type {Toast} */ { id, text, tone, command }) =>
		h(
			"div.toast",
			{ key: id, class: tone },
			icon(tone === "good" ? "check" : "warning"),
			h("p", text),
			button("Dismiss", { icon: "close", iconOnly: true, kind: "quiet", small: true, onclick: () => dismiss(id) }),
			command && commandLine(command),
		);
	return h("div.toasts", { role: "status" }, toasts.map(view));
}

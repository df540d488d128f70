// SPDX-License-Identifier: Apache-2.0
import { h } from "../../lib/dom.js";
import { button } from "../../ui/controls.js";
import { openDialog } from "../../ui/dialog.js";
import { notice } from "../../ui/layout.js";

/** Shows what the checks of a connector have found, and resolves when that is read. @param {string} title @param {string[]} warnings */
export const showWarnings = (title, warnings) =>
	openDialog({ title, wide: true }, (close) =>
		h(
			"div.stack",
			warnings.map((text) => notice("warn", undefined, text)),
			h("div.row", button("Continue", { kind: "primary", "data-first": true, onclick: close })),
		),
	);

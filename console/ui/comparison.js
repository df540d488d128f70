// SPDX-License-Identifier: Apache-2.0
// Shows two texts side by side, with their differences marked.
import { commonEnds, diffLines } from "../lib/diff.js";
import { h, widget } from "../lib/dom.js";
import { plural } from "../lib/format.js";

const CONTEXT_LINES = 3;

/** @typedef {import("../lib/diff.js").Row} Row */
/** @typedef {{title: string, text: string}} Side */

/**
 * @param {Row} row
 * @param {"before" | "after"} side
 */
function cells(row, side) {
	const line = row[side];
	if (!line) return [h("td.diff-number.absent"), h("td.absent")];
	if (!row.changed) return [h("td.diff-number", line.number), h("td", line.text)];
	const characters = [...line.text];
	const [head, tail] = row.before && row.after ? commonEnds([...row.before.text], [...row.after.text]) : [characters.length, 0];
	const part = (/** @type {number} */ from, /** @type {number} */ to) => characters.slice(from, to).join("");
	const end = characters.length - tail;
	const [kind, tag, sign] = side === "before" ? ["removed", "del", "−"] : ["added", "ins", "+"];
	return [
		h("td.diff-number", { class: kind }, `${line.number} ${sign}`),
		h("td", { class: kind }, part(0, head), h(tag, part(head, end)), part(end, Infinity)),
	];
}

function createComparison() {
	/** @type {Set<number>} The first rows of the folds that were opened. */
	const opened = new Set();
	/** @type {Row[]} */
	let rows = [];
	/** @type {string[]} */
	let compared = [];

	/** @param {{before: Side, after: Side}} props */
	return ({ before, after }) => {
		if (compared[0] !== before.text || compared[1] !== after.text) {
			compared = [before.text, after.text];
			rows = diffLines(before.text, after.text);
			opened.clear();
		}
		const isFar = (/** @type {number} */ index) =>
			!rows.slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1).some((row) => row.changed);
		const body = [];
		for (let next = 0; next < rows.length;) {
			const first = next;
			while (next < rows.length && isFar(next)) next++;
			if (next - first > CONTEXT_LINES && !opened.has(first)) {
				const open = h(
					"button",
					{ type: "button", onclick: () => opened.add(first) },
					`Show ${plural(next - first, "unchanged line")}`,
				);
				body.push(h("tr.diff-fold", h("td", { colspan: 4 }, open)));
				continue;
			}
			next = Math.max(next, first + 1);
			for (const row of rows.slice(first, next)) body.push(h("tr", cells(row, "before"), cells(row, "after")));
		}
		const changed = (/** @type {"before" | "after"} */ side) => plural(rows.filter((row) => row.changed && row[side]).length, "line");
		return h(
			"table.diff",
			{ "aria-label": `Differences between ${before.title} and ${after.title}` },
			h("colgroup", h("col.diff-number"), h("col"), h("col.diff-number"), h("col")),
			h(
				"thead",
				h(
					"tr",
					h("th", { colspan: 2, scope: "colgroup" }, before.title, h("span.muted", ` ${changed("before")} removed`)),
					h("th", { colspan: 2, scope: "colgroup" }, after.title, h("span.muted", ` ${changed("after")} added`)),
				),
			),
			h("tbody", body),
		);
	};
}

/**
 * @param {Side} before
 * @param {Side} after
 */
export const comparison = (before, after) => widget("comparison", createComparison, { before, after });

// SPDX-License-Identifier: Apache-2.0
// Tables. The server sorts, filters and pages; the choice is kept in the URL.

import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { go } from "../lib/router.js";
import { button } from "./controls.js";
import { icon } from "./icons.js";

/** @typedef {import("../lib/dom.js").View} View */
/** @typedef {import("../lib/page.js").Page} Page */
/**
 * @template Row
 * @typedef {{ title: string, cell: (row: Row) => View, sort?: string, numeric?: boolean, wide?: boolean, grow?: boolean }} Column
 */

const PAGE_ROWS = 50;
/** @type {WeakMap<Page, ReturnType<typeof listQuery>>} */
const queries = new WeakMap();

/**
 * Returns the parameters for a list, from the URL or else from `defaults`.
 * @param {Page} page @param {{ sort?: string, order?: string, limit?: number }} [defaults]
 * @returns {{ search: string | undefined, sort: string | undefined, order: string | undefined, offset: number, limit: number }}
 */
export function listQuery(page, { sort, order, limit = PAGE_ROWS } = {}) {
	const { query } = page;
	const offset = Math.max(0, parseInt(query.offset) || 0);
	const result = { search: query.search, sort: query.sort ?? sort, order: query.order ?? order, offset, limit };
	queries.set(page, result);
	return result;
}

/** @param {Column<never>} column */
const classesOf = ({ title, numeric, wide, grow }) =>
	[numeric && "numeric", wide && "wide", grow && "grow", !title && "untitled"].filter(Boolean).join(" ") || null;

/** @param {Column<never>} column @param {Page | undefined} page */
function heading(column, page) {
	const attributes = { scope: "col", class: classesOf(column) };
	if (!column.sort || !page) return h("th", attributes, column.title || h("span.hidden-label", "Actions"));
	const { sort, order } = queries.get(page) ?? page.query;
	const isSorted = sort === column.sort;
	const isDescending = isSorted ? order === "desc" : !column.numeric;
	const href = page.link({ sort: column.sort, order: isDescending ? "asc" : "desc", offset: null });
	return h(
		"th",
		{ ...attributes, "aria-sort": isSorted && (isDescending ? "descending" : "ascending") },
		h("a", { href }, column.title, isSorted && icon(isDescending ? "arrow-down" : "arrow-up")),
	);
}

/** @param {Set<string>} selection @param {string[]} keys @param {string} label */
function checkbox(selection, keys, label) {
	const selected = keys.filter((key) => selection.has(key)).length;
	const checked = selected === keys.length;
	const onchange = () => keys.forEach((key) => (checked ? selection.delete(key) : selection.add(key)));
	return h("input", { type: "checkbox", "aria-label": label, checked, indeterminate: selected > 0 && !checked, onchange });
}

/** Opens a link when a row is clicked, but not when the user clicks a control or selects text. @param {string} link */
export function rowClick(link) {
	return (/** @type {MouseEvent} */ event) => {
		const target = /** @type {Element} */ (event.target);
		if (!target.closest("a, button, input, select, .pick, .menu") && getSelection()?.isCollapsed !== false) go(link);
	};
}

/**
 * @template Row
 * @param {{ label: string, columns: (Column<Row> | false | null | undefined)[], rows: Row[], key: (row: Row) => string | number, page?: Page,
 *   href?: (row: Row) => string, current?: (row: Row) => boolean, selection?: Set<string>, empty?: View }} options
 */
export function table({ label, columns: given, rows, key, page, href, current, selection, empty }) {
	if (!rows.length && empty) return empty;
	const columns = /** @type {Column<Row>[]} */ (given.filter(Boolean));
	const keys = rows.map((row) => String(key(row)));
	/** @param {Row} row @param {number} index */
	const line = (row, index) =>
		h(
			"tr",
			{ key: keys[index], class: href && "linked", "aria-current": current?.(row), onclick: href && rowClick(href(row)) },
			selection && h("td.pick", checkbox(selection, [keys[index]], `Select ${keys[index]}`)),
			columns.map((column) => h("td", { class: classesOf(column) }, column.cell(row))),
		);
	const head = h("tr", selection && h("th.pick", checkbox(selection, keys, "Select all")), columns.map((column) => heading(column, page)));
	return h(
		"div.table",
		{ tabindex: 0, role: "group", "aria-label": label },
		h("table", { "aria-label": label }, h("thead", head), h("tbody", rows.map(line))),
	);
}

/** @param {Page} page @param {number} total @param {number} [limit] */
export function pager(page, total, limit = queries.get(page)?.limit ?? PAGE_ROWS) {
	const offset = Math.max(0, parseInt(page.query.offset) || 0);
	if (total <= limit && !offset) return null;
	const last = Math.max(0, Math.ceil(total / limit) - 1) * limit;
	/** @param {string} label @param {number} to @param {boolean} disabled @param {string} [name] */
	const step = (label, to, disabled, name) =>
		button(label, { icon: name, iconOnly: Boolean(name), small: true, disabled, href: page.link({ offset: to || null }) });
	return h(
		"nav.pager",
		{ "aria-label": "Pages" },
		h("span.muted", offset < total ? `${count(offset + 1)}–${count(Math.min(total, offset + limit))} of ${count(total)}` : `${count(total)} in all`),
		h(
			"div.row",
			step("First", 0, !offset),
			step("Previous page", Math.min(last, Math.max(0, offset - limit)), !offset, "chevron-left"),
			step("Next page", offset + limit, offset + limit >= total, "chevron-right"),
			step("Last", last, offset === last),
		),
	);
}

// SPDX-License-Identifier: Apache-2.0
// A spreadsheet evaluates or changes some texts when it opens a CSV file. This writes CSV in which they stay text, as
// `thebes query --spreadsheet` does.

/** A spreadsheet takes a cell that begins like this for a formula. */
const FORMULA = /^[ "]*[-=+@\t\r\n\uff0b\uff0d\uff1d\uff20]/;
/** One that divides at semicolons does not notice the quotes of a cell that follows a comma. It begins a cell after each semicolon and line end. */
const HIDDEN_FORMULA = /[;\r\n](?![\r\n])(?=[ "]*[-=+@\t\r\n\uff0b\uff0d\uff1d\uff20])/g;
/** It drops leading zeros, and rounds to 15 digits. */
const FRAGILE_NUMBER = /^(0\d+|\d{16,})$/;

/** An apostrophe keeps a text from being evaluated. @param {string} text @param {boolean} isQuoted */
function textCell(text, isQuoted) {
	const safe = (FORMULA.test(text) || FRAGILE_NUMBER.test(text) ? "'" : "") + text.replace(HIDDEN_FORMULA, "$&'");
	return isQuoted || !safe || /[,;"]|[^ -\uffff]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}

/** @param {string} json @param {boolean} isQuoted */
function valueCell(json, isQuoted) {
	if (json === "null") return "";
	return /^-?\d/.test(json) ? json : textCell(json.startsWith('"') ? String(JSON.parse(json)) : json, isQuoted);
}

/** With semicolons the line is one cell, which a minus makes a formula. In quotes, its texts are only data. @param {string[]} row */
function rowCells(row) {
	return row.map((json) => valueCell(json, row[0].startsWith("-")));
}

/**
 * Returns the parts of the file. Excel reads it as UTF-8 only after a byte order mark.
 * @param {string[]} columns @param {string[][]} rows the values, each as JSON
 */
export function spreadsheetLines(columns, rows) {
	const lines = [columns.map((name) => textCell(name, false)), ...rows.map(rowCells)].map((cells) => `${cells.join(",")}\n`);
	return lines.some((line) => /[\x80-\uffff]/.test(line)) ? ["\ufeff", ...lines] : lines;
}

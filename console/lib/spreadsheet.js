// SPDX-License-Identifier: Apache-2.0
// A spreadsheet evaluates or changes some texts when it opens a CSV file. This writes CSV in which they stay text, as
// `thebes query --spreadsheet` does.

/** A spreadsheet takes a cell that begins like this for a formula. */
const FORMULA = /^ *[-=+@\t\r\n\uff0b\uff0d\uff1d\uff20]/;
/** It drops leading zeros, and rounds to 15 digits. */
const FRAGILE_NUMBER = /^(0\d+|\d{16,})$/;

/** An apostrophe keeps a text from being evaluated. Some spreadsheets divide cells at semicolons. @param {string} text */
function textCell(text) {
	const safe = FORMULA.test(text) || FRAGILE_NUMBER.test(text) ? `'${text}` : text;
	return !safe || /[,;"]|[^ -\uffff]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}

/** @param {string} json */
function valueCell(json) {
	if (json === "null") return "";
	return /^-?\d/.test(json) ? json : textCell(json.startsWith('"') ? String(JSON.parse(json)) : json);
}

/**
 * Returns the parts of the file. Excel reads it as UTF-8 only after a byte order mark.
 * @param {string[]} columns @param {string[][]} rows the values, each as JSON
 */
export function spreadsheetLines(columns, rows) {
	const lines = [columns.map(textCell), ...rows.map((row) => row.map(valueCell))].map((cells) => `${cells.join(",")}\n`);
	return lines.some((line) => /[\x80-\uffff]/.test(line)) ? ["\ufeff", ...lines] : lines;
}

// SPDX-License-Identifier: Apache-2.0
// CSV for spreadsheets, as `thebes query --spreadsheet` prints it.

/** A spreadsheet takes a cell that begins like this for a formula. */
const FORMULA = /^ *[-=+@\t\r\n\uff0b\uff0d\uff1d\uff20]/;

/** An apostrophe keeps a text from being evaluated. Some spreadsheets divide cells at semicolons. @param {string} text */
function textCell(text) {
	const safe = FORMULA.test(text) ? `'${text}` : text;
	return !safe || /[,;"]/.test(safe) || [...safe].some((c) => c < " ") ? `"${safe.replaceAll('"', '""')}"` : safe;
}

/** @param {string} json */
function valueCell(json) {
	if (json === "null") return "";
	return /^-?\d/.test(json) ? json : textCell(json.startsWith('"') ? String(JSON.parse(json)) : json);
}

/** Returns the lines of the file. @param {string[]} columns @param {string[][]} rows the values, each as JSON */
export const spreadsheetLines = (columns, rows) => [columns.map(textCell), ...rows.map((row) => row.map(valueCell))].map((cells) => `${cells.join(",")}\n`);

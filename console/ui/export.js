// SPDX-License-Identifier: Apache-2.0
// A file that has only a part of a result looks like the whole later on. So its name and the report both say that it is a part.

import { plural } from "../lib/format.js";
import { spreadsheetLines } from "../lib/spreadsheet.js";
import { toast } from "./toast.js";

/** @typedef {{ columns: string[], rows: string[][] }} Sheet each value is JSON text, so no number is rounded */

/** The file is exact, but a spreadsheet is not. @type {{ affects: (json: string) => boolean, text: string }[]} */
const SPREADSHEET_LIMITS = [
	{ affects: (json) => /^-?\d{16}/.test(json), text: "The file has numbers of more than 15 digits. Import their columns as text, or a spreadsheet rounds them." },
	{ affects: (json) => json.length > 32_767, text: "The file has very long texts, and a spreadsheet may cut them. JSON has no such limit." },
];

/** @param {string} name @param {string[]} parts */
export function saveFile(name, parts) {
	const link = Object.assign(document.createElement("a"), { download: name, href: URL.createObjectURL(new Blob(parts)) });
	link.click();
	URL.revokeObjectURL(link.href);
}

/** Returns what `thebes query --json` prints. @param {Sheet} sheet */
const jsonLines = ({ columns, rows }) => rows.map((row) => `{${columns.map((name, index) => `${JSON.stringify(name)}:${row[index]}`).join(",")}}\n`);

/**
 * Saves the rows as CSV for spreadsheets or as JSON lines, and reports it.
 * @param {Sheet} sheet
 * @param {{ name: string, format: string, noun: string, omission?: string | false }} options omission: why the file is only a part
 */
export function exportSheet(sheet, { name, format, noun, omission }) {
	const isCsv = format === "csv";
	const file = `${name}${omission ? "-partial" : ""}.${isCsv ? "csv" : "jsonl"}`;
	saveFile(file, isCsv ? spreadsheetLines(sheet.columns, sheet.rows) : jsonLines(sheet));

	const saved = `${plural(sheet.rows.length, noun)} to ${file}`;
	toast(omission ? `Only a part: exported ${saved}. ${omission}` : `Exported ${saved}`, { tone: omission ? "warn" : "good" });
	for (const { affects, text } of isCsv ? SPREADSHEET_LIMITS : []) {
		if (sheet.rows.some((row) => row.some(affects))) toast(text, { tone: "warn" });
	}
}

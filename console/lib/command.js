// SPDX-License-Identifier: Apache-2.0
// Builds the `thebes` command that does the same as an action of the console.

import { visible } from "./text.js";

/** Quotes a word for bash and zsh. Hidden characters are written as escapes, so that the user sees what the shell gets. @param {string} word */
export function quote(word) {
	if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word)) return word;
	if (visible(word) === word && !/[\t\r]/.test(word)) return `'${word.replaceAll("'", "'\\''")}'`;
	const escaped = [...word].map((character) => {
		if (character === "\\" || character === "'") return `\\${character}`;
		if (visible(character) === character && character >= " ") return character;
		return [...new TextEncoder().encode(character)].map((byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");
	});
	return `$'${escaped.join("")}'`;
}

/**
 * @param {string} name such as "station add"
 * @param {(string | number | null | undefined)[]} [args]
 * @param {Record<string, string | number | boolean | null | undefined | string[]>} [options] true is a flag; a list repeats the option;
 *   "" is left out, and [""] is an empty value
 */
export function command(name, args = [], options = {}) {
	const words = args.filter((arg) => arg !== null && arg !== undefined).map(String);
	const flags = Object.entries(options).flatMap(([option, value]) => {
		if (value === true) return [`--${option}`];
		if (value === false || value === null || value === undefined || value === "") return [];
		return [value].flat().map((each) => `--${option} ${quote(String(each))}`);
	});
	const looksLikeOption = words.some((word) => /^-./s.test(word));
	const quoted = words.map(quote);
	return ["thebes", name, ...(looksLikeOption ? [...flags, "--", ...quoted] : [...quoted, ...flags])].join(" ");
}

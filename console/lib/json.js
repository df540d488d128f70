// SPDX-License-Identifier: Apache-2.0
// Formats JSON from its text. JSON.parse would round long integers, drop repeated keys and reorder others.

/** @typedef {{ kind: "key" | "string" | "number" | "literal" | "plain", text: string }} Token */

const TOKEN = /\s*(?:("(?:[^"\\\n]|\\.)*")|(-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)|(true|false|null)|([{}[\],:]))/y;
const INDENT_MAX = 40;

/**
 * Returns the tokens of a JSON text with line ends and indentation, or null if it is not JSON.
 * @param {string} text @param {boolean} [isCut] the text is only the beginning
 * @returns {Token[] | null}
 */
export function formatJson(text, isCut = false) {
	/** @type {Token[]} */
	const tokens = [];
	/** @type {string[]} */
	const closers = [];
	/** @type {"value" | "key" | "colon" | "comma"} */
	let expected = "value";
	let isEmpty = false;
	let position = 0;
	const plain = (/** @type {string} */ more) => {
		const last = tokens.at(-1);
		if (last?.kind === "plain") last.text += more;
		else tokens.push({ kind: "plain", text: more });
	};
	const newLine = () => plain(`\n${"  ".repeat(Math.min(closers.length, INDENT_MAX))}`);

	for (;;) {
		TOKEN.lastIndex = position;
		const [whole, string, number, literal, mark] = TOKEN.exec(text) ?? [];
		if (!whole) break;
		position += whole.length;
		const wasEmpty = isEmpty;
		isEmpty = false;
		if (mark && mark === closers.at(-1) && (expected === "comma" || wasEmpty)) {
			closers.pop();
			if (!wasEmpty) newLine();
			plain(mark);
			expected = "comma";
			continue;
		}
		if (wasEmpty) newLine();
		if (expected === "key" && string) {
			tokens.push({ kind: "key", text: string });
			expected = "colon";
		} else if (expected === "colon" && mark === ":") {
			plain(": ");
			expected = "value";
		} else if (expected === "comma" && mark === "," && closers.length) {
			plain(",");
			newLine();
			expected = closers.at(-1) === "}" ? "key" : "value";
		} else if (expected === "value" && (mark === "{" || mark === "[")) {
			plain(mark);
			closers.push(mark === "{" ? "}" : "]");
			expected = mark === "{" ? "key" : "value";
			isEmpty = true;
		} else if (expected === "value" && !mark) {
			tokens.push({ kind: string ? "string" : number ? "number" : "literal", text: string ?? number ?? literal });
			expected = "comma";
		} else {
			return null;
		}
	}
	const rest = text.slice(position).trim();
	if (!closers.length) return expected === "comma" && !rest ? tokens : null;
	const isInsideString = /^"(?:[^"\\\n]|\\.)*\\?$/.test(rest);
	if (!isCut || !(isInsideString || /^[\w.+-]{0,5}$/.test(rest))) return null;
	if (isEmpty) newLine();
	return [...tokens, { kind: isInsideString ? "string" : "plain", text: rest }];
}

/**
 * Replaces the value of each member in `names` by a string with that value's text, which JSON.parse then leaves as it is.
 * @param {string} text valid JSON @param {string[]} names
 */
export function quoteValues(text, names) {
	let [quoted, copied, start, depth, previous] = ["", 0, 0, 0, ""];
	for (const { 0: token, index } of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]/g)) {
		if (!start) {
			if (token === ":" && names.includes(previous.slice(1, -1))) start = index + 1;
			previous = token;
		} else if (depth === 0 && (token === "," || token === "}")) {
			quoted += text.slice(copied, start) + JSON.stringify(text.slice(start, index).trim());
			[copied, start] = [index, 0];
		} else if (token === "{" || token === "[") {
			depth++;
		} else if (token === "}" || token === "]") {
			depth--;
		}
	}
	return quoted + text.slice(copied);
}

// SPDX-License-Identifier: Apache-2.0
// Compares two texts line by line, with the greedy algorithm of Myers (1986).

// Time and memory grow with the square of the number of changed lines. Beyond this many, the middle counts as replaced.
const EDITS_MAX = 1500;

/** @typedef {{number: number, text: string}} Line */
/** @typedef {{before?: Line, after?: Line, changed: boolean}} Row */

/**
 * Returns the pairs of indexes of a longest common subsequence, in order.
 * @param {string[]} before
 * @param {string[]} after
 * @returns {[number, number][]}
 */
function commonLines(before, after) {
	/** @type {Int32Array[]} For each number of edits, the furthest index into `before` on each diagonal. */
	const rounds = [];
	/** @type {(edits: number, diagonal: number) => number} */
	const reach = (edits, diagonal) => (edits < 0 ? 0 : (rounds[edits][diagonal + edits] ?? -1));
	/** @type {(edits: number, diagonal: number) => boolean} */
	const isInsertion = (edits, diagonal) => edits === 0 || reach(edits - 1, diagonal - 1) < reach(edits - 1, diagonal + 1);
	/** @type {(edits: number, diagonal: number) => number} */
	const start = (edits, diagonal) => (isInsertion(edits, diagonal) ? reach(edits - 1, diagonal + 1) : reach(edits - 1, diagonal - 1) + 1);

	for (let edits = 0; edits <= EDITS_MAX; edits++) {
		rounds.push(new Int32Array(2 * edits + 1));
		for (let diagonal = -edits; diagonal <= edits; diagonal += 2) {
			let x = start(edits, diagonal);
			while (x < before.length && before[x] === after[x - diagonal]) x++;
			rounds[edits][diagonal + edits] = x;
			if (x < before.length || x - diagonal < after.length) continue;

			/** @type {[number, number][]} */
			const pairs = [];
			for (let round = edits, k = diagonal; round >= 0; k += isInsertion(round, k) ? 1 : -1, round--) {
				for (let i = reach(round, k) - 1; i >= start(round, k); i--) pairs.push([i, i - k]);
			}
			return pairs.reverse();
		}
	}
	return [];
}

/**
 * Returns the rows of a comparison side by side. Removed lines stand beside the lines that replace them.
 * @param {string} beforeText
 * @param {string} afterText
 * @returns {Row[]}
 */
export function diffLines(beforeText, afterText) {
	const [before, after] = [beforeText, afterText].map((text) => text.replace(/\n$/, "").split("\n"));
	const [head, tail] = commonEnds(before, after);
	const middle = commonLines(before.slice(head, before.length - tail), after.slice(head, after.length - tail));
	/** @type {Row[]} */
	const rows = [];
	let x = 0;
	let y = 0;
	/** @type {(xEnd: number, yEnd: number, changed: boolean) => void} */
	const advance = (xEnd, yEnd, changed) => {
		while (x < xEnd || y < yEnd) {
			rows.push({
				before: x < xEnd ? { text: before[x], number: ++x } : undefined,
				after: y < yEnd ? { text: after[y], number: ++y } : undefined,
				changed,
			});
		}
	};
	advance(head, head, false);
	for (const [i, k] of middle) {
		advance(head + i, head + k, true);
		advance(x + 1, y + 1, false);
	}
	advance(before.length - tail, after.length - tail, true);
	advance(before.length, after.length, false);
	return rows;
}

/**
 * Returns the lengths of the common beginning and of the common end, which do not overlap.
 * @param {string[]} before
 * @param {string[]} after
 * @returns {[number, number]}
 */
export function commonEnds(before, after) {
	const shorter = Math.min(before.length, after.length);
	let head = 0;
	let tail = 0;
	while (head < shorter && before[head] === after[head]) head++;
	while (head + tail < shorter && before[before.length - 1 - tail] === after[after.length - 1 - tail]) tail++;
	return [head, tail];
}

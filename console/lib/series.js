// SPDX-License-Identifier: Apache-2.0
// The points behind current rates and trends. The console collects them from its own requests, and keeps those of the last minutes.

/** @typedef {{ time: number, value: number, basis?: string }} Point */
/**
 * A Resource, or any object with the time of the value. `basis` identifies the parts of a sum: sums of different parts give no rate.
 * @typedef {{ time: number, loading?: boolean, basis?: string }} Source
 */

export const WINDOW_MS = 5 * 60_000;
/** After a longer pause, as in a hidden tab, a line is interrupted. */
export const GAP_MS = 20_000;
const RATE_OVER_MS = 3000;
const SERIES_MAX = 200;

/** @type {Map<string, Point[]>} */
const series = new Map();

/** Adds the value of a gauge, once for each answer, and returns all points. @param {string} name @param {number} value @param {Source} source */
export function record(name, value, { time, loading, basis }) {
	const points = series.get(name) ?? [];
	series.delete(name);
	series.set(name, points);
	if (series.size > SERIES_MAX) series.delete(series.keys().next().value ?? "");
	if (!loading && Number.isFinite(value) && time > (points.at(-1)?.time ?? 0)) points.push({ time, value, basis });
	while (points.length && points[0].time < time - WINDOW_MS) points.shift();
	return points;
}

/** Adds the value of a counter, and returns its increase a second. @param {string} name @param {number} counter @param {Source} source */
export function recordRate(name, counter, source) {
	const points = record(name, counter, source);
	/** A counter falls when a node restarts or a station is removed. @param {number} index */
	function continuesRun(index) {
		const [earlier, later] = [points[index - 1], points[index]];
		return index > 0 && later.time - earlier.time <= GAP_MS && later.basis === earlier.basis && later.value >= earlier.value;
	}
	return points.flatMap(({ time, value }, index) => {
		let from = index;
		while (continuesRun(from) && time - points[from].time < RATE_OVER_MS) from--;
		return from === index ? [] : [{ time, value: ((value - points[from].value) * 1000) / (time - points[from].time) }];
	});
}

/** Returns the value that the latest answer gave, and never an older one. @param {Point[]} points @param {Source} source */
export const currentValue = (points, { time }) => points.findLast((point) => point.time === time)?.value;

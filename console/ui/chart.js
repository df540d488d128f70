// SPDX-License-Identifier: Apache-2.0
// Charts over time. The lines are an SVG that stretches; the labels are ordinary text around it.

import { h, widget } from "../lib/dom.js";
import { bytes, compact, dateTime, plural } from "../lib/format.js";
import { GAP_MS } from "../lib/series.js";

/** @typedef {import("../lib/series.js").Point} Point */
/** @typedef {{ name: string, points: Point[], tone?: string }} Series */
/** @typedef {{ from: number, to: number, step: number }} Span in milliseconds */
/** @typedef {{ time: number, text: string, tone: string }} Mark an event */
/**
 * @typedef {object} Chart
 * @property {string} label
 * @property {Series[]} series
 * @property {(value: number) => string} [format]
 * @property {Span} [span] of stored history; without it the chart fits its points
 * @property {Mark[]} [marks] the most important first
 * @property {number[]} [shaded] the middles of the steps whose values are incomplete
 * @property {(from: number, to: number) => void} [onZoom]
 */

const SPAN_MS_MIN = 6000;
const DAY_MS = 86_400_000;
/** Events that are nearer to each other than this part of the width share a mark. */
const MARK_WIDTH = 0.02;
const MARK_TEXTS_MAX = 3;

/** Returns a round number, not below `value`, whose half is round too. @param {number} value */
function roundUp(value) {
	if (value <= 2) return 2;
	const power = 10 ** Math.floor(Math.log10(value));
	return power * ([1, 2, 3, 4, 6, 8].find((step) => step * power >= value && (step * power) % 2 === 0) ?? 10);
}

/** Returns the top of a scale; sizes are round in their binary unit. @param {number} most @param {boolean} isSize */
function scaleTop(most, isSize) {
	const unit = isSize && most >= 1024 ? 1024 ** Math.floor(Math.log2(most) / 10) : 1;
	return unit * roundUp((1.05 * most) / unit);
}

/**
 * Draws a line and the area below it in a square of 100 units.
 * @param {Point[]} points @param {number} from @param {number} to @param {number} top @param {number} [gap] points further apart are not joined
 */
function curve(points, from, to, top, gap = GAP_MS) {
	let line = "";
	let area = "";
	let before = 0;
	points.forEach(({ time, value }, index) => {
		const x = Number(((100 * (time - from)) / (to - from)).toFixed(2));
		const y = (100 - (100 * value) / top).toFixed(2);
		const startsRun = index === 0 || time - points[index - 1].time > gap;
		const middle = ((before + x) / 2).toFixed(2);
		const step = startsRun ? "" : `C${middle} ${(100 - (100 * points[index - 1].value) / top).toFixed(2)} ${middle} ${y} ${x} ${y}`;
		line += step || `M${x} ${y}h0`;
		area += step || `${index ? "V100z" : ""}M${x} 100V${y}`;
		before = x;
	});
	return [h("path.area", { d: area && `${area}V100z` }), h("path.line", { d: line })];
}

const STRETCHED = { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": true };

/** @param {Point[]} points */
export function sparkline(points) {
	const recent = points.slice(-30);
	const values = recent.map((point) => point.value);
	const [least, most] = [Math.min(...values), Math.max(...values)];
	if (recent.length < 3 || least === most) return null;
	// It has no scale, and shows the trend alone.
	const floor = Math.max(0, least - (most - least) / 2);
	const raised = recent.map(({ time, value }) => ({ time, value: value - floor }));
	return h("svg.sparkline", STRETCHED, curve(raised, recent[0].time, recent[recent.length - 1].time, most - floor));
}

/** @param {Chart} chart */
export const timeChart = (chart) => widget(chart.label, createChart, chart);

/** @param {Point[]} points @returns {Span} */
function spanOfPoints(points) {
	const to = points.length ? Math.max(...points.map((point) => point.time)) : Date.now();
	return { from: Math.min(to - SPAN_MS_MIN, ...points.map((point) => point.time)), to, step: GAP_MS / 1.5 };
}

/** Returns nothing in a gap. @param {Point[]} points @param {number} time @param {number} reach */
function nearest(points, time, reach) {
	const distance = (/** @type {Point} */ point) => Math.abs(point.time - time);
	return points.filter((point) => distance(point) <= reach).sort((a, b) => distance(a) - distance(b)).at(0);
}

/** @param {number} time @param {Span} span */
const clock = (time, { from, to }) => dateTime(time).slice(Date.now() - from > 0.9 * DAY_MS ? 5 : 11, to - from > DAY_MS / 12 ? 16 : 19);

/** @param {Mark[]} marks @param {number} reach */
function distinctMarks(marks, reach) {
	/** @type {Mark[]} */
	const kept = [];
	for (const mark of marks) if (kept.every(({ time }) => Math.abs(time - mark.time) > reach)) kept.push(mark);
	return kept;
}

/** @param {Mark[]} marks */
const markTexts = (marks) =>
	h(
		"div.plot-events",
		marks.slice(0, MARK_TEXTS_MAX).map(({ time, text, tone }) => h("p", { class: tone }, h("time", dateTime(time).slice(11)), " ", text)),
		marks.length > MARK_TEXTS_MAX && h("span.muted", `and ${plural(marks.length - MARK_TEXTS_MAX, "more event")}`),
	);

/** Describes the lines for a screen reader. @param {Chart} chart */
function summary({ series, format = compact }) {
	const peaks = series.map(({ name, points }) => {
		const peak = points.reduce((best, point) => (point.value > best.value ? point : best), points[0]);
		return peak ? `${name}: at most ${format(peak.value)}, at ${dateTime(peak.time)}.` : `${name}: no data.`;
	});
	return `${peaks.join(" ")} The arrow keys move through time.`;
}

/** The place that the pointer or the arrow keys have chosen. Positions go from 0 to 1. */
class Cursor {
	/** @type {number | undefined} */
	position;
	/** @type {number | undefined} where a drag began */
	anchor;
	isByKeys = false;

	/** Returns the event handlers of a plot. @param {Span} span @param {Chart["onZoom"]} onZoom */
	handlers({ from, to }, onZoom) {
		const moveTo = (/** @type {number} */ position) => (this.position = Math.max(0, Math.min(1, position)));
		const clear = () => Object.assign(this, { position: undefined, anchor: undefined, isByKeys: false });
		/** @param {PointerEvent} event */
		const onpointermove = (event) => {
			const { left, width } = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
			return moveTo((event.clientX - left) / width);
		};
		/** @param {PointerEvent} event */
		const onpointerdown = (event) => {
			if (!onZoom || event.button !== 0) return;
			/** @type {Element} */ (event.currentTarget).setPointerCapture(event.pointerId);
			this.anchor = onpointermove(event);
		};
		const onpointerup = () => {
			const { position = 0, anchor = position } = this;
			const [start, end] = [Math.min(anchor, position), Math.max(anchor, position)];
			this.anchor = undefined;
			if (end - start > MARK_WIDTH) onZoom?.(from + start * (to - from), from + end * (to - from));
		};
		/** @param {KeyboardEvent} event */
		const onkeydown = (event) => {
			const distance = { ArrowLeft: -MARK_WIDTH, ArrowRight: MARK_WIDTH, Home: -1, End: 1 }[event.key];
			if (event.key === "Escape") clear();
			if (!distance || event.altKey) return;
			event.preventDefault();
			this.isByKeys = true;
			moveTo((this.position ?? 1) + distance);
		};
		return { onpointermove, onpointerdown, onpointerup, onkeydown, onpointerleave: clear, onblur: clear };
	}
}

function createChart() {
	const cursor = new Cursor();
	return (/** @type {Chart} */ chart) => {
		const { label, series, format = compact, marks = [], shaded = [] } = chart;
		const all = series.flatMap((each) => each.points);
		const span = chart.span ?? spanOfPoints(all);
		const { from, to, step } = span;
		const top = scaleTop(Math.max(0, ...all.map((point) => point.value)), format === bytes);
		const { position = 1, anchor } = cursor;
		const isPointed = cursor.position !== undefined;
		const wanted = from + position * (to - from);
		const left = (/** @type {number} */ time) => `${(100 * (Math.min(time, to) - from)) / (to - from)}%`;
		const shade = shaded.map((time) => `M${parseFloat(left(time - step / 2))} 0v100H${parseFloat(left(time + step / 2))}V0z`).join("");
		// The newest step is still being measured, so the value for now may be two steps old.
		const reach = position < 1 ? step / 2 : 2.5 * step;
		const marked = series.map(({ name, points, tone }, index) => ({ name, point: nearest(points, wanted, reach), tone: tone ?? `series-${index}` }));
		const pointed = nearest(all, wanted, reach)?.time ?? wanted;
		const markReach = MARK_WIDTH * (to - from);
		const near = isPointed ? marks.filter(({ time }) => Math.abs(Math.min(time, to) - wanted) <= markReach) : [];
		const spoken = () => [dateTime(pointed), ...marked.map(({ name, point }) => `${name} ${point ? format(point.value) : "unknown"}`), near[0]?.text].join(", ");
		return h(
			"div.chart",
			h("div.legend", marked.map(({ name, point, tone }) => h("span", { class: tone }, name, h("strong", point ? format(point.value) : "–")))),
			h("div.chart-scale", { "aria-hidden": true }, [top, top / 2, 0].map((value) => h("span", all.length > 0 && format(value)))),
			h(
				"div.plot",
				{ role: "img", tabindex: 0, "aria-label": label, "aria-description": summary(chart), ...cursor.handlers(span, chart.onZoom) },
				distinctMarks(marks, markReach).map(({ time, tone }) => h("span.plot-mark", { class: tone, style: { left: left(time) } })),
				h("svg", STRETCHED, h("path.shade", { d: shade }), series.map(({ points }, index) => h("g", { class: marked[index].tone }, curve(points, from, to, top, 1.5 * step)))),
				anchor !== undefined && h("span.plot-selection", { style: { left: `${100 * Math.min(anchor, position)}%`, width: `${100 * Math.abs(anchor - position)}%` } }),
				isPointed && h("span.plot-cursor", { style: { left: left(pointed) } }, h("span", { style: { translate: `${-100 * position}%` } }, clock(pointed, span))),
				marked.map(({ point, tone }) => point && h("span.plot-dot", { class: tone, style: { left: left(point.time), bottom: `${(100 * point.value) / top}%` } })),
				near.length > 0 && markTexts(near),
				!all.length && h("span.plot-note", chart.span ? "No data" : "Measuring…"),
			),
			h("div.chart-times", { "aria-hidden": true }, [from, (from + to) / 2, to].map((time) => h("span", clock(time, span)))),
			h("span.hidden-label", { "aria-live": "polite" }, cursor.isByKeys && spoken()),
		);
	};
}

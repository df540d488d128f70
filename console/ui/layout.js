// SPDX-License-Identifier: Apache-2.0
// The parts from which pages are put together.

import { h } from "../lib/dom.js";
import { ago, compact, count, dateTime, milliseconds } from "../lib/format.js";
import { visible } from "../lib/text.js";
import { sparkline } from "./chart.js";
import { icon } from "./icons.js";

/** @typedef {import("../lib/dom.js").View} View */
/** @typedef {"good" | "warn" | "bad" | "info" | "accent" | "series-0" | "series-1" | "series-2" | "" | false | null | undefined} Tone */

/** @param {{ title: string, crumbs?: string[][], badges?: View, description?: View, actions?: View }} options crumbs: [label, link] */
export function pageHeader({ title, crumbs = [], badges, description, actions }) {
	const tabTitle = `${visible(title)} · Thebes`;
	if (document.title !== tabTitle) document.title = tabTitle;
	const crumb = (/** @type {string[]} */ [label, href]) => [h("a", { href }, label), icon("chevron-right")];
	return h(
		"header.page-header",
		h(
			"div.page-title",
			crumbs.length > 0 && h("nav.crumbs", { "aria-label": "Breadcrumbs" }, crumbs.map(crumb)),
			h("div.row", h("h1", title), badges),
			description && h("p.muted", description),
		),
		actions && h("div.row", actions),
	);
}

/** @param {number | null | undefined} number */
function counter(number) {
	return typeof number === "number" && h("span.counter", number < 100_000 ? count(number) : compact(number));
}

/** @param {{ title?: View, count?: number, description?: View, actions?: View, flush?: boolean, class?: string }} options @param {View[]} children */
export function card({ title, count, description, actions, flush, class: name }, ...children) {
	const heading = h("div", h("div.row", h("h2", title), counter(count)), description && h("p.muted.small", description));
	return h(
		"section.card",
		{ class: name },
		title && h("div.card-header", heading, actions && h("div.row", actions)),
		h("div.card-body", { class: flush && "flush" }, children),
	);
}

/** @typedef {{ label: string, href: string, count?: number, current?: boolean }} Tab */

/** @param {string} label @param {(Tab | false | null | undefined)[]} items */
export function tabs(label, items) {
	const link = (/** @type {Tab} */ tab) => h("a", { href: tab.href, "aria-current": tab.current && "page" }, tab.label, counter(tab.count));
	return h("nav.tabs", { "aria-label": label }, items.map((tab) => tab && link(tab)));
}

/** @param {View} children */
export const tiles = (children) => h("div.tiles", children);

/**
 * @param {{ label: string, value: View, unit?: string, hint?: View, tone?: Tone, href?: string, current?: boolean,
 *   points?: import("../lib/series.js").Point[] }} options
 */
export function tile({ label, value, unit, hint, tone, href, current, points }) {
	return h(
		href ? "a.tile" : "div.tile",
		{ href, class: tone, "aria-current": current },
		h("span.tile-label", label),
		h("span.tile-figure", h("span.tile-value", value, unit && h("span.tile-unit", unit)), points && sparkline(points)),
		hint && h("span.tile-hint", hint),
	);
}

/** @param {(View[] | false | null | undefined | "" | 0)[]} rows [label, value] */
export function facts(rows) {
	return h("dl.facts", rows.map((row) => (row ? h("div", h("dt", row[0]), h("dd", row[1])) : null)));
}

/** @param {View} text @param {Tone} [tone] */
export const badge = (text, tone) => h("span.badge", { class: tone }, text);

/** @param {View} text @param {Tone} [tone] */
export const status = (text, tone) => h("span.status", { class: tone }, text);

/** @param {Tone} tone @param {View} title @param {View[]} children */
export function notice(tone, title, ...children) {
	const name = tone === "good" ? "check" : tone === "warn" || tone === "bad" ? "warning" : "info";
	return h("div.notice", { class: tone }, icon(name), h("div.notice-text", title && h("strong", title), children.map((child) => child && h("div", child))));
}

/** @param {number} fraction @param {string} label @param {Tone} [tone] */
export function meter(fraction, label, tone) {
	const percent = Math.max(0, Math.min(100, 100 * fraction || 0));
	const attributes = { class: tone, role: "meter", "aria-label": label, "aria-valuenow": Math.round(percent) };
	return h("span.meter", attributes, h("span", { style: { width: percent ? `max(3px, ${percent}%)` : "0" } }));
}

/** @param {import("../lib/format.js").Time} time */
export function timeAgo(time) {
	const ms = milliseconds(time);
	return ms ? h("time", { datetime: new Date(ms).toISOString(), title: dateTime(ms) }, ago(ms)) : h("span.muted", "–");
}

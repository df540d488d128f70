// SPDX-License-Identifier: Apache-2.0
// Each icon is one stroked path in a square of 20 units.

import { h } from "../lib/dom.js";

/** @param {number} x @param {number} y @param {number} r */
const circle = (x, y, r) => `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;
/** @param {number} x @param {number} y @param {number} width @param {number} height */
const box = (x, y, width, height) =>
	`M${x + 1.5} ${y}h${width - 3}q1.5 0 1.5 1.5v${height - 3}q0 1.5-1.5 1.5h${3 - width}q-1.5 0-1.5-1.5v${3 - height}q0-1.5 1.5-1.5z`;

/** @type {Record<string, string>} */
const PATHS = {
	tag: "M3 3h7l7 7-7 7-7-7z" + circle(7, 7, 1),
	overview: box(3, 3, 6, 8) + box(11.5, 3, 5.5, 4.5) + box(11.5, 10, 5.5, 7) + box(3, 13.5, 6, 3.5),
	station: "M10 2.8l7.3 3.7-7.3 3.7-7.3-3.7zM2.7 10.2l7.3 3.7 7.3-3.7M2.7 13.7l7.3 3.7 7.3-3.7",
	queue: `${box(2.5, 6, 10, 8)}M5.8 6v8M9.2 6v8M14.5 10h3.5M16.2 8l2 2-2 2`,
	group: `${circle(7.5, 7, 2.75)}M2.5 16.5c0-2.8 2-4.3 5-4.3s5 1.5 5 4.3M12.8 4.4a2.75 2.75 0 0 1 0 5.2M15 12.6c1.6.6 2.5 1.9 2.5 3.9`,
	message: `${box(2.5, 4.5, 15, 11)}M3 6l7 5 7-5`,
	"dead-letter": "M10 15.5H4q-1.5 0-1.5-1.5V6q0-1.5 1.5-1.5h12q1.5 0 1.5 1.5v3.5M3 6l7 5 7-5M13.5 12.5l4 4m0-4l-4 4",
	map: `${circle(4.5, 10, 2)}${circle(15.5, 5, 2)}${circle(15.5, 15, 2)}M6.5 10c4 0 3-5 7-5M6.5 10c4 0 3 5 7 5`,
	schema: "M7.5 3.5c-3.5 0-.5 6.5-4.5 6.5 4 0 1 6.5 4.5 6.5M12.5 3.5c3.5 0 .5 6.5 4.5 6.5-4 0-1 6.5-4.5 6.5",
	function: "M6.5 6l-4 4 4 4M13.5 6l4 4-4 4M11.3 4l-2.6 12",
	bucket: "M3.5 5.2a6.5 2.4 0 1 0 13 0a6.5 2.4 0 1 0-13 0l1.5 10c.4 2.7 9.6 2.7 10 0l1.5-10",
	object: "M10 2.5l6.8 3.7v7.6l-6.8 3.7-6.8-3.7V6.2zM3.4 6.3l6.6 3.7 6.6-3.7M10 10v7.3",
	user: `${circle(10, 6.5, 3.25)}M4 17c0-3 2.5-4.6 6-4.6s6 1.6 6 4.6`,
	client: "M7.5 2.5v4M12.5 2.5v4M5 6.5h10v2.5a5 5 0 0 1-10 0zM10 14v3.5",
	alert: "M3.8 14.2c1.2-1.2 1.5-2.6 1.5-6a4.7 5 0 0 1 9.4 0c0 3.4.3 4.8 1.5 6zM8.3 17h3.4",
	audit: `${box(4, 2.5, 12, 15)}M7 6.5h6M7 10h6M7 13.5h3`,
	cluster: `${box(3, 3, 14, 5.75)}${box(3, 11.25, 14, 5.75)}M6 5.9h.5M6 14.1h.5`,
	subject: `${circle(10, 10, 1.3)}M6.8 6.8a4.5 4.5 0 0 0 0 6.4M13.2 6.8a4.5 4.5 0 0 1 0 6.4M4.5 4.5a7.8 7.8 0 0 0 0 11M15.5 4.5a7.8 7.8 0 0 1 0 11`,
	search: `${circle(9, 9, 5.5)}M13 13l4 4`,
	plus: "M10 4v12M4 10h12",
	close: "M5 5l10 10M15 5L5 15",
	check: "M4 10.5l4 4 8-9",
	copy: `${box(7, 7, 10, 10)}M13 4.5q0-1.5-1.5-1.5h-7q-1.5 0-1.5 1.5v7q0 1.5 1.5 1.5`,
	trash: "M3.5 5.5h13M8 5.5V3h4v2.5M5 5.5l.8 11.5h8.4l.8-11.5M8.5 9v4.5M11.5 9v4.5",
	edit: "M3.5 16.5l.7-3.7 9.6-9.6 3 3-9.6 9.6zM11.7 5.3l3 3",
	play: "M6 4l10 6-10 6z",
	pause: "M7 4.5v11M13 4.5v11",
	refresh: "M16.3 11.5a6.5 6.5 0 1 1-1.5-5.9l1.7 1.9M16.5 3.5v4h-4",
	download: "M10 3v10M6 9l4 4 4-4M3.5 16.5h13",
	upload: "M10 13V3M6 7l4-4 4 4M3.5 16.5h13",
	send: "M17 3L3 8.5l6 2.5 2.5 6zM17 3l-8 8",
	"chevron-right": "M8 5l5 5-5 5",
	"chevron-left": "M12 5l-5 5 5 5",
	"chevron-down": "M5 8l5 5 5-5",
	"arrow-right": "M4 10h12M11.5 5.5L16 10l-4.5 4.5",
	"arrow-up": "M10 16V4M5.5 8.5L10 4l4.5 4.5",
	"arrow-down": "M10 4v12M5.5 11.5L10 16l4.5-4.5",
	more: circle(4.5, 10, 0.6) + circle(10, 10, 0.6) + circle(15.5, 10, 0.6),
	warning: "M10 3l7.7 13.5H2.3zM10 8.2v3.6M10 14v.1",
	info: `${circle(10, 10, 7.25)}M10 9.5v4M10 6.6v.1`,
	lock: `${box(4, 8.5, 12, 8.5)}M6.8 8.5V6.2a3.2 3.2 0 0 1 6.4 0v2.3`,
	clock: `${circle(10, 10, 7.25)}M10 6v4l2.8 1.8`,
	terminal: `${box(2.5, 3.5, 15, 13)}M6 8l2.5 2L6 12M10.5 12.5H14`,
	sun: `${circle(10, 10, 3)}M10 2.5V4M10 16v1.5M2.5 10H4M16 10h1.5M4.7 4.7l1 1M14.3 14.3l1 1M4.7 15.3l1-1M14.3 5.7l1-1`,
	moon: "M16.8 11.8A7 7 0 1 1 8.2 3.2a6.2 6.2 0 0 0 8.6 8.6z",
	screen: `${box(2.5, 3.5, 15, 10)}M7 16.8h6`,
	menu: "M3 5.5h14M3 10h14M3 14.5h14",
	logout: "M8 3.5H4v13h4M8.5 10H17M13.5 6.5L17 10l-3.5 3.5",
	key: `${circle(6.5, 13.5, 3.5)}M9 11l7.5-7.5M14 6l2.5 2.5`,
	journey: `${circle(5, 15.5, 1.8)}${circle(15, 4.5, 1.8)}M6.8 15.5h6.5a2.75 2.75 0 0 0 0-5.5H6.7a2.75 2.75 0 0 1 0-5.5h6.5`,
	disk: `${box(2.5, 10.5, 15, 5.5)}M2.8 11.2L5.5 4h9l2.7 7.2M14 13.3h.5`,
	flow: "M2.5 10h4c3 0 3-5 6-5h5M6.5 10c3 0 3 5 6 5h5M15 2.5L17.5 5 15 7.5M15 12.5l2.5 2.5-2.5 2.5",
	bolt: "M11 2.5L4 11.5h5.5L9 17.5l7-9h-5.5z",
	filter: "M3 5.5h14M5.5 10h9M8 14.5h4",
	history: "M3.5 11.5a6.7 6.7 0 1 0 1.5-5.9L3.3 7.5M3.3 3.5v4h4M10.2 7v3.2l2.3 1.5",
	eye: `${circle(10, 10, 2.25)}M2.2 10c3.6-7.2 12-7.2 15.6 0-3.6 7.2-12 7.2-15.6 0z`,
};

/** @param {string} name */
export function icon(name) {
	return h("svg.icon", { viewBox: "0 0 20 20", "aria-hidden": true }, h("path", { d: PATHS[name] }));
}

/** A pyramid in layers, like the entries of a log. */
export function logo() {
	const d = "M16 4l5.25 9h-10.5zM9.5 15.2h13l3.1 5.3H6.4zM5.1 22.7h21.8L30 28H2z";
	return h("svg.logo", { viewBox: "2 2 28 28", "aria-hidden": true }, h("path", { d }));
}

// SPDX-License-Identifier: Apache-2.0
// Small parts that several pages use.
import { get } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { currentLocation, href, withQuery } from "../lib/router.js";
import { inlineCode } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { empty } from "../ui/states.js";

/** @typedef {import("../lib/page.js").Page} Page */
/** @typedef {{station: string, partition?: number, seq: number}} Place */

/**
 * Converts the value of a form's field, unless the field is empty or hidden.
 * @template [T=string]
 * @param {string | undefined} text
 * @param {(text: string) => T} [convert]
 * @returns {T | undefined}
 */
export const optional = (text, convert = (same) => /** @type {T} */ (same)) => (text ? convert(text) : undefined);

/** @type {(text: string | undefined) => string[]} */
export const commaList = (text = "") =>
	text
		.split(",")
		.map((item) => item.trim())
		.filter(Boolean);

/** @type {(text: string) => string} */
export const capitalised = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @type {(text: string) => import("../lib/dom.js").View} Shows the parts of a server's sentence that stand in backquotes as code. */
export const withCode = (text) => text.split("`").map((part, index) => (index % 2 ? inlineCode(part, "chip") : part));

/** @param {Api.Node} node */
export const diskUsed = ({ disk_total = 0, disk_free = 0 }) => disk_total - disk_free;

export const none = () => h("span.muted", "–");

/** @type {(station: string) => string} */
export const stationHref = (station) => href`/stations/${station}`;

/** @type {(queue: string) => string} */
export const queueHref = (queue) => href`/queues/${queue}`;

/** A queue is a station, so it shares most of its tabs with one. The URL decides which of the two the user sees. */
export const isQueuePage = () => currentLocation().path.startsWith("/queues/");

/** @type {(station: string, tab: string, query?: import("../lib/api.js").Query) => string} Stays among the queue's pages. */
export const tabHref = (station, tab, query = {}) =>
	withQuery(`${isQueuePage() ? queueHref(station) : stationHref(station)}/${tab}`, query);

/** @type {(station: string, group: string) => string} */
export const groupHref = (station, group) => href`/stations/${station}/groups/${group}`;

/** @type {(station: string, query?: import("../lib/api.js").Query) => string} */
export const deadLettersHref = (station, query = {}) => tabHref(station, "dead-letters", query);

/** @type {(place: Place) => string} */
export const messageHref = ({ station, partition, seq }) =>
	withQuery(href`/stations/${station}/messages`, { partition: partition || undefined, seq });

/** @type {(place: Place) => string} */
export const journeyHref = ({ station, partition, seq }) =>
	withQuery(href`/stations/${station}/messages/${seq}/journey`, { partition: partition || undefined });

/** @type {(partition: number | undefined, number: number) => string} Names a message or a dead letter as the commands do. */
export const qualified = (partition, number) => (partition ? `${partition}:${number}` : String(number));

/**
 * The state of a list whose filters match nothing.
 * @param {Page} page
 * @param {string} noun
 * @param {string[]} [filters] their names in the URL
 */
export const noMatch = (page, noun, filters = ["search"]) =>
	empty({
		icon: "search",
		title: `No ${noun} matches`,
		actions: [
			button("Clear the filter", {
				href: page.link(Object.fromEntries([...filters, "offset", "after"].map((name) => [name, null]))),
			}),
		],
	});

/**
 * Makes the pager of a list that the server continues behind a cursor, which is `after` in the URL.
 * @param {Page} page @param {string} [name] in the URL, for a second list
 */
export function createCursorPager(page, name = "after") {
	/** @type {Map<string, string | undefined>} For each cursor, that of the page before it. */
	const earlier = new Map();
	/** @param {string | number | null | undefined} next */
	return (next) => {
		const after = page.query[name];
		if (next) earlier.set(String(next), after);
		if (!after && !next) return null;
		/** @type {(cursor: string | undefined) => () => void} */
		const show = (cursor) => () => page.setQuery({ [name]: cursor ?? null });
		return h(
			"nav.pager.cursor",
			{ "aria-label": "Pages" },
			button(!after || earlier.has(after) ? "Previous" : "First", {
				small: true,
				disabled: !after,
				onclick: show(earlier.get(after)),
			}),
			button("Next", { small: true, disabled: !next, onclick: show(String(next)) }),
		);
	};
}

/**
 * The detail of a selected row. On a narrow screen it lies below the list, so it scrolls into view.
 * @param {string} key
 * @param {import("../lib/dom.js").View} content
 */
export const detailPane = (key, content) =>
	h(
		"div.detail-pane",
		{ key, mounted: (/** @type {Element} */ pane) => requestAnimationFrame(() => pane.scrollIntoView({ block: "nearest" })) },
		content,
	);

/** @param {Element} element */
const reveal = (element) => getComputedStyle(element).position !== "sticky" && element.scrollIntoView({ block: "nearest" });

/**
 * The selected message of a long list. On a narrow screen it lies above the list, so it scrolls into view after a click far down.
 * @param {string} key
 * @param {import("../lib/dom.js").View} content
 */
export const messagePane = (key, content) => h("div.message-detail", { key, mounted: reveal }, content);

/** @type {(search: string) => Promise<string[]>} Suggestions for a field that names a station. */
export const stationNames = async (search) =>
	(await get("stations", { search, limit: 20 })).stations.map((row) => row.station);

const NAMES_CHECKED_MAX = 10;

/** Names the stations of a list that do not exist. An entry may be a pattern, or STATION/GROUP. @param {string} text */
export async function unknownStations(text) {
	const names = new Set(commaList(text).map((entry) => entry.split("/")[0]).filter((name) => /^[\w.-]+$/.test(name)));
	const unknown = [];
	for (const name of [...names].slice(0, NAMES_CHECKED_MAX)) {
		const { stations, total, is_complete } = await get("stations", { search: name, limit: 20 });
		if (is_complete && total === stations.length && !stations.some((row) => row.station === name)) unknown.push(name);
	}
	return unknown.length ? `There is no station named ${unknown.join(" or ")} yet. Check the spelling.` : "";
}

/** @type {(client: {client?: string, user?: string, address?: string}) => string} Names the producer or the member of a message. */
export const clientName = ({ client, user, address }) => client || user || address || "Unknown client";

/** @type {(first: import("../lib/dom.js").View, second: import("../lib/dom.js").View) => import("../lib/dom.js").View} A cell of a table. */
export const twoLines = (first, second) => h("div.two-lines", h("div", first), second && h("div.muted.small", second));

/** @type {import("../ui/form.js").Field[]} */
export const PASSWORD_FIELDS = [
	{ name: "password", label: "Password", type: "password", autocomplete: "new-password", required: true, half: true },
	{
		name: "repeated",
		label: "Repeat the password",
		type: "password",
		autocomplete: "new-password",
		half: true,
		check: (text, values) => text !== values.password && "The passwords differ.",
	},
];

// SPDX-License-Identifier: Apache-2.0
// Browses, searches and follows the messages of a station. Nothing here consumes a message.
//
// The URL has the filters (text, subject, key, header, where, in), the start (order, from), the page (cursor, back), live, and the selected
// message (partition, seq, format).

import { activity } from "../lib/api.js";
import { h, redraw } from "../lib/dom.js";
import { bytes, count, dateTime, parseDuration, plural, sentence } from "../lib/format.js";
import { button, querySelect } from "../ui/controls.js";
import { expressionHelp } from "../ui/expression-help.js";
import { icon } from "../ui/icons.js";
import { card, meter, notice, status } from "../ui/layout.js";
import { payloadPreview, searchPreview } from "../ui/payload.js";
import { age, empty, loaded, noRight, skeleton } from "../ui/states.js";
import { table } from "../ui/table.js";
import { messageDetail } from "./messages/detail.js";
import { exportMessages } from "./messages/export.js";
import { Reader } from "./messages/reader.js";
import { defaultPartition, messageLink, placeOf } from "./station/describe.js";
import { stationHeader, stationOf } from "./station/header.js";

/** @typedef {import("../lib/page.js").Page} Page */

const FILTERS = ["text", "subject", "key", "header", "where"];
const RESUME_EVERY_MS = 3000;
const FIRST_PAGE = { cursor: null, back: null };

/**
 * Returns the start that a text names: a sequence, "partition:sequence", a time, or a duration before now. Throws for another text.
 * @param {string} text @param {Api.Station} station @param {string | number | undefined} partition
 * @returns {import("../lib/api.js").Query}
 */
function startOf(text, station, partition) {
	const [, named = partition, seq] = /^(?:(\d{1,5}):)?(\d{1,18})$/.exec(text) ?? [];
	if (seq && !named && station.partitions.length > 1) throw new Error(`Each partition has its own sequences: choose one, or write 1:${seq}.`);
	if (seq) return { seq, partition: named };
	const time = /^\d{4}-\d\d-\d\d/.test(text) ? Date.parse(text.length > 10 ? text.replace(" ", "T") : `${text}T00:00`) : Date.now() - parseDuration(text) / 1e6;
	if (!(time >= 0)) throw new Error("Start at a sequence such as 120, a time such as 2026-03-01 14:30, or 15m for a quarter of an hour ago.");
	return { time: new Date(time).toISOString() };
}

/** Returns the search of the URL, from its first page on. @param {Page} page @param {Api.Station} station @returns {import("./messages/export.js").Search} */
function searchOf({ query }, station) {
	const { partition = query.in ?? defaultPartition(station), ...start } = query.from ? startOf(query.from, station, query.in) : {};
	const filters = { partition, ...Object.fromEntries(FILTERS.map((name) => [name, query[name]])) };
	return { filters, start, direction: query.order === "oldest" ? "forward" : "backward" };
}

/** @param {Page} page @param {Api.Station} station */
function readerFor(page, station) {
	const { query } = page;
	const { filters, start, direction } = searchOf(page, station);
	const isForward = (direction === "forward") !== Boolean(query.back);
	return new Reader(station.station, filters, isForward ? "forward" : "backward", query.cursor ? { cursor: query.cursor } : start);
}

/** @param {Page} page @param {Api.Station} station @param {{ showsFilters: boolean, restart: () => void }} state */
function searchForm(page, station, state) {
	const { query } = page;
	/** @param {SubmitEvent} event */
	function onsubmit(event) {
		event.preventDefault();
		const form = new FormData(/** @type {HTMLFormElement} */ (event.target));
		const values = Object.fromEntries([...form].map(([name, value]) => [name, name === "text" ? String(value) : String(value).trim()]));
		// People expect to read on from the start that they give.
		page.setQuery({ ...values, ...FIRST_PAGE, ...(values.from && values.from !== query.from && { order: "oldest", live: null }) });
		state.restart();
	}
	/** @param {string} name @param {string} label @param {string} placeholder */
	const input = (name, label, placeholder) =>
		h("label.labelled", h("span", label), h("input", { name, placeholder, value: query[name], spellcheck: "false", autocomplete: "off" }));
	const toggle = () => (state.showsFilters = !state.showsFilters);
	const more = FILTERS.slice(1).filter((name) => query[name]).length;
	const text = { type: "search", name: "text", value: query.text, placeholder: "Text in the payload", "aria-label": "Text in the payload", autocomplete: "off" };
	return h(
		"form.message-search",
		{ role: "search", onsubmit },
		h(
			"div.row",
			h("div.search", icon("search"), h("input", text)),
			input("from", "Start at", "sequence, time or 15m"),
			button(more ? `Filters (${more})` : "Filters", { icon: "filter", "aria-expanded": String(state.showsFilters), onclick: toggle }),
			button("Search", { type: "submit" }),
		),
		h(
			"div.row",
			{ hidden: !state.showsFilters },
			input("subject", "Subject", station.is_station ? "shop.*.paid" : (station.settings.subjects?.[0] ?? "")),
			input("key", "Key", "customer-7"),
			input("header", "Header", "Name or Name:text"),
		),
		h("div.row.condition", { hidden: !state.showsFilters }, input("where", "Condition", "payload.total > 100 AND header['Type'] = 'new'")),
		state.showsFilters && expressionHelp(),
	);
}

/** @param {Page} page @param {Api.Station} station @param {Reader | undefined} reader @param {() => void} restart */
function viewBar(page, station, reader, restart) {
	const isLive = Boolean(page.query.live);
	/** @type {string[][]} */
	const partitions = station.partitions.map(({ partition }) => [String(partition), `Partition ${partition}`]);
	const toggleLive = () => (isLive || restart(), page.setQuery(isLive ? { live: null } : { live: 1, order: null, from: null, ...FIRST_PAGE }));
	const state = reader?.live === "open" ? status("Live", "good") : reader?.error && !reader.isInterrupted ? status("Ended", "bad") : status("Connecting", "warn");
	return h(
		"div.toolbar",
		querySelect(page, "order", "Order", [["", "Newest first"], ["oldest", "Oldest first"]], { ...FIRST_PAGE, live: null }),
		partitions.length > 1 && querySelect(page, "in", "Partition", defaultPartition(station) ? partitions : [["", "All partitions"], ...partitions], FIRST_PAGE),
		h(
			"div.row.push",
			reader?.live !== "open" && age(reader?.time),
			isLive ? h("span.live", { role: "status" }, state) : button("Refresh", { icon: "refresh", iconOnly: true, kind: "quiet", onclick: restart }),
			reader && button("Export", { icon: "download", onclick: () => exportMessages(station.station, searchOf(page, station)) }),
			button(isLive ? "Pause" : "Follow live", { key: "live", icon: isLive ? "pause" : "play", onclick: toggleLive }),
		),
	);
}

/** @param {Reader} reader */
function progress(reader) {
	const { examined, remaining, isEnd, isReading, isComplete, messages } = reader;
	const found = plural(messages.length, "match", "matches");
	const text = isEnd
		? `Searched ${plural(examined, "message")} to the end: ${found}`
		: `${isReading ? "Searching" : isComplete ? "Page is full after" : "Stopped after"} ${count(examined)} of ${count(examined + remaining)}: ${found}`;
	const action = isReading ? { icon: "pause", onclick: () => reader.stop() } : { icon: "play", onclick: () => void reader.read() };
	return h(
		"div.search-progress",
		h("span", { role: "status", "aria-busy": isReading }, reader.unevaluated ? `${text}. Some messages are left out, because ${reader.unevaluated}` : text),
		meter(isEnd ? 1 : examined / (examined + remaining), "Progress of the search"),
		!isComplete && button(isReading ? "Stop" : "Resume", { small: true, ...action }),
	);
}

/** @param {Page} page @param {Reader} reader */
function cursorLinks(page, reader) {
	const { query } = page;
	const [earlier, later] = query.order === "oldest" ? ["Older", "Newer"] : ["Newer", "Older"];
	const [top, bottom] = query.back ? [reader.next, reader.first] : [reader.first, reader.next];
	const hasEarlier = query.back ? !reader.isEnd : Boolean(query.cursor ?? query.from);
	const hasLater = Boolean(query.back) || !reader.isEnd || reader.hasOverflowed;
	const onward = reader.hasOverflowed ? { from: reader.messages.at(-1)?.time } : { cursor: bottom, back: null };
	return h(
		"nav.pager",
		{ "aria-label": "Pages" },
		h("span.muted", "Looking at messages does not consume them."),
		h(
			"div.row",
			query.cursor && button("First page", { small: true, kind: "quiet", href: page.link(FIRST_PAGE) }),
			button(earlier, { key: "earlier", small: true, disabled: !hasEarlier || !top, href: page.link({ cursor: top, back: 1 }) }),
			button(later, { key: "later", small: true, disabled: !hasLater || !bottom, href: page.link({ ...onward, live: null }) }),
		),
	);
}

/** Marks the place of a syntax error in the condition. Returns null for other errors. @param {string | undefined} where @param {Error} error */
function errorPlace(where, error) {
	const column = Number(/^where: column (\d+)/.exec(error.message)?.[1]);
	if (!where || !column) return null;
	const characters = [...where, " "];
	return h("code.error-place", characters.slice(0, column - 1).join(""), h("mark", characters[column - 1]), characters.slice(column).join(""));
}

/** @param {Page} page @param {Api.Station} station @param {Reader} reader @param {() => void} restart */
function results(page, station, reader, restart) {
	const { query } = page;
	const isSearch = FILTERS.some((name) => query[name]);
	const isOpen = Boolean(query.seq);
	const link = (/** @type {Api.Message} */ message) => page.link({ partition: message.partition || null, seq: message.seq });
	const retry = button("Try again", { small: true, onclick: reader.live === "closed" ? restart : () => void reader.read() });
	let none = empty({ icon: "message", title: station.messages ? "No messages here" : station.jobs?.delayed ? `${plural(station.jobs.delayed, "delayed job")}, none due yet` : "No messages", text: query.live ? "New messages appear as they are stored." : null });
	if (isSearch) none = empty({ title: reader.isEnd ? "No message matches" : "No match so far", actions: button("Clear the search", { href: `#${page.path}` }) });
	else if (reader.isReading) none = skeleton(8);
	return [
		isSearch && !query.live && progress(reader),
		reader.error && notice("bad", "", h("span", { role: "alert" }, sentence(reader.error.message)), errorPlace(query.where, reader.error) ?? retry),
		(reader.messages.length > 0 || !reader.error) && table({
			label: "Messages",
			rows: query.back ? [...reader.messages].reverse() : reader.messages,
			key: (message) => messageLink("", message),
			href: link,
			current: ({ seq, partition }) => String(seq) === query.seq && (station.partitions.length === 1 || String(partition) === query.partition),
			columns: [
				{ title: "Sequence", cell: (message) => h("a.place", { href: link(message) }, placeOf(message, station)) },
				{ title: "Stored", wide: true, cell: (message) => h("span.muted.numeric", dateTime(message.time, true).slice(isOpen ? 11 : 0)) },
				!isOpen && !station.is_station && { title: "Subject", wide: true, cell: (message) => h("code.cut", message.subject) },
				!isOpen && reader.messages.some((message) => message.key) && { title: "Key", wide: true, cell: (message) => h("span.cut", message.key) },
				{ title: "Payload", grow: true, cell: (message) => (query.text ? searchPreview(message, query.text) : payloadPreview(message)) },
				!isOpen && { title: "Size", numeric: true, wide: true, cell: (message) => h("span.muted", bytes(message.size)) },
			],
			empty: none,
		}),
		cursorLinks(page, reader),
	];
}

/** @param {Page} page */
export default function messagesPage(page) {
	/** @type {Reader | undefined} */
	let reader;
	let wanted = "";
	let problem = "";
	let changes = activity.changes;
	let wasLive = false;
	const state = { showsFilters: FILTERS.slice(1).some((name) => page.query[name]), restart: () => void (wanted = "") };

	/** Makes the reader agree with the URL. @param {Api.Station} station */
	function update(station) {
		const { query } = page;
		const key = JSON.stringify([...FILTERS, "in", "order", "from", "cursor", "back"].map((name) => query[name]));
		const isLive = Boolean(query.live);
		// A page that was paused or changed by the user's own action has a gap, or messages that are gone.
		if (key !== wanted || (isLive && !wasLive) || changes !== activity.changes) {
			reader?.close();
			[wanted, changes, problem, reader] = [key, activity.changes, "", undefined];
			try {
				reader = readerFor(page, station);
				void reader.read();
			} catch (error) {
				problem = /** @type {Error} */ (error).message;
			}
		}
		wasLive = isLive;
		if (isLive && reader?.live === "off" && reader.first && reader.direction === "backward") reader.follow();
		if (!isLive && reader && reader.live !== "off") reader.close();
	}

	function onVisibility() {
		if (!page.query.live) return;
		if (document.hidden) reader?.close();
		else state.restart();
	}
	document.addEventListener("visibilitychange", onVisibility, { signal: page.signal });

	function resume() {
		if (!page.query.live || !reader?.isInterrupted) return;
		state.restart();
		redraw();
	}
	const resuming = setInterval(resume, RESUME_EVERY_MS);
	page.onLeave(() => (clearInterval(resuming), reader?.close()));

	/** @param {Api.Station} station */
	function view(station) {
		if (!station.rights.read) return card({}, noRight("read these messages"));
		if (!document.hidden) update(station);
		const list = card(
			{ flush: true },
			searchForm(page, station, state),
			viewBar(page, station, reader, state.restart),
			problem && notice("warn", "", h("span", { role: "alert" }, problem)),
			reader && results(page, station, reader, state.restart),
		);
		return h("div.split", list, page.query.seq && messageDetail(page, station));
	}
	return () => [stationHeader(page, "messages"), loaded(stationOf(page), view)];
}

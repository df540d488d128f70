// SPDX-License-Identifier: Apache-2.0
// One station as a flow: its producers on the left, the newest messages in the middle, its groups on the right.

import { path } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { ago, bytes, compact, count, plural } from "../lib/format.js";
import { href } from "../lib/router.js";
import { currentValue, record, recordRate } from "../lib/series.js";
import { can } from "../lib/session.js";
import { button } from "../ui/controls.js";
import { icon } from "../ui/icons.js";
import { card, meter, tile, tiles, timeAgo } from "../ui/layout.js";
import { payloadPreview } from "../ui/payload.js";
import { empty, loaded, noRight, payloadsHidden } from "../ui/states.js";
import { jobTiles } from "./group/job-states.js";
import { groupState } from "./group/state.js";
import { historySection } from "./history/charts.js";
import { PANELS } from "./history/panels.js";
import { defaultPartition, mayWrite, messageLink, placeOf } from "./station/describe.js";
import { stationHeader, stationOf } from "./station/header.js";
import { produce } from "./station/produce.js";

/** @typedef {import("../lib/page.js").Page} Page */
/** @typedef {import("../lib/dom.js").View} View */

const MESSAGES_SHOWN = 12;
const ENDS_SHOWN = 8;
const ACTIVE_MS = 5000;

/** @param {Api.Station} station @param {import("../lib/page.js").Resource<unknown>} resource */
function figures(station, resource) {
	const name = station.station;
	const rate = recordRate(`stored ${name}`, station.stored, resource);
	const last = station.last_message ? `Last message ${ago(station.last_message)}` : "No message yet";
	const unacknowledged = station.groups.reduce((sum, group) => sum + group.unacknowledged, 0);
	return tiles([
		tile({ label: "Stored", value: compact(currentValue(rate, resource)), unit: "/s", hint: last, points: rate }),
		tile({ label: "Messages", value: count(station.messages), hint: bytes(station.bytes) }),
		tile({ label: "Lag", value: count(station.lag), hint: "Unread by the slowest group", points: record(`lag ${name}`, station.lag, resource) }),
		tile({ label: "Unacknowledged", value: count(unacknowledged), hint: "Delivered, not yet confirmed" }),
		tile({
			label: "Dead letters",
			value: count(station.dead_letters),
			tone: station.dead_letters > 0 && "bad",
			hint: station.dead_letters ? (can("change") && !station.read_only ? "Inspect and resend" : "Messages that failed") : "Nothing has failed",
			href: station.rights.read || station.rights.manage ? href`/stations/${name}/dead-letters` : undefined,
		}),
	]);
}

/** @param {string} side @param {string} title @param {number} total @param {View} action @param {View[]} children */
function flowEnd(side, title, total, action, ...children) {
	return h("section.flow-end", { class: side }, h("div.spread", h("div.row", h("h2", title), h("span.counter", count(total))), action), children);
}

/** Returns one entry for each program, however many connections it has. @param {Api.Client[]} clients */
function programsOf(clients) {
	/** @type {Map<string, { id: string, name: string, user: string, connections: number, active: number }>} */
	const programs = new Map();
	for (const { name, address, user, connected, last_active, left } of clients) {
		const label = name || address.replace(/:\d+$/, "");
		const id = `${label} ${user}`;
		const program = programs.get(id) ?? { id, name: label, user, connections: 0, active: 0 };
		program.connections += Number(connected);
		program.active = Math.max(program.active, Date.parse(left ?? last_active) || 0);
		programs.set(id, program);
	}
	return [...programs.values()].sort((a, b) => Math.sign(b.connections) - Math.sign(a.connections) || a.name.localeCompare(b.name));
}

/** @param {Api.Station} station */
function producers(station) {
	const programs = programsOf(station.producers ?? []);
	const view = (/** @type {typeof programs[0]} */ { id, name, user, connections, active }) =>
		h(
			"div.flow-node",
			{ key: id, class: connections ? (Date.now() - active < ACTIVE_MS ? "good active" : "good") : "absent" },
			h("div.flow-name", icon("client"), h("span.truncate", { title: name }, name)),
			h("p.truncate", [user, connections ? plural(connections, "connection") : `left ${ago(active)}`].filter(Boolean).join(" · ")),
		);
	return flowEnd(
		"sources",
		"Producers",
		programs.length,
		null,
		programs.slice(0, ENDS_SHOWN).map(view),
		programs.length > ENDS_SHOWN && h("a.small", { href: href`/clients?station=${station.station}` }, `${count(programs.length - ENDS_SHOWN)} more`),
		!programs.length && h("p.flow-none", "No client has produced here recently."),
	);
}

/** @param {Api.Station} station */
function groups(station) {
	const name = station.station;
	const all = station.groups;
	const total = all.length + (station.groups_omitted ?? 0);
	const isBusy = Date.now() - Date.parse(station.last_message ?? "") < ACTIVE_MS;
	const shown = [...all].sort((a, b) => b.lag - a.lag).slice(0, ENDS_SHOWN).sort((a, b) => a.group.localeCompare(b.group));
	const stateOf = (/** @type {string} */ group) => groupState({ state: station.group_states?.[group] });
	const view = (/** @type {typeof all[0]} */ { group, lag, unacknowledged }) =>
		h(
			"a.flow-node",
			{ key: group, href: href`/stations/${name}/groups/${group}`, class: `${stateOf(group)[1]}${isBusy && stateOf(group)[1] === "good" ? " active" : ""}` },
			h("div.flow-name", icon("group"), h("span.truncate", { title: group }, group)),
			h("p.spread", h("span", stateOf(group)[0], lag > 0 && ` · ${count(lag)} behind`), unacknowledged > 0 && h("span.truncate", `${count(unacknowledged)} unacknowledged`)),
			meter(station.messages ? 1 - lag / station.messages : 1, `Messages that ${group} has received`),
		);
	const add = async () => (await import("./group/dialogs.js")).addGroup(name);
	return flowEnd(
		"targets",
		"Groups",
		total,
		(station.rights.read || station.rights.manage) && can("change") && button(station.read_only ? "Local group" : "Add group", { icon: "plus", small: true, kind: "quiet", onclick: add }),
		shown.map(view),
		total > shown.length && h("a.small", { href: href`/groups?search=${name}` }, `${count(total - shown.length)} more`),
		!all.length && h("p.flow-none", "No group yet. Each group receives every message until it acknowledges it."),
	);
}

/** @param {Page} page @param {Api.Station} station */
function newestMessages(page, station) {
	const name = station.station;
	if (!station.rights.read) return card({ title: "Newest messages" }, can("payloads") ? noRight("read these messages") : payloadsHidden());
	const query = { limit: MESSAGES_SHOWN, payload_bytes: 200, decode: true, partition: defaultPartition(station) };
	const row = (/** @type {Api.Message} */ message) =>
		h(
			"a.message-row",
			{ key: placeOf(message, station), href: messageLink(name, message) },
			h("span.place", placeOf(message, station)),
			payloadPreview(message),
			h("span.muted.small.numeric", timeAgo(message.time)),
		);
	const none = empty({
		icon: "message",
		title: station.jobs?.delayed ? plural(station.jobs.delayed, "delayed job") : "No messages",
		text: station.jobs?.delayed ? "Each appears here when it is due." : "Messages appear here as soon as they are stored.",
		actions: mayWrite(station) && button("Produce a test message", { onclick: () => produce(station) }),
		command: mayWrite(station) && station.is_station && command("produce", [name, "hello"]),
	});
	return card(
		{ title: "Newest messages", flush: true, actions: button("Browse and search", { small: true, kind: "quiet", icon: "search", href: href`/stations/${name}/messages` }) },
		loaded(page.get(path("stations/{station}/messages", name), query), ({ messages }) => (messages.length ? messages.map(row) : none)),
	);
}

/** The history is also there while the station has no leader. @param {Page} page */
function stationHistory(page) {
	const { data, error } = stationOf(page);
	return (data || (error && error.status >= 500)) && historySection(page, { station: page.params.station }, PANELS.station);
}

/** @param {Page} page */
export default function stationPage(page) {
	return () => [
		stationHeader(page, "overview"),
		loaded(stationOf(page), (station) => [
			figures(station, stationOf(page)),
			jobTiles(station.station, station.jobs, undefined, station.rights.read),
			h("div.flow", producers(station), newestMessages(page, station), groups(station)),
		]),
		stationHistory(page),
	];
}

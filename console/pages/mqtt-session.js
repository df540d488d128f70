// SPDX-License-Identifier: Apache-2.0
// One MQTT session, or the queue of a shared subscription. The URL has client_id, user, role, and the tab.
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { count, dateTime } from "../lib/format.js";
import { go, href } from "../lib/router.js";
import { isWholeCopy } from "../lib/session.js";
import { commandLine } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { card, facts, pageHeader, status, tabs, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { capitalised, none } from "./common.js";
import { addressOf, clipped, endSession, PAYLOAD_COLUMNS, sessionState, sessionWords } from "./mqtt/parts.js";

/** @typedef {import("../lib/page.js").Page} Page */

/** @param {Api.MqttSessionInfo} session */
const summary = (session) =>
	card(
		{},
		facts([
			session.user && ["User", session.user],
			session.role && ["Role", session.role],
			session.state === "shared" && ["Members", count(session.subscriptions)],
			["Queued", count(session.queued)],
			session.unacknowledged > 0 && ["Unacknowledged", count(session.unacknowledged)],
			!!session.refused && ["Refused by the full queue", count(session.refused)],
			session.offline_since && ["Left", timeAgo(session.offline_since)],
			session.state === "offline" && ["Expires", session.expires ? dateTime(session.expires) : "Never"],
			session.will_topic && ["Will", h("code", session.will_topic)],
		]),
	);

/** @param {Page} page @param {Api.MqttSessionInfo} session */
const filterList = (page, { filters, total }) => [
	table({
		label: "Filters",
		rows: filters,
		key: (row) => row.filter,
		columns: [
			{ title: "Filter", grow: true, cell: (row) => h("code", { title: row.filter }, row.filter) },
			{ title: "QoS", numeric: true, cell: (row) => String(row.qos) },
			{ title: "Options", wide: true, cell: (row) => [row.no_local && "No local", row.retain_as_published && "Retain as published"].filter(Boolean).join(", ") || none() },
		],
		empty: empty({ icon: "filter", title: "No filters", text: "This client has not subscribed to anything." }),
	}),
	pager(page, total),
];

/** @param {Page} page @param {Api.MqttQueue} queue */
const queueList = (page, { messages, total, offset }) => [
	table({
		label: "Queued messages",
		rows: messages.map((message, index) => ({ ...message, place: offset + index })),
		key: (row) => row.place,
		columns: [
			{ title: "Topic", cell: (row) => (row.topic === undefined ? none() : h("code", clipped(row.topic))) },
			...PAYLOAD_COLUMNS,
			{ title: "State", wide: true, cell: ({ state = "" }) => status(capitalised(state), state !== "waiting" && "accent") },
		],
		empty: empty({ icon: "check", title: "No messages wait" }),
	}),
	pager(page, total),
];

/** @param {Page} page */
export default function mqttSessionPage(page) {
	/** @param {Api.MqttSession} session */
	const end = async (session) => (await endSession(session)) && go(href`/mqtt`);

	return () => {
		const address = addressOf({ client_id: page.query.client_id ?? "", user: page.query.user, role: page.query.role });
		const { offset, limit } = listQuery(page);
		const info = page.get("mqtt/session", { ...address, offset: page.query.tab ? offset : 0, limit });
		const isShared = info.data?.state === "shared";
		const showsFilters = page.query.tab === "filters" && !isShared;

		/** @param {Api.MqttSessionInfo} session */
		const content = (session) => [
			summary(session),
			tabs("Session", [
				{ label: "Queue", count: session.queued, href: page.link({ tab: null, offset: null }), current: !showsFilters },
				!isShared && { label: "Filters", count: session.subscriptions, href: page.link({ tab: "filters", offset: null }), current: showsFilters },
			]),
			card(
				{ flush: true },
				showsFilters ? filterList(page, session) : loaded(page.get("mqtt/session/queue", { ...address, offset, limit }), (queue) => queueList(page, queue)),
			),
			commandLine(command(showsFilters ? "mqtt info" : "mqtt queue", sessionWords(address))),
		];
		const session = info.error?.status === 404 ? undefined : info.data;
		return [
			pageHeader({
				title: address.client_id || "MQTT session",
				crumbs: [
					["Clients", href`/clients`],
					["MQTT sessions", href`/mqtt`],
				],
				badges: session && sessionState(session),
				actions: session && !isShared && !isWholeCopy() && button("End session", { onclick: () => end(session) }),
			}),
			info.error?.status === 404 ? empty({ icon: "search", title: "No such session", text: "It has ended or expired." }) : loaded(info, content),
		];
	};
}

// SPDX-License-Identifier: Apache-2.0
// Connections, with the stations to which they produce and the groups of which they are members.
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { isOffered, ROUTES } from "../lib/routes.js";
import { can, session } from "../lib/session.js";
import { commandLine } from "../ui/code.js";
import { button, querySelect, searchBox } from "../ui/controls.js";
import { confirm } from "../ui/dialog.js";
import { badge, card, notice, pageHeader, status, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { createCursorPager, groupHref, noMatch, none, stationHref, twoLines } from "./common.js";

const PROTOCOL_PAGES = ["/mqtt", "/mqtt/retained", "/streaming"];

const LEFT_SHOWN = 100;
const ROLES_SHOWN = 4;

/** @typedef {Api.Client & {key: string, roles: Api.Client[]}} Connection */

/**
 * Joins the rows of a connection, of which the server lists one for each role.
 * @param {Api.Client[]} rows
 */
function connections(rows) {
	/** @type {Map<string, Connection>} */
	const joined = new Map();
	for (const row of rows) {
		const key = `${row.node} ${row.id} ${row.connected}`;
		if (!joined.has(key)) joined.set(key, { ...row, key, roles: [] });
		if (row.role) joined.get(key)?.roles.push(row);
	}
	return [...joined.values()];
}

/** @param {Api.Client} client */
const kick = (client) =>
	confirm({
		title: `Disconnect ${client.name || `client ${client.id}`}?`,
		text: "Most clients connect again by themselves. To keep one out, change the password of its user.",
		submit: "Disconnect",
		danger: true,
		command: command("clients kick", [client.id, session.cluster ? client.node : null]),
		run: () => send("DELETE", path("clients/{id}", client.id), { query: { node: client.node } }),
		done: "Closed the connection",
	});

/** @param {Connection} client */
function roles({ roles: all }) {
	/** @param {Api.Client} row */
	const line = ({ role, station = "", group = "" }) =>
		h(
			"div.truncate",
			role === "member"
				? [badge("Member", "info"), " ", h("a.name", { href: groupHref(station, group) }, group), h("span.muted", ` of ${station}`)]
				: [badge("Producer", "accent"), " ", h("a.name", { href: stationHref(station) }, station)],
		);
	if (!all.length) return none();
	return h(
		"div.lines",
		all.slice(0, ROLES_SHOWN).map(line),
		all.length > ROLES_SHOWN && h("div.muted.small", `and ${all.length - ROLES_SHOWN} more`),
	);
}

/** @param {Api.Client} client */
const state = (client) =>
	client.slowed_by
		? twoLines(status(client.closed ? "Closed, slowed" : "Slowed", "warn"), `by the quota of its ${client.slowed_by}`)
		: client.connected
			? twoLines(status("Connected", "good"), ["active ", timeAgo(client.last_active)])
			: twoLines(status(h("span", "Left ", timeAgo(client.left))), client.reason);

/** @param {import("../lib/page.js").Page} page */
export default function clientsPage(page) {
	const pager = createCursorPager(page);

	/** @param {Api.ClientList} data */
	function list({ clients, missing, next }) {
		const isFiltered = page.query.station || page.query.role;
		return [
			missing.length > 0 && notice("warn", "Some clients are missing", `No answer from ${missing.join(", ")}.`),
			table({
				label: "Clients",
				rows: connections(clients),
				key: (client) => client.key,
				columns: [
					{
						title: "Client",
						cell: (client) =>
							twoLines(h("span.strong", client.name || "Unnamed"), `#${client.id} · ${client.client || "unknown library"}`),
					},
					{ title: "User", cell: (client) => twoLines(client.user || none(), h("span.mono", client.address)), wide: true },
					Boolean(session.cluster) && { title: "Node", cell: (client) => client.node, wide: true },
					{ title: "Roles", cell: roles, grow: true, wide: true },
					{ title: "State", cell: state },
					{
						title: "",
						numeric: true,
						cell: (client) =>
							client.connected &&
							can("management") &&
							button(`Disconnect ${client.name || client.id}`, {
								icon: "logout",
								iconOnly: true,
								kind: "quiet",
								small: true,
								onclick: () => kick(client),
							}),
					},
				],
				empty: isFiltered
					? noMatch(page, "client", ["station", "group", "role"])
					: empty({
							icon: "client",
							title: "No client is connected",
							text: `NATS clients connect to ${session.client_urls.join(" or ")}.`,
						}),
			}),
			pager(next),
		];
	}

	return () => {
		const { station, role, left, after } = page.query;
		const group = station ? page.query.group : undefined;
		return [
			pageHeader({
				title: "Clients",
				description: "The connections of your account, and what they produce and consume.",
				actions: ROUTES.filter((route) => PROTOCOL_PAGES.includes(route.path) && isOffered(route, can))
					.map(({ path: link, title }) => button(title, { href: `#${link}` })),
			}),
			card(
				{ flush: true },
				h(
					"div.toolbar",
					searchBox(page, "Name of a station", "station"),
					station && searchBox(page, "Name of a group", "group"),
					querySelect(page, "role", "Role", [
						["", "Any role"],
						["producer", "Producers"],
						["member", "Members"],
					]),
					querySelect(page, "left", "State", [
						["", "Connected"],
						["true", "Also those that left"],
					]),
				),
				loaded(page.get("clients", { station, group, role, left: left ? LEFT_SHOWN : 0, cursor: after }), list),
			),
			commandLine(command("clients ls", [station, group])),
		];
	};
}

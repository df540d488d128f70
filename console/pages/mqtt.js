// SPDX-License-Identifier: Apache-2.0
// The sessions of MQTT clients.
import { send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { commandLine } from "../ui/code.js";
import { button, searchBox } from "../ui/controls.js";
import { confirm } from "../ui/dialog.js";
import { card, pageHeader, status, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { none } from "./common.js";

const SESSIONS_A_PAGE = 100;

/** @typedef {Api.MqttSessionList["sessions"][number]} Session */

/** @param {Session} row */
const end = (row) =>
	confirm({
		title: `End the session of ${row.client_id}?`,
		text: `Its subscriptions and ${count(row.queued)} queued messages are discarded, and its will is published.`,
		submit: "End session",
		danger: true,
		command: command("mqtt rm", [row.client_id, row.user || null]),
		run: () => send("DELETE", "mqtt/sessions", { query: { client_id: row.client_id, user: row.user } }),
		done: "Ended the session",
	});

/** @param {Session} row */
const state = (row) => (row.state === "connected" ? status("Connected", "good") : status(row.state === "shared" ? "Shared subscription" : "Offline"));

/** @param {import("../lib/page.js").Page} page */
export default function mqttPage(page) {
	/** @param {Api.MqttSessionList} list */
	const content = ({ sessions, total, connected, queued, retained }) =>
		card(
			{ title: `${count(connected)} connected, ${count(queued)} queued messages, ${count(retained)} retained`, flush: true },
			table({
				label: "MQTT sessions",
				rows: sessions,
				key: (row) => JSON.stringify([row.state === "shared", row.user, row.client_id]),
				columns: [
					{ title: "Client", cell: (row) => h("span.strong", row.client_id) },
					{ title: "User", cell: (row) => row.user || none(), wide: true },
					{ title: "State", cell: state },
					{ title: "Left", cell: (row) => (row.offline_since ? timeAgo(row.offline_since) : none()), wide: true },
					{ title: "Subscriptions", numeric: true, cell: (row) => count(row.subscriptions), wide: true },
					{ title: "Queued", numeric: true, cell: (row) => count(row.queued) },
					{ title: "Unacknowledged", numeric: true, cell: (row) => count(row.unacknowledged), wide: true },
					{ title: "", cell: (row) => row.state !== "shared" && button("End session", { small: true, onclick: () => end(row) }) },
				],
				empty: empty({ icon: "client", title: "No MQTT sessions", text: "The map mqtt in the server's configuration opens the port." }),
			}),
			total > SESSIONS_A_PAGE && pager(page, total),
		);

	return () => [
		pageHeader({
			title: "MQTT sessions",
			description: "A session keeps the subscriptions and messages of a client, also while it is offline.",
			actions: searchBox(page, "Beginning of a client id", "prefix"),
		}),
		loaded(page.get("mqtt/sessions", { prefix: page.query.prefix, offset: listQuery(page, { limit: SESSIONS_A_PAGE }).offset }), content),
		commandLine(command("mqtt ls", [page.query.prefix])),
	];
}

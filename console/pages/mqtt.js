// SPDX-License-Identifier: Apache-2.0
// The sessions of MQTT clients.
import { send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { count, plural } from "../lib/format.js";
import { href } from "../lib/router.js";
import { isWholeCopy } from "../lib/session.js";
import { commandLine } from "../ui/code.js";
import { button, querySelect, searchBox } from "../ui/controls.js";
import { confirm, formDialog } from "../ui/dialog.js";
import { card, pageHeader, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { noMatch, none, optional } from "./common.js";
import { clipped, endSession, mqttTabs, sessionHref, sessionState } from "./mqtt/parts.js";

/** Asks which sessions are meant, and then shows their number before it ends them. @param {string | undefined} prefix */
async function endMany(prefix) {
	/** @type {(() => Promise<boolean>) | undefined} */
	let confirmation;
	await formDialog({
		title: "End many sessions",
		description: "The next step shows how many sessions match.",
		submit: "Count sessions",
		fields: [
			{ name: "prefix", label: "Beginning of the client id", value: prefix, placeholder: "any", half: true },
			{ name: "user", label: "User", placeholder: "any", half: true },
			{ name: "connected", label: "Also those of connected clients", type: "checkbox" },
			{ name: "offline_for", label: "Offline for at least", type: "duration", placeholder: "any time", hint: "Such as 12h or 30d.", when: (values) => !values.connected },
		],
		async run(values) {
			const { connected } = values;
			const query = { prefix: optional(values.prefix), user: optional(values.user), offline_for: optional(values.offline_for), connected: connected || undefined };
			const found = await send("POST", "mqtt/sessions/prune", { query: { ...query, dry_run: true } });
			if (!found.sessions) throw new Error("No session matches.");
			confirmation = () =>
				confirm({
					title: `End ${plural(found.sessions, "session")}?`,
					text: `Their subscriptions and ${plural(found.discarded, "queued message")} are discarded, and their wills are published.`,
					submit: "End sessions",
					danger: true,
					command: command("mqtt prune", [query.prefix ?? (query.user && ""), query.user], { "offline-for": query.offline_for, connected }),
					run: () => send("POST", "mqtt/sessions/prune", { query: { ...query, accept_loss: true, expected_plan: found.plan } }),
					done: "Ended the sessions",
				});
		},
	});
	await confirmation?.();
}

/** @param {import("../lib/page.js").Page} page */
export default function mqttPage(page) {
	/** @param {Api.MqttSessionList} list */
	const content = ({ sessions, total }) => [
		table({
			label: "MQTT sessions",
			rows: sessions,
			key: (row) => JSON.stringify([row.state === "shared", row.user, row.role, row.client_id]),
			href: sessionHref,
			columns: [
				{ title: "Client", grow: true, cell: (row) => h("a.strong", { href: sessionHref(row) }, row.client_id) },
				{ title: "User", cell: (row) => (row.user ? clipped(row.role ? `${row.user} (${row.role})` : row.user) : none()), wide: true },
				{ title: "State", cell: sessionState },
				{ title: "Left", cell: (row) => (row.offline_since ? timeAgo(row.offline_since) : none()), wide: true },
				{ title: "Subscriptions", numeric: true, cell: (row) => count(row.subscriptions), wide: true },
				{ title: "Queued", numeric: true, cell: (row) => count(row.queued) },
				{ title: "Unacknowledged", numeric: true, cell: (row) => count(row.unacknowledged), wide: true },
				{ title: "", wide: true, cell: (row) => row.state !== "shared" && !isWholeCopy() && button("End session", { small: true, onclick: () => endSession(row) }) },
			],
			empty:
				page.query.prefix || page.query.state
					? noMatch(page, "session", ["prefix", "state"])
					: empty({ icon: "client", title: "No MQTT sessions", text: "The map mqtt in the server's configuration opens the port." }),
		}),
		pager(page, total),
	];

	return () => {
		const { offset, limit } = listQuery(page);
		const list = page.get("mqtt/sessions", { prefix: page.query.prefix, state: page.query.state, offset, limit });
		return [
			pageHeader({
				title: "MQTT sessions",
				crumbs: [["Clients", href`/clients`]],
				description: "A session keeps the subscriptions and messages of a client, also while it is offline.",
				actions: !isWholeCopy() && button("End many sessions", { onclick: () => endMany(page.query.prefix) }),
			}),
			mqttTabs("sessions"),
			card(
				{ flush: true },
				h(
					"div.toolbar",
					searchBox(page, "Beginning of a client id", "prefix"),
					querySelect(page, "state", "State", [
						["", "All states"],
						["connected", "Connected"],
						["offline", "Offline"],
						["shared", "Shared subscriptions"],
					]),
					list.data && h("span.muted.push", `${count(list.data.connected)} connected, ${plural(list.data.queued, "queued message")}`),
				),
				loaded(list, content),
			),
			commandLine(command("mqtt ls", [page.query.prefix])),
		];
	};
}

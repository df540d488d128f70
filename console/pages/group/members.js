// SPDX-License-Identifier: Apache-2.0
// The clients that read for a group: its members, or the workers of a queue.
import { h } from "../../lib/dom.js";
import { plural } from "../../lib/format.js";
import { href, withQuery } from "../../lib/router.js";
import { button } from "../../ui/controls.js";
import { card, status, timeAgo } from "../../ui/layout.js";
import { empty } from "../../ui/states.js";
import { table } from "../../ui/table.js";

/** @param {Api.Group} group @param {string} title @param {string} joining the command that starts a member */
export function memberCard(group, title, joining) {
	const clients = group.connections?.clients ?? [];
	const all = withQuery(href`/clients`, { station: group.station, group: group.group });
	return card(
		{
			title,
			count: clients.filter((client) => client.connected).length,
			flush: true,
			actions: clients.length > 0 ? [button("Connections", { kind: "quiet", small: true, href: all })] : [],
		},
		table({
			label: title,
			rows: clients,
			key: (client) => `${client.node} ${client.id}`,
			columns: [
				{ title: "Name", cell: (client) => h("span.strong", client.name || `Client ${client.id}`), grow: true },
				{ title: "Address", cell: (client) => h("span.mono", client.address), wide: true },
				{
					title: "State",
					cell: (client) =>
						client.connected
							? status(h("span", "Active ", timeAgo(client.last_active)), "good")
							: status(h("span", "Left ", timeAgo(client.left))),
				},
			],
			empty: group.connections
				? empty({
						icon: "client",
						title: `No ${title.toLowerCase()}`,
						command: !group.read_only && joining,
					})
				: empty({
						icon: "lock",
						title: "You may not list clients",
						text: `${plural(group.members, "request")} for messages waiting.`,
					}),
		}),
	);
}

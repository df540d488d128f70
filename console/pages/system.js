// SPDX-License-Identifier: Apache-2.0
// The overview of the system account: all accounts, the nodes, and the settings with which they run.
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, count, plural } from "../lib/format.js";
import { commandLine } from "../ui/code.js";
import { button, querySelect, searchBox } from "../ui/controls.js";
import { badge, card, notice, pageHeader } from "../ui/layout.js";
import { loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { noMatch } from "./common.js";
import { findingsCard, nodesCard } from "./overview.js";

const ACCOUNTS_A_PAGE = 256;

/** @typedef {import("../lib/page.js").Page} Page */

/** @param {string[]} missing */
const missingNotice = (missing) =>
	missing.length > 0 && notice("warn", `This leaves out ${missing.join(", ")}`, "Such a node is down, or has not answered.");

/** @param {Api.AccountUse} account */
const accountName = ({ name, title, is_system, is_removed, reserved_bytes, streams, measured_streams }) =>
	h(
		"span.row",
		h("span.strong", { title: name }, title ?? name),
		is_system && badge("System"),
		is_removed && badge(reserved_bytes ? `Removed, reserves ${bytes(reserved_bytes)}` : "Removed", "warn"),
		measured_streams < streams && badge(`${plural(streams - measured_streams, "stream")} not counted`, "warn"),
	);

/** @param {Page} page */
function accountsCard(page) {
	const resource = page.get("cluster/accounts", { offset: listQuery(page, { limit: ACCOUNTS_A_PAGE }).offset }, { every: 5000 });
	return card(
		{ title: "Accounts", count: resource.data?.total, flush: true, actions: button("Stored accounts and limits", { small: true, href: "#/accounts" }) },
		loaded(resource, ({ accounts, total, missing }) => [
			missingNotice(missing),
			table({
				label: "Accounts",
				rows: accounts,
				key: (row) => row.name,
				columns: [
					{ title: "Account", cell: accountName, grow: true },
					{ title: "Connections", cell: (row) => count(row.connections), numeric: true },
					{ title: "Streams", cell: (row) => count(row.streams), numeric: true, wide: true },
					{ title: "Consumers", cell: (row) => count(row.consumers), numeric: true, wide: true },
					{ title: "Messages", cell: (row) => count(row.messages), numeric: true, wide: true },
					{ title: "Size", cell: (row) => bytes(row.bytes), numeric: true },
					{ title: "Dead letters", cell: (row) => count(row.dead_letters), numeric: true, wide: true },
				],
			}),
			pager(page, total),
		]),
	);
}

/** @param {Page} page @param {Api.NodeSettings} answer */
function settingsTable(page, { nodes, missing }) {
	const { search = "", only } = page.query;
	const differs = (/** @type {string} */ key) => nodes.some(({ settings }) => settings[key] !== nodes[0].settings[key]);
	const keys = [...new Set(nodes.flatMap(({ settings }) => Object.keys(settings)))];
	/** @param {string} key */
	const values = (key) =>
		differs(key)
			? nodes.map(({ node, settings }) => h("div.setting-value", badge(node), " ", settings[key] ?? "(unknown key)"))
			: h("div.setting-value", nodes[0].settings[key]);
	return [
		missingNotice(missing),
		table({
			label: "Settings",
			rows: keys.filter((key) => key.includes(search.toLowerCase()) && (!only || differs(key))),
			key: (key) => key,
			columns: [
				{ title: "Key", cell: (key) => h("span.mono", key) },
				{ title: "Value", cell: values, grow: true },
			],
			empty: noMatch(page, "setting", ["search", "only"]),
		}),
	];
}

/** @param {Page} page */
export default function systemPage(page) {
	return () => [
		pageHeader({ title: "System", description: "All accounts and nodes, and the settings in effect." }),
		accountsCard(page),
		h("div.columns", loaded(page.get("overview"), nodesCard), findingsCard(page)),
		card(
			{ title: "Settings", flush: true, actions: commandLine(command("cluster settings")) },
			h("div.toolbar", searchBox(page, "Search settings"), querySelect(page, "only", "Show", [["", "All settings"], ["different", "Different between nodes"]])),
			loaded(page.get("cluster/settings", {}, { every: 15_000 }), (answer) => settingsTable(page, answer)),
		),
	];
}

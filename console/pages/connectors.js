// SPDX-License-Identifier: Apache-2.0
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { sentence } from "../lib/format.js";
import { button, menu } from "../ui/controls.js";
import { confirm } from "../ui/dialog.js";
import { badge, card, pageHeader, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { act } from "../ui/toast.js";
import { withCode } from "./common.js";
import { editConnector } from "./connectors/form.js";
import { showWarnings } from "./connectors/warnings.js";
import { isChangeable } from "./read-only.js";

const CONNECTORS_A_PAGE = 100;

/** @param {string} name */
const removeConnector = (name) =>
	confirm({
		title: `Remove connector ${name}?`,
		text: "Its secrets are deleted. Nothing changes in the other system.",
		submit: "Remove",
		danger: true,
		command: command("connector rm", [name]),
		run: () => send("DELETE", path("connectors/{connector}", name)),
		done: `Removed ${name}`,
	});

/** @param {string} name */
const testConnector = (name) =>
	act(
		async () => {
			const result = await send("POST", path("connectors/{connector}/test", name));
			if (result.warnings?.length) await showWarnings(`Warnings of connector ${name}`, result.warnings);
			if (!result.success) throw new Error(result.failure);
		},
		{ done: `Connector ${name} works`, command: command("connector test", [name]) },
	);

/** @type {(row: Api.Connector) => import("../lib/dom.js").View} */
const usage = (row) => [
	row.source && h("div.mono.small", `--from ${row.name}:${row.source.toUpperCase()}`),
	row.sink && h("div.mono.small", `--to ${row.name}:${row.sink.toUpperCase()}`),
];

/** @type {(page: import("../lib/page.js").Page, row: Api.Connector, kinds: Api.ConnectorKind[]) => import("../lib/dom.js").View} */
const actions = (page, row, kinds) =>
	menu(`Actions for ${row.name}`, [
		{ label: "Test", icon: "play", onclick: () => testConnector(row.name) },
		isChangeable(page, "connector", row.name, { secrets: true }) && { label: "Change", icon: "edit", onclick: () => editConnector(kinds, row) },
		isChangeable(page, "connector", row.name) && { label: "Remove", icon: "trash", danger: true, onclick: () => removeConnector(row.name) },
	]);

/** @param {import("../lib/page.js").Page} page */
export default function connectorsPage(page) {
	/** @param {Api.ConnectorList} data */
	const list = ({ connectors, kinds, total }) =>
		card(
			{ flush: true },
			table({
				label: "Connectors",
				rows: connectors,
				key: (row) => row.name,
				columns: [
					{ title: "Name", cell: (row) => [h("span.name", row.name), row.trouble && h("div.small", withCode(sentence(row.trouble)))] },
					{ title: "Kind", cell: (row) => badge(row.kind) },
					{ title: "URL", cell: (row) => h("span.mono.small", row.fields?.url), wide: true },
					{ title: "In a flow", cell: usage, wide: true },
					{ title: "Changed", cell: (row) => timeAgo(row.changed), numeric: true, wide: true },
					{ title: "Actions", cell: (row) => actions(page, row, kinds), numeric: true },
				],
				empty: empty({
					icon: "send",
					title: "No connectors yet",
					text: "Flows read from other systems and write to them through connectors.",
					command: command("connector add", ["cache", "redis://cache.example.com"], { "secret-file": "password.txt" }),
				}),
			}),
			pager(page, total),
		);

	return () => {
		const connectors = page.get("connectors", { offset: listQuery(page, { limit: CONNECTORS_A_PAGE }).offset });
		const add = () => editConnector(connectors.data?.kinds ?? []);
		return [
			pageHeader({
				title: "Connectors",
				description: "A connector has the address and the login of another system.",
				actions: connectors.data && button("New connector", { icon: "plus", kind: "primary", onclick: add }),
			}),
			loaded(connectors, list),
		];
	};
}

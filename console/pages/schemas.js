// SPDX-License-Identifier: Apache-2.0
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { href } from "../lib/router.js";
import { isCopy } from "../lib/session.js";
import { button, searchBox } from "../ui/controls.js";
import { badge, card, pageHeader, status, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { noMatch } from "./common.js";
import { typeLabel } from "./schema/types.js";

/** @param {import("../lib/page.js").Page} page */
export default function schemasPage(page) {
	/** @type {(schema: Api.SchemaRow) => string} */
	const link = (schema) => href`/schemas/${schema.name}`;
	/** @type {(schema: Api.SchemaRow) => import("../lib/dom.js").View} */
	const versions = ({ active_version: active, latest_version: latest }) => [
		active,
		latest > active && [" ", badge(`${latest} is newer`, "info")],
	];

	/** @param {Api.SchemaList} data */
	const list = ({ schemas, total }) => [
		table({
			label: "Schemas",
			rows: schemas,
			key: (schema) => schema.name,
			href: link,
			columns: [
				{ title: "Name", cell: (schema) => h("a.name", { href: link(schema) }, schema.name) },
				{ title: "Type", cell: (schema) => badge(typeLabel(schema.schema_type)) },
				{ title: "Active version", cell: versions },
				{
					title: "Checks",
					cell: ({ stream_count: streams }) => (streams ? status(plural(streams, "partition"), "good") : status("Not attached")),
					wide: true,
				},
				{ title: "Created", cell: (schema) => timeAgo(schema.created), wide: true, numeric: true },
			],
			empty: page.query.search
				? noMatch(page, "schema")
				: empty({
						icon: "schema",
						title: "No schemas yet",
						text: "JSON Schema, protobuf, Avro or GraphQL.",
						command: !isCopy() && command("schema add", ["order", "order.json"]),
					}),
		}),
		pager(page, total),
	];

	return () => {
		const { search, offset, limit } = listQuery(page);
		const schemas = page.get("schemas", { search, offset, limit });
		return [
			pageHeader({
				title: "Schemas",
				description: "The server checks every message of a station against its schema, whichever client sends it.",
				actions: schemas.data && !isCopy() && button("New schema", { icon: "plus", kind: "primary", href: href`/new-schema` }),
			}),
			card({ flush: true }, h("div.toolbar", searchBox(page, "Search schemas")), loaded(schemas, list)),
		];
	};
}

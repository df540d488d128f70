// SPDX-License-Identifier: Apache-2.0
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { href } from "../lib/router.js";
import { button, menu } from "../ui/controls.js";
import { confirm, formDialog } from "../ui/dialog.js";
import { card, pageHeader } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { commaList, optional } from "./common.js";
import { isChangeable } from "./read-only.js";
import { tagBadge } from "./tag-badges.js";

/** @typedef {import("../ui/form.js").Values} Values */

const KINDS = [["station", "Stations"], ["schema", "Schemas"], ["user", "Users"]];

/** @param {Values} values */
function targets(values) {
	const names = commaList(values.names);
	return values.kind === "schema" ? { schemas: names } : values.kind === "user" ? { users: names } : { stations: names };
}

/** @param {Values} values */
const targetWords = (values) => (commaList(values.names).length ? [values.kind, ...commaList(values.names)] : []);

/** @param {Api.Tag} [tag] the one to extend */
const attach = (tag) =>
	formDialog({
		title: tag ? `Tag ${tag.name}` : "New tag",
		submit: tag ? "Save" : "Create",
		fields: [
			!tag && { name: "name", label: "Name", required: true, placeholder: "billing" },
			{ name: "color", label: "Color", value: tag?.color, mono: true, placeholder: "#6557ff" },
			{ name: "kind", label: "Put it on", type: "select", options: KINDS, value: "station", half: true },
			{ name: "names", label: "Their names", placeholder: "orders, invoices", half: true },
		],
		command: (values) => command("tag add", [tag?.name ?? (values.name || "TAG"), ...targetWords(values)], { color: values.color }),
		run: (values) => send("POST", path("tags/{tag}/attach", tag?.name ?? values.name), { body: { color: optional(values.color), ...targets(values), create_only: tag ? undefined : true } }),
		done: "Saved the tag",
	});

/** @param {Api.Tag} tag */
const detach = (tag) =>
	formDialog({
		title: `Take tag ${tag.name} off`,
		submit: "Take off",
		fields: [
			{ name: "kind", label: "Take it off", type: "select", options: KINDS, value: "station", half: true },
			{ name: "names", label: "Their names", required: true, half: true },
		],
		command: (values) => command("tag detach", [tag.name, ...targetWords(values)]),
		run: (values) => send("POST", path("tags/{tag}/detach", tag.name), { body: targets(values) }),
		done: "Saved the tag",
	});

/** @param {string} name */
const remove = (name) =>
	confirm({
		title: `Remove tag ${name}?`,
		text: "It is taken off all stations, schemas and users.",
		submit: "Remove",
		danger: true,
		command: command("tag rm", [name]),
		run: () => send("DELETE", path("tags/{tag}", name)),
		done: `Removed ${name}`,
	});

/** @param {string[]} names @param {(name: string) => string} link */
const links = (names, link) => h("span.row", names.map((name) => h("a", { href: link(name) }, name)));

/** @param {Api.Tag} tag */
const actions = (tag) =>
	menu(`Actions for ${tag.name}`, [
		{ label: "Put on, or change the color", icon: "edit", onclick: () => attach(tag) },
		{ label: "Take off", icon: "edit", onclick: () => detach(tag) },
		{ label: "Remove", icon: "trash", danger: true, onclick: () => remove(tag.name) },
	]);

/** @param {import("../lib/page.js").Page} page @param {Api.TagList} data */
const list = (page, { tags, total }) => [
	table({
		label: "Tags",
		rows: tags,
		key: (tag) => tag.name,
		columns: [
			{ title: "Tag", cell: tagBadge },
			{ title: "Stations", cell: (tag) => links(tag.stations, (name) => href`/stations/${name}`) },
			{ title: "Schemas", cell: (tag) => links(tag.schemas, (name) => href`/schemas/${name}`), wide: true },
			{ title: "Users", cell: (tag) => tag.users.join(", "), wide: true },
			{ title: "", cell: (tag) => isChangeable(page, "tag", tag.name) && actions(tag), numeric: true },
		],
		empty: empty({ icon: "tag", title: "No tags yet", command: command("tag add", ["billing", "station", "orders"]) }),
	}),
	total > tags.length && h("p.small", `The command "thebes tag ls" lists all ${total} tags.`),
];

/** @param {import("../lib/page.js").Page} page */
export default function tagsPage(page) {
	return () => [
		pageHeader({
			title: "Tags",
			description: "A tag is a label on stations, schemas and users.",
			actions: button("New tag", { icon: "plus", kind: "primary", onclick: () => attach() }),
		}),
		card({ flush: true }, loaded(page.get("tags"), (data) => list(page, data))),
	];
}

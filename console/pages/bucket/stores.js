// SPDX-License-Identifier: Apache-2.0
// What key-value buckets and object stores have in common. `thebes` has no commands for object stores, so these show those of `nats`.
import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { bytes, duration, durationOption, parseDuration, parseSize } from "../../lib/format.js";
import { go, href } from "../../lib/router.js";
import { mayCreate } from "../../lib/session.js";
import { button, searchBox } from "../../ui/controls.js";
import { confirm, formDialog } from "../../ui/dialog.js";
import { card, pageHeader, status } from "../../ui/layout.js";
import { empty, loaded } from "../../ui/states.js";
import { listQuery, pager, table } from "../../ui/table.js";
import { noMatch, optional } from "../common.js";

/**
 * @typedef {object} Kind
 * @property {string} noun
 * @property {string} title
 * @property {string} icon
 * @property {string} route in the console
 * @property {"buckets" | "object-stores"} collection in the API
 * @property {"buckets/{bucket}" | "object-stores/{store}"} pattern of one store in the API
 * @property {string} purpose
 */

/** @type {Kind} */
export const BUCKETS = {
	noun: "bucket",
	title: "Buckets",
	icon: "bucket",
	route: "buckets",
	collection: "buckets",
	pattern: "buckets/{bucket}",
	purpose: "A bucket stores values under keys, and can keep the earlier values of each key.",
};

/** @type {Kind} */
export const OBJECT_STORES = {
	noun: "object store",
	title: "Object stores",
	icon: "object",
	route: "objects",
	collection: "object-stores",
	pattern: "object-stores/{store}",
	purpose: "An object store keeps files of any size.",
};

/** @type {typeof command} */
export const natsCommand = (...parts) => command(...parts).replace(/^thebes/, "nats");

/** @type {(store: {ttl?: number}) => string} */
export const keptFor = ({ ttl }) => (ttl === 0 ? "No limit" : duration(ttl));

/** @type {(store: {max_bytes?: number}) => string} */
export const sizeLimit = ({ max_bytes = 0 }) => (max_bytes > 0 ? `of at most ${bytes(max_bytes)}` : "no limit");

/** @param {Kind} kind */
function addStore(kind) {
	const isBucket = () => kind === BUCKETS;
	/** @param {import("../../ui/form.js").Values} values */
	const settings = (values) => ({
		description: optional(values.description),
		history: optional(values.history, Number),
		ttl: optional(values.ttl, parseDuration),
		max_bytes: optional(values.max_bytes, parseSize),
		max_value_size: optional(values.max_value_size, parseSize),
		replicas: optional(values.replicas, Number),
	});
	return formDialog({
		title: `New ${kind.noun}`,
		description: kind.purpose,
		submit: "Create",
		fields: [
			{
				name: "name",
				label: "Name",
				required: true,
				check: (name) => (/^[\w-]+$/.test(name) ? undefined : "Use letters, digits, - and _."),
			},
			{ name: "description", label: "Description" },
			{ name: "history", label: "Values kept for each key", type: "number", value: "1", hint: "1 to 64", half: true, when: isBucket },
			{ name: "ttl", label: "Keep for", type: "duration", placeholder: "No limit", half: true },
			{ name: "max_bytes", label: "Maximum size", type: "size", placeholder: "No limit", half: true },
			{ name: "max_value_size", label: "Maximum size of a value", type: "size", placeholder: "No limit", half: true, when: isBucket },
			{ name: "replicas", label: "Replicas", type: "number", placeholder: "Auto", half: true },
		],
		command: (values) => {
			const { ttl, max_bytes, max_value_size, ...others } = settings(values);
			const name = values.name || "NAME";
			const options = { ...others, ttl: ttl ? durationOption(ttl) : undefined };
			return isBucket()
				? command("kv add", [name], { ...options, "max-bytes": max_bytes, "max-value-size": max_value_size })
				: natsCommand("object add", [name], { ...options, "max-bucket-size": max_bytes });
		},
		run: async (values) => {
			await send("POST", kind.collection, { body: { name: values.name, ...settings(values), create_only: true } });
			go(href`/${kind.route}/${values.name}`);
		},
		done: `Created the ${kind.noun}`,
	});
}

/**
 * @param {Kind} kind
 * @param {string} name
 */
export const removeStore = (kind, name) =>
	confirm({
		title: `Remove ${kind.noun} ${name}?`,
		text: "Everything in it is deleted. This cannot be undone.",
		submit: "Remove",
		danger: true,
		typed: name,
		command: kind === BUCKETS ? command("kv rm", [name], { yes: true }) : natsCommand("object del", [name], { force: true }),
		run: async () => {
			await send("DELETE", path(kind.pattern, name), { query: { accept_loss: true } });
			go(href`/${kind.route}`);
		},
		done: `Removed ${name}`,
	});

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {Kind} kind
 * @param {import("../../ui/table.js").Column<Api.Bucket>[]} columns those between the name and the size
 */
export function storeList(page, kind, columns) {
	const { search, offset, limit } = listQuery(page);
	const mayAdd = mayCreate(kind === BUCKETS ? "buckets" : "object_stores");
	const add = () => button(`New ${kind.noun}`, { icon: "plus", kind: "primary", onclick: () => addStore(kind) });
	/** @type {(store: Api.Bucket) => string} */
	const link = (store) => href`/${kind.route}/${store.name}`;
	return [
		pageHeader({ title: kind.title, description: kind.purpose, actions: mayAdd && add() }),
		card(
			{ flush: true },
			h("div.toolbar", searchBox(page, `Search ${kind.title.toLowerCase()}`)),
			loaded(page.get(kind.collection, { search, offset, limit }), (data) => [
				table({
					label: kind.title,
					rows: "buckets" in data ? data.buckets : data.object_stores,
					key: (store) => store.name,
					href: link,
					columns: [
						{ title: "Name", cell: (store) => h("a.name", { href: link(store) }, store.name) },
						{
							title: "Description",
							cell: (store) => (store.error ? status(store.error, "bad") : h("span.muted", store.description)),
							wide: true,
							grow: true,
						},
						...columns,
						{ title: "Size", cell: (store) => bytes(store.bytes), numeric: true },
						{ title: "Kept for", cell: keptFor, numeric: true, wide: true },
						{ title: "Replicas", cell: (store) => store.replicas, numeric: true, wide: true },
					],
					empty: search
						? noMatch(page, kind.noun)
						: empty({
								icon: kind.icon,
								title: `No ${kind.noun}s yet`,
								text: kind.purpose,
								command: mayAdd && (kind === BUCKETS ? command("kv add", ["NAME"]) : natsCommand("object add", ["NAME"])),
							}),
				}),
				pager(page, data.total),
			]),
		),
	];
}

// SPDX-License-Identifier: Apache-2.0
// The objects of a store. The console never shows their content: it is only downloaded.
import { path, send, url } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, count, dateTime, plural } from "../lib/format.js";
import { href, withQuery } from "../lib/router.js";
import { commandLine } from "../ui/code.js";
import { button, menu, searchBox } from "../ui/controls.js";
import { confirm } from "../ui/dialog.js";
import { badge, card, facts, notice, pageHeader, tile, tiles, timeAgo } from "../ui/layout.js";
import { age, empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { keptFor, natsCommand, OBJECT_STORES, removeStore, sizeLimit } from "./bucket/stores.js";
import { uploadObject, uploadProgress } from "./bucket/uploads.js";
import { createCursorPager, detailPane, noMatch } from "./common.js";
import { readOnlyBadge } from "./read-only.js";

/** @param {import("../lib/page.js").Page} page */
export default function objectStorePage(page) {
	const { store } = page.params;
	const pager = createCursorPager(page);
	const objectPath = (/** @type {string} */ name) => path("object-stores/{store}/objects/{name}", store, name);

	/** @param {string} name */
	const remove = (name) =>
		confirm({
			title: `Delete ${name}?`,
			text: "This cannot be undone.",
			submit: "Delete",
			danger: true,
			command: natsCommand("object del", [store, name], { force: true }),
			run: async () => {
				await send("DELETE", objectPath(name));
				page.setQuery({ object: null });
			},
			done: `Deleted ${name}`,
		});

	/** @param {{bucket: string, name?: string}} link */
	const linkTarget = ({ bucket, name }) =>
		h("a", { href: withQuery(href`/objects/${bucket}`, { object: name }) }, name ? `${name} in ${bucket}` : bucket);

	/** @type {(name: string, isReadOnly?: boolean) => import("../lib/dom.js").View} */
	function detail(name, isReadOnly) {
		const close = button("Close", { icon: "close", iconOnly: true, kind: "quiet", small: true, href: page.link({ object: null }) });
		const content = (/** @type {Api.StoredObject} */ object) =>
			h(
				"div.stack",
				facts([
					object.description ? ["Description", object.description] : null,
					object.link
						? ["Link to", linkTarget(object.link)]
						: ["Size", `${bytes(object.size)}, in ${plural(object.chunks, "chunk")}`],
					["Stored", dateTime(object.time)],
					object.digest ? ["Digest", h("span.mono.break", object.digest)] : null,
				]),
				h(
					"div.row",
					!object.link && button("Download", { icon: "download", href: url(objectPath(name)), download: true }),
					!isReadOnly && button("Delete", { icon: "trash", onclick: () => remove(name) }),
				),
				commandLine(natsCommand("object get", [store, name])),
			);
		return detailPane(
			name,
			card({ title: name, actions: [close] }, loaded(page.get(path("object-stores/{store}/info/{name}", store, name), {}, { every: 0 }), content)),
		);
	}

	function list() {
		const objects = page.get(
			path("object-stores/{store}/objects", store),
			{ search: page.query.search, after: page.query.after, limit: 50 },
			{ every: 0 },
		);
		const link = (/** @type {Api.StoredObject} */ object) => page.link({ object: object.name });
		/** @param {Api.StoredObject} object */
		const download = (object) =>
			button(`Download ${object.name}`, {
				icon: "download",
				iconOnly: true,
				kind: "quiet",
				small: true,
				href: url(objectPath(object.name)),
				download: true,
			});
		return card(
			{ flush: true },
			h(
				"div.toolbar",
				searchBox(page, "Search objects"),
				button("Refresh", { icon: "refresh", iconOnly: true, onclick: () => objects.reload() }),
				age(objects.time),
			),
			loaded(objects, (data) => [
				!data.is_complete && notice("warn", "The store has too many objects to list them all"),
				table({
					label: "Objects",
					rows: data.objects,
					key: (object) => object.name,
					href: link,
					current: (object) => object.name === page.query.object,
					columns: [
						{ title: "Name", cell: (object) => h("a.name", { href: link(object) }, object.name), grow: true },
						{ title: "Size", cell: (object) => (object.link ? badge("Link") : bytes(object.size)), numeric: true },
						{ title: "Stored", cell: (object) => timeAgo(object.time), wide: true },
						{ title: "", cell: (object) => !object.link && download(object) },
					],
					empty: page.query.search
						? noMatch(page, "object")
						: empty({ icon: "object", title: "No objects yet", command: natsCommand("object put", [store, "FILE"]) }),
				}),
				pager(data.next),
			]),
		);
	}

	return () => {
		const info = page.get(path("object-stores/{store}", store));
		return [
			pageHeader({
				title: store,
				crumbs: [["Object stores", href`/objects`]],
				badges: [info.data?.sealed && badge("Sealed", "info"), readOnlyBadge(info.data)],
				description: info.data?.description,
				actions: info.data && !info.data.read_only && [
					!info.data.sealed && button("Upload", { icon: "upload", kind: "primary", onclick: () => uploadObject(store) }),
					menu("More actions", [
						{ label: "Remove object store", icon: "trash", danger: true, onclick: () => removeStore(OBJECT_STORES, store) },
					]),
				],
			}),
			loaded(info, (data) => [
				tiles([
					tile({ label: "Size", value: bytes(data.bytes), hint: sizeLimit(data) }),
					tile({ label: "Kept for", value: keptFor(data) }),
					tile({ label: "Replicas", value: count(data.replicas) }),
				]),
				uploadProgress(store),
				h(
					"div",
					{ class: page.query.object ? "split" : undefined },
					list(),
					page.query.object && detail(page.query.object, data.sealed || data.read_only),
				),
			]),
		];
	};
}

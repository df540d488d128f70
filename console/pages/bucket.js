// SPDX-License-Identifier: Apache-2.0
// The keys of a bucket, and the history of the selected key.
import { path, url } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, count } from "../lib/format.js";
import { href } from "../lib/router.js";
import { commandLine } from "../ui/code.js";
import { button, menu, querySelect, searchBox } from "../ui/controls.js";
import { badge, card, notice, pageHeader, tile, tiles, timeAgo } from "../ui/layout.js";
import { payloadPreview, payloadViewer } from "../ui/payload.js";
import { age, empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { addKey, deleteKey, editKey } from "./bucket/dialogs.js";
import { BUCKETS, keptFor, natsCommand, removeStore, sizeLimit } from "./bucket/stores.js";
import { createCursorPager, detailPane, noMatch } from "./common.js";
import { readOnlyBadge } from "./read-only.js";

/** @type {(entry: Api.KeyEntry) => import("../lib/dom.js").View} */
const preview = (entry) => (entry.operation === "put" ? payloadPreview(entry) : badge(entry.operation === "purge" ? "Purged" : "Deleted"));

/**
 * @param {import("../lib/page.js").Page} page
 * @param {string} bucket
 * @param {string} key
 */
function keyDetail(page, bucket, key) {
	const isReadOnly = page.get(path("buckets/{bucket}", bucket)).data?.read_only;
	const close = button("Close", {
		icon: "close",
		iconOnly: true,
		kind: "quiet",
		small: true,
		href: page.link({ key: null, revision: null }),
	});
	/** @param {Api.KeyHistory} history */
	const content = ({ entries }) => {
		const [current] = entries;
		if (!current || current.key !== key) return null;
		const shown = entries.find((entry) => String(entry.revision) === page.query.revision) ?? current;
		const download = url(path("buckets/{bucket}/values/{key}", bucket, key), { revision: shown.revision });
		const link = (/** @type {Api.KeyEntry} */ entry) => page.link({ revision: entry === current ? null : entry.revision });
		return h(
			"div.stack",
			shown.operation === "put"
				? payloadViewer(`${key}/${shown.revision}`, shown, { download })
				: notice("info", `The key was ${shown.operation === "purge" ? "purged" : "deleted"} in revision ${shown.revision}`),
			!isReadOnly && h(
				"div.row",
				button(shown === current ? "Edit" : "Restore this value", {
					icon: "edit",
					onclick: () => editKey(page, bucket, current, shown),
				}),
				button("Delete", { icon: "trash", onclick: () => deleteKey(bucket, key) }),
			),
			h(
				"div.framed",
				table({
					label: "History",
					rows: entries,
					key: (entry) => String(entry.revision),
					href: link,
					current: (entry) => entry === shown,
					columns: [
						{ title: "Revision", cell: (entry) => h("a.name", { href: link(entry) }, entry.revision) },
						{ title: "Value", cell: preview, grow: true },
						{ title: "Written", cell: (entry) => timeAgo(entry.time) },
					],
				}),
			),
			commandLine(natsCommand("kv history", [bucket, key])),
		);
	};
	return detailPane(key, card({ title: key, actions: [close] }, loaded(page.get(path("buckets/{bucket}/history/{key}", bucket, key)), content)));
}

/** @param {import("../lib/page.js").Page} page */
export default function bucketPage(page) {
	const { bucket } = page.params;
	const pager = createCursorPager(page);

	function keyList() {
		const { search, pattern, deleted, after } = page.query;
		// Listing reads all keys, so it is not repeated by itself.
		const keys = page.get(path("buckets/{bucket}/keys", bucket), { search, pattern, deleted, after, limit: 50 }, { every: 0 });
		const link = (/** @type {Api.KeyEntry} */ entry) => page.link({ key: entry.key, revision: null });
		return card(
			{ flush: true },
			h(
				"div.toolbar",
				searchBox(page, "Search keys"),
				(pattern || keys.data?.is_complete === false) && searchBox(page, "Pattern, such as orders.*", "pattern"),
				querySelect(page, "deleted", "Deleted keys", [
					["", "Existing keys"],
					["true", "With deleted keys"],
				]),
				button("Refresh", { icon: "refresh", iconOnly: true, onclick: () => keys.reload() }),
				age(keys.time),
			),
			loaded(keys, (data) => [
				!data.is_complete && notice("warn", "The bucket has too many keys to list them all", "Narrow the list with a pattern."),
				table({
					label: "Keys",
					rows: data.keys,
					key: (entry) => entry.key,
					href: link,
					current: (entry) => entry.key === page.query.key,
					columns: [
						{ title: "Key", cell: (entry) => h("a.name.mono", { href: link(entry) }, entry.key) },
						{ title: "Value", cell: preview, grow: true },
						!page.query.key && { title: "Size", cell: (entry) => bytes(entry.size), numeric: true, wide: true },
						!page.query.key && { title: "Revision", cell: (entry) => entry.revision, numeric: true, wide: true },
						{ title: "Written", cell: (entry) => timeAgo(entry.time), wide: true },
					],
					empty:
						search || pattern
							? noMatch(page, "key", ["search", "pattern"])
							: empty({ icon: "key", title: "No keys yet", command: command("kv put", [bucket, "KEY", "VALUE"]) }),
				}),
				pager(data.next),
			]),
		);
	}

	return () => {
		const info = page.get(path("buckets/{bucket}", bucket));
		return [
			pageHeader({
				title: bucket,
				crumbs: [["Buckets", href`/buckets`]],
				description: info.data?.description,
				badges: readOnlyBadge(info.data),
				actions: info.data && !info.data.read_only && [
					button("New key", { icon: "plus", kind: "primary", onclick: () => addKey(page, bucket) }),
					menu("More actions", [
						{ label: "Remove bucket", icon: "trash", danger: true, onclick: () => removeStore(BUCKETS, bucket) },
					]),
				],
			}),
			loaded(info, (data) => [
				tiles([
					tile({ label: "Keys", value: count(data.keys), hint: "including deleted ones" }),
					tile({ label: "Values", value: count(data.values), hint: `up to ${data.history} for each key` }),
					tile({ label: "Size", value: bytes(data.bytes), hint: sizeLimit(data) }),
					tile({
						label: "Kept for",
						value: keptFor(data),
						hint: (data.replicas ?? 1) > 1 ? `on ${data.replicas} replicas` : "on one replica",
					}),
				]),
				h(
					"div",
					{ class: page.query.key ? "split" : undefined },
					keyList(),
					page.query.key && keyDetail(page, bucket, page.query.key),
				),
			]),
		];
	};
}

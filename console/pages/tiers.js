// SPDX-License-Identifier: Apache-2.0
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, count, sentence } from "../lib/format.js";
import { button, menu } from "../ui/controls.js";
import { confirm, formDialog } from "../ui/dialog.js";
import { badge, card, notice, pageHeader } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { act } from "../ui/toast.js";
import { optional, withCode } from "./common.js";

/** @typedef {import("../ui/form.js").Values} Values */
/** @typedef {{ stream: string } & Partial<Api.TierStream & Api.TierRemovedStream>} StreamRow */

const TIERS_A_PAGE = 256;

/** Secrets are never read back, and the command names a file in their place. @param {Api.Tier} [tier] the one to change */
function editTier(tier) {
	const old = tier?.fields ?? {};
	return formDialog({
		title: tier ? `Tier ${tier.name}` : "New tier",
		submit: tier ? "Save" : "Create",
		fields: [
			!tier && { name: "name", label: "Name", required: true, placeholder: "cold" },
			{ name: "url", label: "Bucket", value: old.url, required: true, mono: true, placeholder: "s3://my-bucket/thebes", hint: tier && "A new one is for later stations." },
			{ name: "endpoint", label: "Endpoint", value: old.endpoint, required: true, mono: true, hint: "The URL of the S3 service." },
			{ name: "region", label: "Region", value: old.region, placeholder: "us-east-1", half: true },
			{ name: "access_key", label: "Access key", value: old.access_key, half: true, hint: "Without one, the server's keys are used." },
			{
				name: "secret",
				label: "Secret key",
				type: "password",
				autocomplete: "new-password",
				placeholder: tier?.secrets.includes("secret") ? "Kept while the endpoint stays the same" : "",
				when: (/** @type {Values} */ values) => Boolean(values.access_key),
			},
			{
				name: "encryption_key",
				label: "Encryption key",
				type: "password",
				autocomplete: "new-password",
				placeholder: old.encrypted ? "Kept unless you enter a new one" : "",
				hint: "Encrypts new objects. At least 32 random characters; keep a copy.",
			},
		],
		command: (values) =>
			command(tier ? "tier set" : "tier add", [tier?.name ?? (values.name || "NAME"), values.url || "s3://BUCKET"], {
				endpoint: values.endpoint,
				region: values.region,
				"access-key": values.access_key || (Boolean(old.access_key) && [""]),
				"secret-file": values.secret && "key.txt",
				"key-file": values.encryption_key && "tier.key",
			}),
		run: (values) => {
			const keys = values.access_key ? { access_key: values.access_key, secret: optional(values.secret) } : { access_key: undefined, secret: null, token: null };
			const fields = { ...old, url: values.url, endpoint: values.endpoint, region: optional(values.region), encryption_key: optional(values.encryption_key), ...keys };
			return send("PUT", path("tiers/{tier}", tier?.name ?? values.name), { body: { fields, expected_revision: tier?.revision ?? 0 } });
		},
		done: tier ? `Saved ${tier.name}` : "Created the tier",
	});
}

/** @param {Api.Tier} tier @param {Set<number>} leaving revisions of the tiers whose streams are not loaded any more */
const removeTier = ({ name, revision }, leaving) =>
	confirm({
		title: `Remove tier ${name}?`,
		text: "Its secrets are deleted. No station may use it.",
		submit: "Remove",
		danger: true,
		command: command("tier rm", [name]),
		run: () => {
			leaving.add(revision);
			return send("DELETE", path("tiers/{tier}", name)).catch((error) => {
				leaving.delete(revision);
				throw error;
			});
		},
		done: `Removed ${name}`,
	});

/** @param {string} name */
const testTier = (name) =>
	act(
		async () => {
			const result = await send("POST", path("tiers/{tier}/test", name));
			if (!result.success) throw new Error(result.failure);
		},
		{ done: `Tier ${name} works`, command: command("tier test", [name]) },
	);

/** @param {string} name */
const claimTier = (name) =>
	confirm({
		title: `Claim tier ${name}?`,
		text: "The objects that are kept for another store are deleted. Every copy, fork or original of this store loses its messages in the tier.",
		submit: "Claim",
		danger: true,
		command: command("tier claim", [name]),
		run: () => send("POST", path("tiers/{tier}/claim", name), { query: { accept_loss: true } }),
		done: `Claimed ${name}`,
	});

/** @param {StreamRow} row of a stream, or of a removed one */
function streamState(row) {
	const kept = row.kept ? row.objects : row.kept_objects;
	const state = row.trouble ? [badge("Trouble"), h("div.small", row.trouble)] : badge(row.folder ? "Removed" : "Working");
	return [state, Boolean(kept) && h("div.small", `Objects kept for another store: ${count(kept)}`)];
}

/** @type {(tier: Api.Tier) => StreamRow[]} */
const streamsOf = ({ streams = [], removed_streams = [] }) => [...streams, ...removed_streams];

/** @param {Api.Tier} tier */
const streamsTable = (tier) =>
	table({
		label: `Streams in tier ${tier.name}`,
		rows: streamsOf(tier),
		key: (row) => row.folder ?? row.stream,
		columns: [
			{ title: "Stream", cell: (row) => h("span.name", row.stream) },
			{ title: "State", cell: streamState },
			{ title: "Only in the bucket", cell: (row) => bytes(row.tiered_bytes ?? 0), numeric: true },
			{ title: "On the disks", cell: (row) => bytes(row.local_bytes ?? 0), numeric: true },
			{ title: "Objects", cell: (row) => count(row.objects ?? 0), numeric: true, wide: true },
			{ title: "Their size", cell: (row) => bytes(row.object_bytes ?? 0), numeric: true, wide: true },
		],
		empty: empty({ icon: "history", title: "No station uses it", command: command("station add", ["events"], { tier: tier.name, "local-max-age": "1h" }) }),
	});

/** @param {import("../lib/page.js").Page} page */
export default function tiersPage(page) {
	/** @type {Set<number>} */
	const leaving = new Set();
	/** @param {Api.Tier} tier */
	const tierCard = (tier) =>
		card(
			{
				title: `${tier.name}: ${tier.fields.url}${tier.fields.encrypted ? " (encrypted)" : ""}`,
				flush: true,
				actions: menu(`Actions for ${tier.name}`, [
					{ label: "Test", icon: "play", onclick: () => testTier(tier.name) },
					{ label: "Change", icon: "edit", onclick: () => editTier(tier) },
					{ label: "Claim", icon: "trash", danger: true, onclick: () => claimTier(tier.name) },
					{ label: "Remove", icon: "trash", danger: true, onclick: () => removeTier(tier, leaving) },
				]),
			},
			tier.trouble && notice("bad", "The tier waits", withCode(sentence(tier.trouble))),
			!leaving.has(tier.revision) && loaded(page.get(path("tiers/{tier}", tier.name)), streamsTable),
		);

	/** @param {Api.TierList} data */
	const list = ({ objects, total }) =>
		objects.length
			? [objects.map(tierCard), total > TIERS_A_PAGE && pager(page, total)]
			: card({}, empty({
				icon: "history",
				title: "No tiers yet",
				text: "A station with a tier moves its older messages to a bucket, and readers do not notice.",
				command: command("tier add", ["cold", "s3://my-bucket/thebes"], { endpoint: "https://s3.example.com" }),
			}));

	return () => [
		pageHeader({
			title: "Tiers",
			description: "A tier is a bucket for the older messages of stations.",
			actions: button("New tier", { icon: "plus", kind: "primary", onclick: () => editTier() }),
		}),
		loaded(page.get("tiers", { offset: listQuery(page, { limit: TIERS_A_PAGE }).offset }), list),
	];
}

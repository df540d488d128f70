// SPDX-License-Identifier: Apache-2.0
// The quotas of the account and its users; for users of the system account, those of all accounts.
import { send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, count, parseSize, sizeOption } from "../lib/format.js";
import { href } from "../lib/router.js";
import { can, isCopy } from "../lib/session.js";
import { commandLine } from "../ui/code.js";
import { button, menu } from "../ui/controls.js";
import { confirm, formDialog } from "../ui/dialog.js";
import { card, notice, pageHeader, status } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";

const QUOTAS_A_PAGE = 256;
const SOURCES = { file: "Configuration file", operator: "Operator", account: "Account" };

/** @typedef {import("../ui/form.js").Field} Field */
/** @typedef {{account?: string, user?: string}} Owner */

/** Only the system account names accounts. @type {(owner: Owner) => Owner} */
const ownerOf = ({ account, user }) => ({ account: (can("system") && account) || undefined, user: user || undefined });

/** @type {(quota: Api.Quota) => string} */
const titleOf = ({ account, user }) => (user ? `user ${user}` : `account ${account}`);

/** @param {Api.Quota} [quota] a new one without it */
function setQuota(quota) {
	/** @type {Field[]} */
	const names = can("system") ? [{ name: "account", label: "Account", required: true }] : [];
	names.push({ name: "user", label: "User", ...(can("operator") ? { placeholder: "The whole account" } : { required: true }) });
	const unset = quota ? 0 : undefined;
	return formDialog({
		title: quota ? `Quota of ${titleOf(quota)}` : "New quota",
		description: "It applies on each node, also to open connections. A publisher above it is slowed down. If it reconnects meanwhile, its library may drop the messages that it has not sent.",
		submit: quota ? "Save" : "Create",
		fields: [
			...(quota ? [] : names),
			{ name: "msgs", label: "Messages a second", type: "number", value: String(quota?.msgs_per_sec ?? ""), placeholder: "No limit", half: true },
			{ name: "bytes", label: "Bytes a second", type: "size", value: quota?.bytes_per_sec ? sizeOption(quota.bytes_per_sec) : "", placeholder: "No limit", half: true },
			{ name: "refuse", label: "Refuse messages above it with an error instead", type: "checkbox", value: quota?.refuse === true },
		],
		command: (values) => {
			const { account, user } = ownerOf(quota ?? { account: values.account, user: values.user });
			return command("quota set", [user], { account, "msgs-per-sec": values.msgs || unset?.toString(), "bytes-per-sec": values.bytes || unset?.toString(), refuse: values.refuse, "no-refuse": quota?.refuse && !values.refuse });
		},
		run({ account, user, msgs, bytes: size, refuse }) {
			if (!quota && !msgs && !size) throw new Error("Give one of the two rates, or both.");
			const rates = { msgs_per_sec: msgs ? Number(msgs) : unset, bytes_per_sec: size ? parseSize(size) : unset, refuse: refuse || (quota?.refuse ? false : undefined) };
			return send("PATCH", "quotas", { body: { ...ownerOf(quota ?? { account, user }), ...rates, create_only: quota ? undefined : true } });
		},
		done: "Set the quota",
	});
}

/** @param {Api.Quota} quota */
const removeQuota = (quota) =>
	confirm({
		title: `Remove the quota of ${titleOf(quota)}?`,
		text: "Its publishers are no longer limited, unless another quota applies to them.",
		submit: "Remove",
		danger: true,
		command: command("quota rm", [quota.user], { account: ownerOf(quota).account }),
		run: () => send("DELETE", "quotas", { query: ownerOf(quota) }),
		done: "Removed the quota",
	});

/** @param {Api.Quota} quota */
const actions = (quota) =>
	quota.source === (can("system") ? "operator" : "account") &&
	!isCopy() &&
	menu(`Actions for the quota of ${titleOf(quota)}`, [
		{ label: "Change", icon: "edit", onclick: () => setQuota(quota) },
		{ label: "Remove", icon: "trash", danger: true, onclick: () => removeQuota(quota) },
	]);

/** @param {Api.Quota} quota */
function slowedCell({ slowed }) {
	if (!slowed) return h("span.muted", "None");
	const text = `${count(slowed)} slowed`;
	return status(can("system") ? text : h("a", { href: href`/clients` }, text), "warn");
}

/** @param {import("../lib/page.js").Page} page */
export default function quotasPage(page) {
	const noLimit = () => h("span.muted", "No limit");

	/** @param {Api.QuotaList} data */
	const list = ({ quotas, total, missing }) => [
		missing.length > 0 && notice("warn", "Some connections are not counted", `No answer from ${missing.join(", ")}.`),
		table({
			label: "Quotas",
			rows: quotas,
			key: ({ account, user, source }) => JSON.stringify([account, user, source]),
			columns: [
				can("system") && { title: "Account", cell: (quota) => h("span.strong", quota.account) },
				{ title: "User", cell: (quota) => (quota.user ? h("span.strong", quota.user) : "The whole account") },
				{ title: "Messages/s", cell: (quota) => (quota.msgs_per_sec ? count(quota.msgs_per_sec) : noLimit()), numeric: true },
				{ title: "Bytes/s", cell: (quota) => (quota.bytes_per_sec ? bytes(quota.bytes_per_sec) : noLimit()), numeric: true },
				{ title: "Above it", cell: (quota) => (quota.refuse ? "Refuses" : "Slows"), wide: true },
				{ title: "Set by", cell: (quota) => SOURCES[quota.source], wide: true },
				{ title: "Slowed connections", cell: slowedCell, wide: true },
				{ title: "", cell: actions, numeric: true },
			],
			empty: empty({
				icon: "filter",
				title: "No quotas yet",
				text: "A quota keeps one publisher from taking a node for itself.",
				command: command("quota set", [can("system") ? null : "importer"], { account: can("system") && "acme", "msgs-per-sec": "1000" }),
			}),
		}),
		pager(page, total),
	];

	return () => {
		const quotas = page.get("quotas", { offset: listQuery(page, { limit: QUOTAS_A_PAGE }).offset });
		return [
			pageHeader({
				title: "Quotas",
				description: "The rate at which an account or a user may publish to each node. Where several quotas apply, the lowest counts.",
				actions: quotas.data && !isCopy() && button("New quota", { icon: "plus", kind: "primary", onclick: () => setQuota() }),
			}),
			card({ flush: true }, loaded(quotas, list)),
			commandLine(command("quota ls", [])),
		];
	};
}

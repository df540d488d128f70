// SPDX-License-Identifier: Apache-2.0
// The accounts that are stored in the server, for users of the system account.
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, count, parseSize, sizeOption } from "../lib/format.js";
import { button, menu } from "../ui/controls.js";
import { confirm, formDialog } from "../ui/dialog.js";
import { badge, card, notice, pageHeader, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { PASSWORD_FIELDS } from "./common.js";
import { runConfirming } from "./station/loss.js";

const ACCOUNTS_A_PAGE = 256;

/** @typedef {import("../ui/form.js").Field} Field */
/** @typedef {import("../ui/form.js").Values<"jetstream">} Values */

/** @type {{member: Exclude<keyof Api.AccountFields, "jetstream">, label: string, isSize?: boolean, advanced?: boolean}[]} */
const LIMITS = [
	{ member: "max_store", label: "Bytes on disk", isSize: true },
	{ member: "max_memory", label: "Bytes in memory", isSize: true },
	{ member: "max_streams", label: "Streams" },
	{ member: "max_connections", label: "Connections" },
	{ member: "max_consumers", label: "Consumers of a stream", advanced: true },
	{ member: "max_subscriptions", label: "Subscriptions of a connection", advanced: true },
	{ member: "max_payload", label: "Size of a message", isSize: true, advanced: true },
	{ member: "max_leaf_nodes", label: "Leaf nodes", advanced: true },
];

/** @type {(member: string) => string} */
const optionOf = (member) => member.replaceAll("_", "-");

/** @type {(fields: Api.AccountFields) => [Field & {name: "jetstream", type: "checkbox"}, ...Field[]]} */
const limitFields = (fields) => [
	{ name: "jetstream", label: "May store messages in stations and streams", type: "checkbox", value: fields.jetstream !== false },
	...LIMITS.map(({ member, label, isSize, advanced }) => ({
		name: member,
		label,
		type: /** @type {"size" | "number"} */ (isSize ? "size" : "number"),
		value: member in fields ? (isSize && fields[member] ? sizeOption(fields[member]) : String(fields[member])) : "",
		placeholder: "No limit",
		half: true,
		advanced,
	})),
];

/** @type {(values: Values) => Api.AccountFields} */
const fieldsOf = (values) => ({
	jetstream: values.jetstream,
	...Object.fromEntries(
		LIMITS.filter(({ member }) => values[member]).map(({ member, isSize }) => [member, (isSize ? parseSize : Number)(values[member])]),
	),
});

/** @type {(values: Values) => Record<string, string>} */
const limitOptions = (values) => Object.fromEntries(LIMITS.map(({ member }) => [optionOf(member), values[member]]));

/** @param {Values} values */
const addOptions = (values) => ({ jetstream: !values.jetstream && "off", ...limitOptions(values) });

const CLOSES_GLOBAL = {
	title: "Close the global account?",
	text: "The first stored account locks clients without credentials out of the account $G, which has connections or streams. To keep it open, set no_auth_user in the configuration file first.",
	submit: "Add and close",
};

/** @param {string} name @param {Values} values @param {{ revive?: boolean }} options */
const createAccount = (name, values, options = {}) =>
	runConfirming(
		name,
		command("account add", [name], { ...options, ...addOptions(values), yes: true }),
		({ accept_loss }) => send("PUT", path("accounts/{account}", name), { body: { fields: fieldsOf(values), expected_revision: 0, ...options, accept_loss } }),
		{ wording: CLOSES_GLOBAL },
	);

const addAccount = () =>
	formDialog({
		title: "New account",
		description: "An account has its own subjects, stations and users. Add its first user afterwards.",
		submit: "Create",
		fields: [{ name: "name", label: "Name", required: true }, ...limitFields({})],
		command: (values) => command("account add", [values.name || "NAME"], addOptions(values)),
		run: (values) => createAccount(values.name, values),
		done: (values) => `Created ${values.name}`,
	});

/** @param {string} name */
const reviveAccount = (name) =>
	formDialog({
		title: `Revive account ${name}`,
		description: "Its stations and definitions come back, and its users can log in again. Give its limits again. For another tenant, purge it instead.",
		submit: "Revive",
		fields: limitFields({}),
		command: (values) => command("account add", [name], { revive: true, ...addOptions(values) }),
		run: (values) => createAccount(name, values, { revive: true }),
		done: `Revived ${name}`,
	});

/** @param {Api.Account} account */
const changeLimits = ({ name, fields, revision }) =>
	formDialog({
		title: `Limits of ${name}`,
		description: "A lower limit removes no messages.",
		fields: limitFields(fields),
		command: (values) => {
			const removed = LIMITS.filter(({ member }) => member in fields && !values[member]).map(({ member }) => optionOf(member));
			return command("account set", [name], { jetstream: values.jetstream ? "on" : "off", ...limitOptions(values), unlimited: removed.join(",") });
		},
		run: (values) => send("PUT", path("accounts/{account}", name), { body: { fields: fieldsOf(values), expected_revision: revision } }),
		done: `Changed the limits of ${name}`,
	});

/** @param {string} account */
const addManager = (account) =>
	formDialog({
		title: `New management user of ${account}`,
		description: "The user has all permissions in the account, and can add further users.",
		submit: "Create",
		fields: [{ name: "name", label: "Name", required: true }, ...PASSWORD_FIELDS],
		command: (values) => command("user add", [values.name || "NAME"], { account, management: true }),
		run: ({ name, password }) => send("POST", path("accounts/{account}/users", account), { body: { name, password, user_type: "management" } }),
		done: (values) => `Created ${values.name}`,
	});

/** @param {string} name */
const removeAccount = (name) =>
	confirm({
		title: `Remove account ${name}?`,
		text: "Its connections end. Its stations and users are kept, so you can revive it. Its space and its name stay in use until you purge it.",
		submit: "Remove",
		danger: true,
		command: command("account rm", [name], { yes: true }),
		run: () => send("DELETE", path("accounts/{account}", name)),
		done: `Removed ${name}`,
	});

/** @param {string} name */
const purgeAccount = (name) =>
	confirm({
		title: `Purge account ${name}?`,
		text: "All its stations and streams are deleted with their messages, also protected ones, and so are its users and definitions. This cannot be undone.",
		typed: name,
		submit: "Purge",
		danger: true,
		command: command("account purge", [name], { yes: true }),
		run: () => send("POST", path("accounts/{account}/purge", name), { query: { accept_loss: true } }),
		done: `Purged ${name}`,
	});

/** @param {string} name */
const removedNotice = (name) =>
	notice(
		"warn",
		`The removed account ${name} still has streams, users or definitions`,
		"Streams keep their space, which the overview shows. Revive the account to get everything back, or purge it to free its name.",
		h(
			"span.row",
			name !== "$G" && button(`Revive ${name}`, { small: true, onclick: () => reviveAccount(name) }),
			button(`Purge ${name}`, { small: true, icon: "trash", onclick: () => purgeAccount(name) }),
		),
	);

/** @param {Api.Account} account */
const actions = (account) =>
	menu(`Actions for ${account.name}`, [
		{ label: "Change the limits", icon: "edit", onclick: () => changeLimits(account) },
		{ label: "Add a management user", icon: "user", onclick: () => addManager(account.name) },
		{ label: "Remove", icon: "trash", danger: true, onclick: () => removeAccount(account.name) },
	]);

/** @param {import("../lib/page.js").Page} page */
export default function accountsPage(page) {
	/** @param {Api.AccountList} data */
	const list = ({ accounts, total }) => [
		table({
			label: "Accounts",
			rows: accounts,
			key: (account) => account.name,
			columns: [
				{ title: "Name", cell: ({ name, fields }) => h("span.row", h("span.strong", name), fields.jetstream === false && badge("No storage")) },
				...LIMITS.filter(({ advanced }) => !advanced).map(({ member, label, isSize }) => ({
					title: label,
					cell: (/** @type {Api.Account} */ { fields }) => (member in fields ? (isSize ? bytes : count)(fields[member]) : h("span.muted", "No limit")),
					wide: member !== "max_store",
					numeric: true,
				})),
				{ title: "Changed", cell: (account) => timeAgo(account.changed), wide: true, numeric: true },
				{ title: "", cell: actions, numeric: true },
			],
			empty: empty({
				icon: "key",
				title: "No stored accounts yet",
				text: "Give each tenant an account with limits of its own.",
				command: command("account add", ["acme"], { "max-store": "10GiB" }),
			}),
		}),
		pager(page, total),
	];

	return () => {
		const accounts = page.get("accounts", { offset: listQuery(page, { limit: ACCOUNTS_A_PAGE }).offset });
		return [
			pageHeader({
				title: "Accounts",
				description: "The accounts that are stored in the server, with their limits. Those of the configuration file are changed there.",
				actions: accounts.data && button("New account", { icon: "plus", kind: "primary", onclick: addAccount }),
			}),
			accounts.data?.removed?.map(removedNotice),
			card({ flush: true }, loaded(accounts, list)),
		];
	};
}

// SPDX-License-Identifier: Apache-2.0
// The stored users of the account. Those of the configuration file are not listed.
import { get, path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { can, isCopy, session } from "../lib/session.js";
import { codeBlock } from "../ui/code.js";
import { button, menu } from "../ui/controls.js";
import { confirm, formDialog } from "../ui/dialog.js";
import { badge, card, pageHeader, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { commaList, PASSWORD_FIELDS, unknownStations } from "./common.js";
import { tagBadges } from "./tag-badges.js";
import { tokenTestButton } from "./token-test.js";

const USERS_A_PAGE = 100;

/** @typedef {import("../ui/form.js").Field} Field */
/** @typedef {import("../ui/form.js").Values} Values */

/** @type {{member: keyof Api.User & `${string}_stations`, option: string, label: string, placeholder?: string, hint?: string}[]} */
const LISTS = [
	{
		member: "read_stations",
		option: "read",
		label: "May read",
		placeholder: "orders*, payments/billing",
		hint: "Stations, separated by commas; * stands for any characters, and STATION/GROUP allows one group.",
	},
	{ member: "write_stations", option: "write", label: "May write", placeholder: "orders" },
	{ member: "manage_stations", option: "manage", label: "May manage", hint: "Change, purge and remove stations; reset and remove groups." },
	{ member: "deny_read_stations", option: "deny-read", label: "May never read" },
	{ member: "deny_write_stations", option: "deny-write", label: "May never write" },
];

/** @type {(user: Api.User) => boolean} */
const isRestricted = (user) => LISTS.some(({ member }) => user[member]);

/** @type {(user?: Api.User) => Field[]} */
const rightsFields = (user) => [
	{
		name: "role",
		label: "Permissions",
		type: "select",
		value: user?.user_type === "viewer" ? "viewer" : !user || isRestricted(user) ? "some" : user.user_type,
		options: [
			["some", "Only some stations"],
			["viewer", "View only: sees stations, changes nothing"],
			["application", "Everything but managing users"],
			["management", "Everything, also managing users"],
		],
	},
	{
		name: "view_stations",
		label: "May view",
		value: user?.view_stations?.join(", ") ?? "*",
		mono: true,
		hint: "Stations, separated by commas; * stands for any characters.",
		warn: unknownStations,
		when: (values) => values.role === "viewer",
		check: (text) => !commaList(text).length && "Name a station, or * for all.",
	},
	{
		name: "view_payloads",
		label: "Also sees payloads: messages, dead letters and journeys",
		type: "checkbox",
		value: user?.view_payloads,
		when: (values) => values.role === "viewer",
	},
	...LISTS.map(({ member, label, placeholder, hint }, index) => ({
		name: member,
		label,
		placeholder,
		value: (user && isRestricted(user) && index < 2 && !user.read_stations && !user.write_stations ? ["*"] : user?.[member])?.join(
			", ",
		),
		half: member !== "manage_stations",
		mono: true,
		hint,
		warn: unknownStations,
		when: (/** @type {Values} */ values) => values.role === "some",
		// A user without any list would get all stations.
		check: (/** @type {string} */ text, /** @type {Values} */ values) =>
			index === 0 &&
			![text, values.write_stations, values.manage_stations, values.subscribe].some((list) => commaList(list).length) &&
			"Name a station to read or to write.",
	})),
	{
		name: "subscribe",
		label: "May subscribe to",
		value: user?.subscribe?.join(", "),
		mono: true,
		hint: "Subjects, separated by commas. To create a queue, the user needs its name here.",
		when: (values) => values.role === "some",
	},
];

// The command names the option only if it matters.
/** @type {(values: Values, user?: Api.User) => boolean} */
const setsSubjects = (values, user) => values.role === "some" && Boolean(commaList(values.subscribe).length || user?.subscribe);

/** @param {Values} values */
const rights = (values) => ({
	...(values.role === "some" && { subscribe: commaList(values.subscribe) }),
	user_type: values.role === "some" ? "application" : values.role,
	...(values.role === "viewer" && { view_stations: commaList(values.view_stations), view_payloads: Boolean(values.view_payloads) }),
	...(values.role === "some" && Object.fromEntries(LISTS.map(({ member }) => [member, commaList(values[member])]))),
});

/** @type {(values: Values, user?: Api.User) => Record<string, string>} */
const listOptions = (values, user) => ({
	...Object.fromEntries(LISTS.map(({ member, option }) => [option, commaList(values[member]).join(",")])),
	...(setsSubjects(values, user) && { subscribe: commaList(values.subscribe).join(",") }),
});

/** @param {Values} values */
const viewOptions = (values) => ({ view: commaList(values.view_stations).join(","), payloads: Boolean(values.view_payloads) });

const addUser = () =>
	formDialog({
		title: "New user",
		description: "The user can log in with NATS clients, with the REST API, and here.",
		submit: "Create",
		fields: [{ name: "name", label: "Name", required: true }, ...PASSWORD_FIELDS, ...rightsFields()],
		command: (values) =>
			command("user add", [values.name || "NAME"], { management: values.role === "management", ...listOptions(values), ...viewOptions(values) }),
		run: (values) => send("POST", "users", { body: { name: values.name, password: values.password, ...rights(values) } }),
		done: (values) => `Created ${values.name}`,
	});

const revokeToken = () =>
	formDialog({
		title: "Revoke a token",
		description: "Ends one token of the REST API on all nodes. Other logins of its user go on.",
		submit: "Revoke",
		fields: [{ name: "token", label: "Token, or its id", required: true }],
		command: ({ token }) => command("token revoke", [/^[0-9a-f]{32}$/.test(token) ? token : "TOKEN"]),
		run: ({ token }) => send("POST", "tokens/revoke", { body: { token: token.trim() } }),
		done: () => "Revoked the token",
	});
const revokeButton = () => can("management") && button("Revoke a token", { onclick: revokeToken });

/** @param {Api.User} user */
const changeRights = (user) =>
	formDialog({
		title: `Permissions of ${user.name}`,
		description: "The change also applies to the user's open connections.",
		fields: rightsFields(user),
		command: (values) => {
			if (values.role === "viewer") return command("user set", [user.name], { ...viewOptions(values), "no-payloads": !values.view_payloads });
			const lists = Object.entries(listOptions(values, user)).map(([option, list]) => [option, [list]]);
			const stations = values.role === "some" ? Object.fromEntries(lists) : { "all-stations": true };
			return command("user set", [user.name], { [rights(values).user_type]: true, ...stations });
		},
		run: (values) =>
			send("PATCH", path("users/{user}", user.name), {
				body: { ...rights(values), all_stations: values.role === "some" ? undefined : true },
			}),
		done: `Changed the permissions of ${user.name}`,
	});

/** @param {string} name */
const ownLogin = (name) => (name === session.user ? " That includes your login here." : "");

/** @param {string} name */
const changePassword = (name) =>
	formDialog({
		title: `New password for ${name}`,
		description: `The user's connections and logins end.${ownLogin(name)}`,
		fields: PASSWORD_FIELDS,
		command: command("user passwd", [name]),
		run: ({ password }) => send("PUT", path("users/{user}/password", name), { body: { password } }),
		done: `Changed the password of ${name}`,
	});

/** @param {string} name */
async function removeUser(name) {
	const found = await get(path("users/{user}/work", name)).catch(() => undefined);
	const work = (found?.work ?? []).map((each) => h("li", each.text));
	return confirm({
		title: `Remove user ${name}?`,
		text: [
			`The user's connections and logins end.${ownLogin(name)}`,
			work.length > 0 && [h("p", "This work runs with the user's permissions, and will stop:"), h("ul", work)],
			(!found || found.partial) && h("p", "Not all of the user's stored work could be listed."),
		],
		submit: "Remove",
		danger: true,
		command: command("user rm", [name], { yes: true }),
		run: () => send("DELETE", path("users/{user}", name)),
		done: `Removed ${name}`,
	});
}

/** @type {(user: Api.User, right: "read" | "write" | "manage" | "view") => import("../lib/dom.js").View} */
function stationsOf(user, right) {
	/** @type {string[][]} */
	const [allowed, denied] = [
		user[`${right}_stations`] ?? (user.read_stations || user.write_stations ? [] : ["*"]),
		right === "view" ? [] : (user[right === "read" ? "deny_read_stations" : "deny_write_stations"] ?? []),
	];
	if (!allowed.length) return h("span.muted", "None");
	const names = (/** @type {string[]} */ list) => list.map((name) => h("code.chip", name));
	return h(
		"span.row",
		allowed.includes("*") ? "All stations" : names(allowed),
		denied.length > 0 && [h("span.muted", "except"), names(denied)],
	);
}

/** @param {Api.User} user */
function typeBadge({ user_type, view_payloads }) {
	if (user_type === "viewer") return badge(view_payloads ? "Viewer with payloads" : "Viewer");
	return user_type === "management" ? badge("Management", "accent") : badge("Application");
}

/** @param {Api.User} user */
const actions = (user) =>
	!isCopy() &&
	menu(`Actions for ${user.name}`, [
		!user.is_overridden && { label: "Change permissions", icon: "edit", onclick: () => changeRights(user) },
		!user.is_overridden && { label: "Change the password", icon: "key", onclick: () => changePassword(user.name) },
		{ label: "Remove", icon: "trash", danger: true, onclick: () => removeUser(user.name) },
	]);

/** @param {import("../lib/page.js").Page} page */
export default function usersPage(page) {
	/** @param {Api.UserList} data */
	const list = ({ users, total }) => [
		table({
			label: "Users",
			rows: users,
			key: (user) => user.name,
			columns: [
				{
					title: "Name",
					cell: (user) =>
						h(
							"span.row",
							h("span.strong", user.name),
							user.name === session.user && badge("You"),
							user.is_overridden && badge("Overridden by the file", "warn"),
							tagBadges(page, "users", user.name),
						),
				},
				{ title: "Type", cell: typeBadge },
				{ title: "Reads", cell: (user) => stationsOf(user, user.view_stations ? "view" : "read"), wide: true },
				{ title: "Writes", cell: (user) => stationsOf(user, "write"), wide: true },
				{ title: "Manages", cell: (user) => stationsOf(user, "manage"), wide: true },
				{ title: "Subscribes to", cell: (user) => h("span.row", user.subscribe?.map((subject) => h("code.chip", subject))), wide: true },
				{ title: "Created", cell: (user) => timeAgo(user.created), wide: true, numeric: true },
				{ title: "", cell: actions, numeric: true },
			],
			empty: empty({
				icon: "user",
				title: "No stored users yet",
				text: "Give each application a user of its own, with only the stations that it needs.",
				command: !isCopy() && command("user add", ["billing"], { read: "orders" }),
			}),
		}),
		pager(page, total),
	];

	if (!can("manage_users")) {
		const text =
			"Only a management user who has logged in with a name and a password manages users. Add the first one to the server's configuration file.";
		const example = codeBlock("authorization { users: [{ user: root, password: $ROOT_PASSWORD }] }", { label: "Configuration" });
		return () => [
			pageHeader({ title: "Users", actions: [tokenTestButton(), revokeButton()] }),
			card({}, empty({ icon: "lock", title: "This login cannot manage users", text, actions: example })),
		];
	}

	return () => {
		const users = page.get("users", { offset: listQuery(page, { limit: USERS_A_PAGE }).offset });
		return [
			pageHeader({
				title: "Users",
				description: "The users that are stored in the server. Those of the configuration file are changed there.",
				actions: users.data && [tokenTestButton(), revokeButton(), !isCopy() && button("New user", { icon: "plus", kind: "primary", onclick: addUser })],
			}),
			card({ flush: true }, loaded(users, list)),
		];
	};
}

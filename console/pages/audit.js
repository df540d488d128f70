// SPDX-License-Identifier: Apache-2.0
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { count, dateTime } from "../lib/format.js";
import { href } from "../lib/router.js";
import { can } from "../lib/session.js";
import { auditDetails } from "../lib/wording.js";
import { commandLine } from "../ui/code.js";
import { querySelect, searchBox } from "../ui/controls.js";
import { badge, card, pageHeader } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { capitalised, createCursorPager, deadLettersHref, groupHref, noMatch, none, stationHref } from "./common.js";

const FILTERS = ["name", "user", "kind", "action", "since", "until", "account"];
const KINDS = (
	"account alert backup client cluster connector dead-letter flow function group login message node quota region " +
	"schema station stream tag tier user"
).split(" ");
const ACTIONS = (
	"ack-missed activate attach cancel change claim copy create detach drain fail fence follow give-up kick lose move " +
	"password pause promote purge recopy recover remove resend reset restore retry revoke schedule scrub step-down"
).split(" ");

/** @type {Record<string, [string, string]>} The noun and the route for the stream of a store, by its prefix. */
const STORES = { KV: ["bucket", "buckets"], OBJ: ["object store", "objects"] };

/** @type {Record<string, import("../ui/layout.js").Tone>} */
const TONES = { create: "good", remove: "bad", purge: "bad", fail: "warn", lose: "warn", kick: "warn", reset: "warn", recover: "warn" };

/** @type {(all: string, words: string[]) => string[][]} */
const choices = (all, words) => [["", all], ...words.map((word) => [word, capitalised(word.replace("dead-", "dead "))])];

/** @param {Api.AuditEntry} entry */
function target({ kind, action, name = "", group = "", partition = 0 }) {
	const [, prefix, store] = (kind === "stream" && /^(KV|OBJ)_(.+)$/.exec(name)) || [];
	if (store) {
		const [noun, route] = STORES[prefix];
		return [h("span.muted", `${noun} `), action === "remove" ? h("span.strong", store) : h("a.name", { href: href`/${route}/${store}` }, store)];
	}
	/** @type {Record<string, () => string>} */
	const links = {
		station: () => stationHref(name),
		stream: () => stationHref(name),
		group: () => groupHref(name, group),
		schema: () => href`/schemas/${name}`,
		"dead-letter": () => deadLettersHref(name),
	};
	const link = name && action !== "remove" && links[kind]?.();
	const isGroup = kind === "group" && group;
	return [
		h("span.muted", `${kind.replace("dead-letter", "dead letters of")} `),
		h(link ? "a.name" : "span.strong", { href: link || null }, isGroup ? group : name),
		h("span.muted", isGroup && ` of ${name}`, partition > 0 && ` · partition ${partition}`),
	];
}

/** @param {Api.AuditEntry} entry */
const action = (entry) => [
	badge(entry.action, TONES[entry.action]),
	(entry.count ?? 1) > 1 && ` ×${count(entry.count)}`,
	entry.outcome && [" ", badge(`outcome ${entry.outcome}`, "warn")],
];

/** @param {import("../lib/page.js").Page} page */
export default function auditPage(page) {
	const pager = createCursorPager(page);

	/** @param {Api.AuditList} data */
	const list = ({ entries, next }) => [
		table({
			label: "Audit log",
			rows: entries,
			key: (entry) => entry.id,
			columns: [
				{ title: "Time", cell: (entry) => h("time.muted", { datetime: entry.time }, dateTime(entry.time)), wide: true },
				{ title: "User", cell: (entry) => entry.user || none(), wide: true },
				{ title: "Action", cell: action },
				{
					title: "What",
					grow: true,
					cell: (entry) =>
						h(
							"div.wraps",
							target(entry),
							entry.details && h("span.muted.small", ` · ${auditDetails(entry.details)}`),
							h("div.muted.small.narrow-only", dateTime(entry.time), entry.user && ` by ${entry.user}`),
						),
				},
				{ title: "From", cell: (entry) => h("span.muted.mono", { title: entry.client }, entry.address), wide: true },
			],
			empty: FILTERS.some((name) => page.query[name])
				? noMatch(page, "entry", FILTERS)
				: empty({ icon: "audit", title: "Nothing is recorded yet", text: "The first change or failed login appears here." }),
		}),
		pager(next),
	];

	/** @param {{target: HTMLInputElement}} event */
	const setUntil = ({ target: input }) => page.setQuery({ until: input.value && new Date(input.value).toISOString(), after: null });

	return () => {
		const { name, user, kind, action: verb, since, until, account, after } = page.query;
		const filter = { kind, action: verb, since, until, account };
		return [
			pageHeader({ title: "Audit log", description: "Who created, changed, purged or removed what, and which logins failed." }),
			card(
				{ flush: true },
				h(
					"div.toolbar.many",
					searchBox(page, "Name", "name"),
					searchBox(page, "User", "user"),
					can("system") && searchBox(page, "Account", "account"),
					querySelect(page, "kind", "Kind", choices("Any kind", KINDS)),
					querySelect(page, "action", "Action", choices("Any action", ACTIONS)),
					querySelect(page, "since", "Since", [
						["", "Any time"],
						["1h", "Last hour"],
						["24h", "Last 24 hours"],
						["7d", "Last 7 days"],
						["30d", "Last 30 days"],
					]),
					h(
						"label.inline-label",
						"Before",
						h("input", {
							type: "datetime-local",
							value: until ? dateTime(until).replace(" ", "T").slice(0, 16) : "",
							onchange: setUntil,
						}),
					),
				),
				loaded(page.get("audit", { name, user, ...filter, before: after, limit: 50 }, { every: 5000 }), list),
			),
			commandLine(command("audit", [name], { by: user, ...filter })),
		];
	};
}

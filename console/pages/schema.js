// SPDX-License-Identifier: Apache-2.0
// One schema: its versions and stations, the differences between two versions, and checks of messages.
import { path } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h, widget } from "../lib/dom.js";
import { bytes, dateTime } from "../lib/format.js";
import { href, withQuery } from "../lib/router.js";
import { can, isCopy, mayCreate } from "../lib/session.js";
import { commandLine } from "../ui/code.js";
import { comparison } from "../ui/comparison.js";
import { button, copyButton, menu } from "../ui/controls.js";
import { editor } from "../ui/editor.js";
import { icon } from "../ui/icons.js";
import { badge, card, pageHeader, tabs, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { stationHref } from "./common.js";
import { activate, attach, detach, removeSchema } from "./schema/dialogs.js";
import { createCheck, createTrial } from "./schema/trial.js";
import { typeLabel } from "./schema/types.js";
import { tagBadges } from "./tag-badges.js";

/** Schemas are changed with the permission to write or manage. */
const mayChange = () => can("create:stations") && !isCopy();

/** @param {Api.Schema} schema */
function stations(schema) {
	const byStation = new Map(schema.streams.map((stream) => [stream.station, stream]));
	/** @param {Api.SchemaUse} row */
	const actions = (row) =>
		mayCreate("stations") &&
		menu(`Actions for ${row.station}`, [
			{ label: "Change the mode", icon: "edit", onclick: () => attach({ schema: schema.name, station: row.station, mode: row.mode }) },
			{ label: "Detach", icon: "close", danger: true, onclick: () => detach(schema.name, row.station) },
		]);
	return card(
		{
			title: "Stations",
			count: byStation.size,
			flush: true,
			actions: mayCreate("stations") && button("Attach", { icon: "plus", small: true, onclick: () => attach({ schema: schema.name }) }),
		},
		table({
			label: "Stations",
			rows: [...byStation.values()],
			key: (row) => row.station,
			columns: [
				{ title: "Station", cell: (row) => h("a.name", { href: stationHref(row.station) }, row.station), grow: true },
				{ title: "Mode", cell: (row) => badge(row.mode, row.mode === "observe" ? "info" : "good") },
				{ title: "", cell: actions },
			],
			empty: h("p.all-clear", "No station uses this schema."),
		}),
	);
}

/** @param {Api.Schema} schema */
function createChecks(schema) {
	const [trial, check] = [createTrial(schema.streams[0]?.station), createCheck()];
	return (/** @type {number} */ version) => h("div.columns.top", trial(schema.name, { version }), check(schema.name, version));
}

/** @param {import("../lib/page.js").Page} page */
export default function schemaPage(page) {
	const name = page.params.schema;
	const route = path("schemas/{schema}", name);
	/** @param {number} version */
	const textOf = (version) => page.get(route, { version }, { every: 0 });

	/** @type {(schema: Api.Schema, parameter: string, label: string, current: number) => import("../lib/dom.js").View} */
	function versionSelect(schema, parameter, label, current) {
		const options = schema.versions.map(({ version }) =>
			h(
				"option",
				{ key: version, value: String(version) },
				`Version ${version}${version === schema.active_version ? " (active)" : ""}`,
			),
		);
		const onchange = (/** @type {{target: HTMLSelectElement}} */ { target }) => page.setQuery({ [parameter]: target.value });
		return h("select", { "aria-label": label, value: String(current), onchange }, options.reverse());
	}

	/** @type {(schema: Api.Schema, version: number) => import("../lib/dom.js").View} */
	function overview(schema, version) {
		const text = textOf(version);
		const stored = schema.versions.find((each) => each.version === version);
		const link = (/** @type {Api.SchemaVersion} */ row) => page.link({ version: row.version });
		const actions = stored && [
			version === schema.active_version
				? badge("Active", "good")
				: mayChange() && button("Activate", { small: true, onclick: () => activate(name, version) }),
			text.data && copyButton(text.data.content, "Copy the text"),
		];
		const description =
			stored &&
			[dateTime(stored.created), bytes(stored.bytes), text.data?.message && `message ${text.data.message}`]
				.filter(Boolean)
				.join(" · ");
		return h(
			"div.workbench",
			card(
				{ title: `Version ${version}`, description, actions, flush: true },
				loaded(text, ({ content }) => editor({ label: "Text of the schema", value: content })),
			),
			h(
				"div.stack",
				card(
					{ title: "Versions", count: schema.versions.length, flush: true, class: "short-list" },
					table({
						label: "Versions",
						rows: [...schema.versions].reverse(),
						key: (row) => row.version,
						href: link,
						current: (row) => row.version === version,
						columns: [
							{
								title: "Version",
								cell: (row) => [
									h("a.name", { href: link(row) }, `Version ${row.version}`),
									row.version === schema.active_version && [" ", badge("Active", "good")],
								],
								grow: true,
							},
							{ title: "Added", cell: (row) => timeAgo(row.created), numeric: true },
						],
					}),
				),
				stations(schema),
				commandLine(command("schema info", [name, version])),
			),
		);
	}

	/** @type {(schema: Api.Schema, version: number) => import("../lib/dom.js").View} */
	function compare(schema, version) {
		if (schema.versions.length < 2)
			return card({}, empty({ icon: "schema", title: "There is only one version", text: "Add another one to compare them." }));
		const to = page.query.version ? version : schema.latest_version;
		const from = Number(page.query.from) || (to > 1 ? to - 1 : schema.latest_version);
		/** @type {(data: Api.Schema) => {title: string, text: string}} */
		const side = (data) => ({ title: `Version ${data.version}`, text: data.content });
		const [before, after] = [textOf(from), textOf(to)];
		return card(
			{ flush: true },
			h(
				"div.toolbar",
				versionSelect(schema, "from", "Earlier version", from),
				icon("arrow-right"),
				versionSelect(schema, "version", "Later version", to),
			),
			loaded(before, (one) => loaded(after, (other) => comparison(side(one), side(other)))),
		);
	}

	/** @type {(schema: Api.Schema, version: number) => import("../lib/dom.js").View} */
	const checks = (schema, version) => [
		h("div.row", versionSelect(schema, "version", "Version", version)),
		widget("checks", () => createChecks(schema), version),
	];

	return () => {
		const info = page.get(route, undefined, { every: 5000 });
		const { tab } = page.query;
		const next = withQuery(href`/schemas/${name}/edit`, { version: page.query.version });
		return [
			pageHeader({
				title: name,
				crumbs: [["Schemas", href`/schemas`]],
				badges: info.data && [badge(typeLabel(info.data.schema_type)), tagBadges(page, "schemas", name)],
				actions: info.data && mayChange() && [
					button("New version", { icon: "plus", kind: "primary", href: next }),
					menu("More actions", [{ label: "Remove schema", icon: "trash", danger: true, onclick: () => removeSchema(name) }]),
				],
			}),
			loaded(info, (schema) => [
				tabs("Views of the schema", [
					{ label: "Overview", href: page.link({ tab: null, from: null }), current: tab !== "compare" && tab !== "check" },
					{ label: "Compare", href: page.link({ tab: "compare" }), current: tab === "compare" },
					{ label: "Check messages", href: page.link({ tab: "check", from: null }), current: tab === "check" },
				]),
				(tab === "compare" ? compare : tab === "check" ? checks : overview)(schema, Number(page.query.version) || schema.active_version),
			]),
		];
	};
}

// SPDX-License-Identifier: Apache-2.0
// One function: its sources, versions and flows, a trial, and its log.
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, count, dateTime, sentence } from "../lib/format.js";
import { go, href, withQuery } from "../lib/router.js";
import { codeBlock, commandLine } from "../ui/code.js";
import { comparison } from "../ui/comparison.js";
import { button, copyButton, menu } from "../ui/controls.js";
import { confirm } from "../ui/dialog.js";
import { editor } from "../ui/editor.js";
import { badge, card, notice, pageHeader, tabs, tile, tiles, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { withCode } from "./common.js";
import { LANGUAGES } from "./function/languages.js";
import { createTrial } from "./function/trial.js";
import { isChangeable } from "./read-only.js";

/** @typedef {import("../lib/dom.js").View} View */

/** @type {(name: string, version: number) => unknown} */
const activate = (name, version) =>
	confirm({
		title: `Activate version ${version}?`,
		text: "Flows that name no version use it from their next batch on.",
		submit: "Activate",
		command: command("function activate", [name, version]),
		run: () => send("POST", path("functions/{function}/versions/{version}/activate", name, version)),
		done: `Version ${version} is active`,
	});

/** @type {(name: string, version?: number) => unknown} */
const remove = (name, version) =>
	confirm({
		title: version ? `Remove version ${version}?` : `Remove function ${name}?`,
		text: version ? "Its source is deleted." : "The sources of all its versions are deleted.",
		submit: "Remove",
		danger: true,
		command: command("function rm", [name, version]),
		run: async () => {
			await send("DELETE", version ? path("functions/{function}/versions/{version}", name, version) : path("functions/{function}", name));
			go(version ? href`/functions/${name}` : href`/functions`);
		},
		done: version ? `Removed version ${version}` : `Removed ${name}`,
	});

/** @param {Api.FunctionCounts} counts */
const figures = ({ messages, outputs, dropped, failed, crashes, processes }) =>
	tiles([
		tile({ label: "Messages", value: count(messages), hint: "since the nodes started" }),
		tile({ label: "Outputs", value: count(outputs), hint: `${count(dropped)} messages dropped` }),
		tile({ label: "Failed", value: count(failed), tone: failed > 0 && "bad", hint: "became dead letters" }),
		tile({ label: "Workers", value: count(processes), hint: `${count(crashes)} crashes and timeouts` }),
	]);

/** @param {Api.FunctionUse[]} flows */
const flowList = (flows) =>
	card(
		{ title: "Flows", count: flows.length, flush: true },
		table({
			label: "Flows",
			rows: flows,
			key: (row) => row.flow,
			columns: [
				{ title: "Flow", cell: (row) => h("a.name", { href: href`/flows/${row.flow}` }, row.flow), grow: true },
				{ title: "Version", cell: (row) => row.version || "The active one", numeric: true },
			],
			empty: h("p.all-clear", "No flow uses this function."),
		}),
	);

/** @param {import("../lib/page.js").Page} page */
export default function functionPage(page) {
	const name = page.params.function;
	const route = path("functions/{function}", name);
	const trial = createTrial();

	/** @param {Api.Function} info */
	function versionList({ versions, active, version }) {
		const link = (/** @type {Api.FunctionVersion} */ row) => page.link({ version: row.version });
		/** @param {Api.FunctionVersion} row */
		const title = (row) => [h("a.name", { href: link(row) }, `Version ${row.version}`), row.version === active && [" ", badge("Active", "good")]];
		return card(
			{ title: "Versions", count: versions.length, flush: true, class: "short-list" },
			table({
				label: "Versions",
				rows: [...versions].reverse(),
				key: (row) => row.version,
				href: link,
				current: (row) => row.version === version,
				columns: [
					{ title: "Version", cell: title, grow: true },
					{ title: "Added", cell: (row) => timeAgo(row.added), numeric: true },
				],
			}),
		);
	}

	/** @param {Api.Function} info */
	function sourceCard({ versions, active, version, source }) {
		const stored = versions.find((each) => each.version === version);
		const actions = [
			version === active
				? badge("Active", "good")
				: isChangeable(page, "function", name) && [
						button("Activate", { small: true, onclick: () => activate(name, version) }),
						button("Remove", { small: true, kind: "quiet", onclick: () => remove(name, version) }),
					],
			copyButton(source, "Copy the source"),
		];
		const description = stored && [dateTime(stored.added), stored.added_by, bytes(stored.bytes)].filter(Boolean).join(" · ");
		return card({ title: `Version ${version}`, description, actions, flush: true }, editor({ label: "Source", value: source, isProgram: true }));
	}

	/** @param {Api.Function} info */
	const changes = (info) =>
		info.version !== info.active &&
		card(
			{ title: "Compared with the active version", flush: true },
			loaded(page.get(route, { version: info.active }, { every: 0 }), (active) =>
				comparison({ title: `Version ${active.version}`, text: active.source }, { title: `Version ${info.version}`, text: info.source }),
			),
		);

	/** @type {Record<string, (info: Api.Function) => View>} */
	const views = {
		overview: (info) => [
			figures(info.counts),
			h(
				"div.workbench",
				sourceCard(info),
				h("div.stack", versionList(info), flowList(info.flows), commandLine(command("function info", [name, info.version]))),
			),
			changes(info),
		],
		try: (info) => h("div.workbench", sourceCard(info), trial(name, { version: info.version })),
		log: () =>
			loaded(page.get(path("functions/{function}/logs", name)), ({ lines }) => {
				const text = lines.map((line) => `${dateTime(line.time)}  ${line.text}`).reverse();
				return card(
					{ title: "Log", description: "What the function has printed in flows, and its errors; the newest first." },
					h(
						"div.stack",
						lines.length ? codeBlock(text.join("\n"), { label: "Log" }) : empty({ icon: "function", title: "Nothing is logged" }),
						commandLine(command("function logs", [name], { follow: true })),
					),
				);
			}),
	};

	return () => {
		const info = page.get(route, { version: page.query.version }, { every: 5000 });
		const tab = Object.keys(views).find((each) => each === page.query.tab) ?? "overview";
		const next = withQuery(href`/functions/${name}/edit`, { version: page.query.version });
		return [
			pageHeader({
				title: name,
				crumbs: [["Functions", href`/functions`]],
				badges: info.data && badge(LANGUAGES[info.data.language].label),
				actions: info.data && isChangeable(page, "function", name) && [
					button("New version", { icon: "plus", kind: "primary", href: next }),
					menu("More actions", [{ label: "Remove function", icon: "trash", danger: true, onclick: () => remove(name) }]),
				],
			}),
			loaded(info, (data) => [
				data.nodes.map(({ node, problem }) => problem && notice("warn", `Node ${node} cannot run it`, withCode(sentence(problem)))),
				tabs("Views of the function", [
					{ label: "Overview", href: page.link({ tab: null }), current: tab === "overview" },
					{ label: "Try it", href: page.link({ tab: "try" }), current: tab === "try" },
					{ label: "Log", href: page.link({ tab: "log" }), current: tab === "log" },
				]),
				views[tab](data),
			]),
		];
	};
}

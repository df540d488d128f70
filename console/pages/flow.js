// SPDX-License-Identifier: Apache-2.0
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, compact, count, dateTime, plural, sentence } from "../lib/format.js";
import { go, href } from "../lib/router.js";
import { can } from "../lib/session.js";
import { inlineCode } from "../ui/code.js";
import { button, menu } from "../ui/controls.js";
import { confirm, formDialog } from "../ui/dialog.js";
import { card, facts, notice, pageHeader, status, tabs, tile, tiles, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { deadLettersHref, withCode } from "./common.js";
import { FLOW_PREFIX, flowState, placeLink, placeLinks, stationOfStream } from "./flow/describe.js";
import { mayControlFlow } from "./flow/rights.js";
import { historySection } from "./history/charts.js";
import { PANELS } from "./history/panels.js";
import { ownerNotice } from "./owners.js";
import { runConfirming } from "./station/loss.js";

/** @type {(name: string, verb: "pause" | "resume") => unknown} */
const switchTo = (name, verb) =>
	confirm({
		title: `${verb === "pause" ? "Pause" : "Resume"} flow ${name}?`,
		text: verb === "pause" ? "It keeps its position. Retention may remove messages meanwhile." : "It continues where it stopped, with the permissions of its owner.",
		submit: verb === "pause" ? "Pause" : "Resume",
		command: command(`flow ${verb}`, [name]),
		run: () => send("POST", path(`flows/{flow}/${verb}`, name)),
		done: `${verb === "pause" ? "Paused" : "Resumed"} ${name}`,
	});

/** @type {(name: string) => unknown} */
const acceptRestore = (name) =>
	confirm({
		title: `Resume flow ${name} after the restore?`,
		text: "Only some of its streams were restored. It continues at its present position, so its targets may lack messages, or get them twice.",
		submit: "Resume",
		danger: true,
		command: command("flow resume", [name], { "accept-loss": true }),
		run: () => send("POST", path("flows/{flow}/resume", name), { query: { accept_loss: true } }),
		done: `Resumed ${name}`,
	});

/** @type {(flow: Api.Flow) => boolean} */
const mayCopyTables = ({ claims = [], definition }) => claims.some(({ has_tables }) => has_tables) || Boolean(definition.to?.includes("format=changes"));

/** @type {(name: string) => unknown} */
const recopy = (name) =>
	formDialog({
		title: "Copy a table afresh",
		submit: "Copy",
		fields: [
			{
				name: "table",
				label: "Table of the PostgreSQL source",
				required: true,
				placeholder: "public.orders",
				hint: "Its copy is emptied, and is incomplete until all rows have arrived. The other tables go on.",
			},
		],
		command: (values) => command("flow recopy", [name, values.table || "TABLE"]),
		run: (values) => send("POST", path("flows/{flow}/recopy", name), { body: { table: values.table, accept_loss: true } }),
		done: "The table will be copied afresh",
	});

/** @param {Api.Flow} flow */
function remove({ name, partitions = [], claims = [], aggregate }) {
	const { lag = 0, dead_letters: letters = 0 } = partitions.find(({ stream }) => stream === FLOW_PREFIX + name) ?? {};
	const isLoss = lag > 0 || letters > 0;
	return confirm({
		title: `Remove flow ${name}?`,
		text: [
			isLoss
				? `Its inbox has ${plural(lag, "undelivered message")} and ${plural(letters, "dead letter")}. They are lost for good.`
				: "Its position is lost. The messages in its targets stay.",
			...(aggregate?.open_keys ? [`The state of ${plural(aggregate.open_keys, "open key")} is discarded.`] : []),
			...(aggregate && !isLoss ? ["Results that it has not delivered by then are lost."] : []),
			...claims.map(({ claim, advice, own }) =>
				sentence(own ? `${claim} is dropped, unless something else uses it` : `${claim} remains: ${advice}`),
			),
		].join(" "),
		submit: "Remove",
		danger: true,
		typed: isLoss ? name : undefined,
		command: command("flow rm", [name], { "accept-loss": isLoss }),
		run: async () => {
			const accept_loss = isLoss || Boolean(aggregate) || undefined;
			await runConfirming(name, undefined, (query) => send("DELETE", path("flows/{flow}", name), { query: { accept_loss, ...query } }), {
				wording: { title: `Remove flow ${name} all the same?`, submit: "Remove" },
			});
			go(href`/flows`);
		},
		done: `Removed ${name}`,
	});
}

/** @type {(texts: string[]) => import("../lib/dom.js").View} */
const codeLines = (texts) => texts.map((text) => h("div", inlineCode(text)));

/** @param {Api.Flow} flow */
function definitionCard({ definition, changed, changed_by: user, claims }) {
	const { from = [], where, set, remove: removed, function: step, inputs, bucket, to, key, subject, else: otherwise, start } = definition;
	const { select, group_by: groups, window: span, every, time_zone: zone, grace, time, max_keys: keys, having } = definition;
	return card(
		{ title: "Definition" },
		facts([
			["From", placeLinks(from)],
			claims && ["Keeps", claims.map(({ claim }) => claim).join(", ")],
			where && ["Where", inlineCode(where)],
			select && ["Select", codeLines(select)],
			groups && ["Group by", codeLines(groups)],
			span && ["Window", span === "none" ? "None: running totals" : [span, every && `every ${every}`, zone && `in ${zone}`, grace && `grace ${grace}`].filter(Boolean).join(", ")],
			time && ["Time", inlineCode(time)],
			Boolean(keys) && ["Most open keys", count(keys)],
			having && ["Having", inlineCode(having)],
			set && ["Set", codeLines(set)],
			removed && ["Remove", codeLines(removed)],
			definition.call && ["Call", inlineCode(definition.call)],
			definition.into && ["Answer into", inlineCode(definition.into)],
			Boolean(definition.parallel) && ["Parallel calls", count(definition.parallel)],
			step && ["Function", step],
			inputs && ["Inputs", codeLines(Object.entries(inputs).map((pair) => pair.join("=")))],
			bucket && ["Bucket", bucket],
			to && ["To", placeLink(to)],
			key && ["Key", inlineCode(key)],
			subject && ["Subject", inlineCode(subject)],
			otherwise && ["Else", placeLink(otherwise)],
			definition.as_log && ["Tables", "Treated as logs"],
			Boolean(start) && ["Start", String(start)],
			["Changed", timeAgo(changed)],
			user && ["Runs as", user],
		]),
	);
}

/** @param {Api.Flow} flow */
const aggregateCard = ({ aggregate, late, over_limit: overLimit }) =>
	aggregate &&
	card(
		{ title: "Aggregation" },
		facts([
			["Open keys", `${count(aggregate.open_keys)}, in ${bytes(aggregate.state_bytes)} of memory`],
			aggregate.next_close && ["Next window closes", dateTime(aggregate.next_close)],
			Date.parse(aggregate.next_close ?? "") < Date.now() && ["Slowest source", `${aggregate.waits_for}${aggregate.progress ? `, read up to ${dateTime(aggregate.progress)}` : ""}`],
			["Refused messages", `${count(late)} late, ${count(overLimit)} over a limit`],
		]),
	);

/** @param {Api.Flow} flow */
const callsCard = ({ calls = 0, call_errors: errors, call_us: micros = 0 }) =>
	calls > 0 &&
	card(
		{ title: "Calls" },
		facts([
			["Requests", `${count(calls)}, of which ${count(errors)} failed`],
			["Average duration", `${(micros / calls / 1000).toFixed(1)} ms`],
		]),
	);

/**
 * Returns a card with one row for each place that the flow reads.
 * @template Row
 * @param {string} title @param {Row[]} rows @param {(row: Row) => string} source @param {import("../ui/table.js").Column<Row>[]} columns
 */
const sourceTable = (title, rows, source, columns) =>
	card({ title, count: rows.length, flush: true }, table({ label: title, rows, key: source, columns: [{ title: "Source", cell: source }, ...columns] }));

/** @param {Api.Flow} flow */
function partitionsCard({ name, partitions = [] }) {
	/** @param {Api.FlowPartition} row */
	const deadLetters = (row) =>
		row.dead_letters
			? h("a", { href: deadLettersHref(stationOfStream(row.stream), { group: FLOW_PREFIX + name }) }, count(row.dead_letters))
			: count(row.dead_letters);
	return sourceTable("Partitions", partitions, (row) => row.stream, [
		{ title: "State", cell: (row) => status(...flowState(row)) },
		{ title: "Done up to", cell: (row) => count(row.position), numeric: true, wide: true },
		{ title: "Lag", cell: (row) => count(row.lag), numeric: true },
		{ title: "Read/s", cell: (row) => compact(row.read_rate), numeric: true, wide: true },
		{ title: "Dead letters", cell: deadLetters, numeric: true },
	]);
}

/** @param {Api.Flow | Api.FlowSource} flow or one of its sources */
function sourceLag({ source_lag: messages, source_lag_bytes: size }) {
	const figures = [messages !== undefined && plural(messages, "message"), size !== undefined && bytes(size)];
	return figures.filter(Boolean).join(", ") || "Unknown";
}

/** @param {Api.FlowSource[]} sources */
const sourcesCard = (sources) =>
	sourceTable("Sources outside", sources, (row) => row.source, [
		{ title: "Still to read", cell: sourceLag, numeric: true },
		{ title: "WAL held", cell: (row) => bytes(row.held_bytes), numeric: true },
		{ title: "Measured", cell: (row) => (row.measured ? timeAgo(row.measured) : "Never"), wide: true },
		{ title: "Missed", cell: (row) => count(row.missed), numeric: true },
	]);

/** @param {Api.Flow} flow */
function missedNotice({ missed, partitions = [], sources = [] }) {
	const ranges = partitions.flatMap(({ stream, missed_ranges: list = [] }) =>
		list.map(({ first, last }) => `${first} to ${last} of ${stream}`),
	);
	const texts = sources.flatMap(({ source, gaps = [] }) =>
		gaps.map(({ time, reason = "a gap" }) => `${source}, ${dateTime(time)}: ${reason}.`),
	);
	if (ranges.length > 0) texts.unshift(`The source removed them before the flow had handled them: ${ranges.join(", ")}.`);
	const isUnknown = sources.some(({ gaps = [] }) => gaps.some((gap) => !gap.count));
	return notice("warn", `${isUnknown ? "An unknown number of messages" : plural(missed, "message")} missed`, texts.join(" "));
}

/** @param {import("../lib/page.js").Page} page @param {Api.Flow} flow */
const overview = (page, flow) => [
	tiles([
		tile({ label: "Lag", value: count(flow.lag), hint: flow.sources ? `in the source: ${sourceLag(flow).replace("Unknown", "unknown")}` : "messages still to handle" }),
		tile({ label: "Read", value: compact(flow.read_rate), unit: "/s", hint: `${count(flow.read)} in all, ${count(flow.unmatched)} unmatched${flow.unreadable ? `, ${count(flow.unreadable)} not JSON or of a wrong type` : ""}` }),
		tile({ label: "Written", value: compact(flow.write_rate), unit: "/s", hint: `${count(flow.written)} in all` }),
		tile({ label: "Dead letters", value: count(flow.dead_letters), tone: flow.dead_letters > 0 && "warn", hint: "can be resent" }),
	]),
	flow.last_error && card({ title: "Last error", description: timeAgo(flow.last_error.time) }, withCode(sentence(flow.last_error.text))),
	aggregateCard(flow),
	callsCard(flow),
	historySection(page, { flow: flow.name }, PANELS.flow),
	definitionCard(flow),
	flow.sources && sourcesCard(flow.sources),
	partitionsCard(flow),
];

/** @param {Api.FlowLog} data */
const log = ({ lines }) =>
	card(
		{ flush: true },
		table({
			label: "Log",
			rows: lines.map((line, index) => ({ ...line, index })).reverse(),
			key: (row) => String(row.index),
			columns: [
				{ title: "Time", cell: (row) => dateTime(row.time) },
				{ title: "Source", cell: (row) => row.stream, wide: true },
				{ title: "Text", cell: (row) => row.text },
			],
			empty: empty({ icon: "flow", title: "Nothing logged", text: "Failures, waits and what a function prints appear here." }),
		}),
	);

/** @param {import("../lib/page.js").Page} page */
export default function flowPage(page) {
	const name = page.params.flow;
	return () => {
		const resource = page.get(path("flows/{flow}", name));
		const flow = resource.data;
		const verb = flow?.definition.paused || flow?.trouble_kind?.startsWith("restored") ? "resume" : "pause";
		const showsLog = page.query.tab === "log";
		return [
			pageHeader({
				title: name,
				crumbs: [["Flows", href`/flows`]],
				badges: flow && status(...flowState(flow)),
				description: flow?.definition.description,
				actions: flow && mayControlFlow(page, flow) && !flow.standby && [
					button(verb === "pause" ? "Pause" : "Resume", { onclick: () => (flow.trouble_kind === "restored" ? acceptRestore(name) : switchTo(name, verb)) }),
					button("Edit", { href: href`/flows/${name}/edit` }),
					menu("More actions", [
						...(mayCopyTables(flow) ? [{ label: "Copy a table afresh", onclick: () => recopy(name) }] : []),
						{ label: "Remove", danger: true, onclick: () => remove(flow) },
					]),
				],
			}),
			loaded(resource, (data) => [
				ownerNotice(data),
				data.trouble && notice("bad", "The flow waits", withCode(sentence(data.trouble))),
				data.missed > 0 && missedNotice(data),
				tabs("Flow", [
					{ label: "Overview", href: page.link({ tab: null }), current: !showsLog },
					can("change") && { label: "Log", href: page.link({ tab: "log" }), current: showsLog },
				]),
				showsLog ? loaded(page.get(path("flows/{flow}/logs", name)), log) : overview(page, data),
			]),
		];
	};
}

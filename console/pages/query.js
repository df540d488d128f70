// SPDX-License-Identifier: Apache-2.0
// Selects and aggregates over stored messages. The URL has the query, but only the button runs it, because it may read much.
import { get, runQuery } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h, redraw } from "../lib/dom.js";
import { count, parseDuration, plural } from "../lib/format.js";
import { commandLine } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { exportSheet } from "../ui/export.js";
import { expressionHelp } from "../ui/expression-help.js";
import { createForm } from "../ui/form.js";
import { card, meter, notice, pageHeader } from "../ui/layout.js";
import { empty } from "../ui/states.js";
import { pager, table } from "../ui/table.js";
import { errorText, toast } from "../ui/toast.js";
import { partialNotice } from "./station/describe.js";

const PAGE_ROWS = 50;
const ROWS_MAX = 10_000;
const REPLACED_BYTES = "Each byte that is not text has become \uFFFD. An export of the station's Messages keeps binary payloads.";
const CELL_CHARACTERS_MAX = 300;

/** @param {string} text @param {string} separator */
const itemsOf = (text, separator) => text.split(separator).map((item) => item.trim()).filter(Boolean);

/** Returns milliseconds, or NaN. A date is local, as on the command line. @param {string} text */
function timeOf(text) {
	if (!/^\d{4}-\d\d-\d\d/.test(text)) return new Date(Date.now() - parseDuration(text) / 1e6).getTime();
	return Date.parse(text.length > 10 ? text.replace(" ", "T") : `${text}T00:00`);
}

/** @param {string} text */
const checkTime = (text) => text !== "" && Number.isNaN(timeOf(text)) && "Give a time such as 24h or 2026-03-01 14:30.";

/** @param {string} text */
const checkLimit = (text) => Number(text) > ROWS_MAX && `The console shows at most ${count(ROWS_MAX)} rows. The command line prints all of them.`;

/** @param {string} text */
async function suggestStations(text) {
	const before = /^.*,\s*/.exec(text)?.[0] ?? "";
	const { stations } = await get("stations", { search: text.slice(before.length), limit: 20 });
	return stations.map(({ station }) => before + station);
}

/** @type {import("../ui/form.js").Field[]} */
const FIELDS = [
	{ name: "from", label: "Stations", required: true, half: true, placeholder: "orders, refunds", suggest: suggestStations },
	{ name: "where", label: "Where", half: true, mono: true, placeholder: "payload.total > 100" },
	{
		name: "select",
		label: "Select",
		type: "textarea",
		rows: 2,
		mono: true,
		placeholder: "total = sum(payload.total)",
		hint: "One column in each line: a value such as payload.id, or count(*), count(DISTINCT …), sum, avg, stddev, min, max, first or last.",
	},
	{ name: "group_by", label: "Group by", half: true, mono: true, placeholder: "payload.shop" },
	{ name: "window", label: "Window", type: "duration", half: true, placeholder: "1h" },
	{ name: "since", label: "Since", half: true, placeholder: "24h", check: checkTime },
	{ name: "order_by", label: "Order by", half: true, mono: true, placeholder: "total desc" },
	{ name: "until", label: "Until", half: true, advanced: true, placeholder: "2026-03-01 14:30", check: checkTime },
	{ name: "having", label: "Having", half: true, advanced: true, mono: true, placeholder: "payload.total > 1000", hint: "Its payload is the row." },
	{ name: "every", label: "Every", type: "duration", half: true, advanced: true, hint: "Begins a window so often, so that windows overlap." },
	{ name: "time", label: "Time", half: true, advanced: true, mono: true, hint: "Chooses the window, instead of the stored time." },
	{ name: "time_zone", label: "Time zone", advanced: true, placeholder: "Europe/Berlin", hint: "Windows of days begin at midnight there. Empty for UTC." },
	{ name: "limit", label: "Most rows", type: "number", half: true, advanced: true, placeholder: "1000", check: checkLimit },
	{ name: "max_messages", label: "Most messages", type: "number", half: true, advanced: true, placeholder: "10000000", hint: "The query fails if it has to read more." },
	{ name: "as_log", label: "Deletions and history", type: "select", advanced: true, options: [["", "Leave out"], ["on", "Read as a log"]], hint: "Tombstones, and the delete markers and earlier values of a bucket." },
];

/** @param {Record<string, string>} values */
function requestOf({ from, select, group_by, order_by, since, until, limit, max_messages, as_log, ...texts }) {
	const time = (/** @type {string} */ text) => (text ? new Date(timeOf(text)).toISOString() : undefined);
	return {
		...texts,
		from: itemsOf(from, ","),
		select: itemsOf(select, "\n"),
		group_by: itemsOf(group_by, "\n"),
		order_by: itemsOf(order_by, ","),
		since: time(since),
		until: time(until),
		limit: limit ? Number(limit) : undefined,
		max_messages: max_messages ? Number(max_messages) : undefined,
		as_log: as_log ? true : undefined,
		as_text: true,
	};
}

/** @param {Record<string, string>} values */
function commandOf({ from, select, group_by, order_by, time_zone, limit, max_messages, as_log, ...texts }) {
	const lists = { select: itemsOf(select, "\n"), "group-by": group_by, "order-by": itemsOf(order_by, ",") };
	return command("query", itemsOf(from || "STATION", ","), { ...lists, ...texts, "time-zone": time_zone, count: limit, "max-messages": max_messages, "as-log": Boolean(as_log) });
}

/** @param {string} json */
function cellView(json) {
	if (json === "null") return h("span.muted", "NULL");
	const text = json.startsWith('"') ? String(JSON.parse(json)) : json;
	return text.length > CELL_CHARACTERS_MAX ? `${text.slice(0, CELL_CHARACTERS_MAX)}…` : text;
}

/** @param {Api.QueryResult} result */
const moreRowsAdvice = ({ rows }) => `${rows.length < ROWS_MAX ? "Raise Most rows, or use" : "Use"} the command line, which prints all rows.`;

/** @param {Api.QueryResult} result */
const hasReplacedBytes = ({ rows }) => rows.some((row) => Object.values(row).some((json) => String(json).includes("\uFFFD")));

/** @param {Api.QueryResult} result @param {string} format */
function exportRows(result, format) {
	const { columns, rows, has_more, unavailable } = result;
	const omission = unavailable ? `It lacks the messages of ${unavailable.join(", ")}, for lack of a leader.` : has_more && `The query has more rows. ${moreRowsAdvice(result)}`;
	if (hasReplacedBytes(result)) toast(REPLACED_BYTES, { tone: "warn" });
	exportSheet({ columns, rows: rows.map((row) => columns.map((name) => String(row[name]))) }, { name: "query", format, noun: "row", omission });
}

/** @param {import("../lib/page.js").Page} page @param {Api.QueryResult} result */
function resultView(page, result) {
	const offset = Math.max(0, parseInt(page.query.offset) || 0);
	const rows = result.rows.slice(offset, offset + PAGE_ROWS);
	const columns = result.columns.map((title) => ({
		title,
		numeric: rows.every((row) => /^(-?\d|null)/.test(String(row[title]))),
		cell: (/** @type {Record<string, unknown>} */ row) => cellView(String(row[title])),
	}));
	const description = `${plural(result.examined, "message")} read, ${count(result.matched)} matched`;
	const actions = [
		button("Export CSV", { icon: "download", small: true, onclick: () => exportRows(result, "csv") }),
		button("Export JSON", { icon: "download", small: true, onclick: () => exportRows(result, "json") }),
	];
	return [
		partialNotice(result, "The result is partial: it has only the messages of the other partitions."),
		result.has_more && !result.partial && notice("warn", `There are more rows than the first ${count(result.rows.length)}`, `An export has only these too. ${moreRowsAdvice(result)}`),
		hasReplacedBytes(result) && notice("warn", "Some values are not text", REPLACED_BYTES),
		card(
			{ title: "Rows", count: result.rows.length, description, actions, flush: true },
			table({ label: "Rows", columns, rows, key: (row) => rows.indexOf(row), empty: empty({ title: "No rows" }) }),
			pager(page, result.rows.length, PAGE_ROWS),
		),
	];
}

/** @param {import("../lib/page.js").Page} page */
export default function queryPage(page) {
	const form = createForm(FIELDS.map((field) => ({ ...field, value: page.query[field.name] })));
	/** @type {AbortController | null} */
	let running = null;
	/** @type {Api.QueryResult | null} */
	let result = null;
	let progress = { examined: 0, total: 0 };
	let problem = "";
	page.onLeave(() => running?.abort());

	/** @param {Event} event */
	async function run(event) {
		event.preventDefault();
		if (running || !form.isValid()) return;
		const { signal } = (running = new AbortController());
		[result, problem, progress] = [null, "", { examined: 0, total: 0 }];
		page.setQuery({ ...Object.fromEntries(FIELDS.map(({ name }) => [name, form.values[name]])), offset: null }, { replace: true });
		try {
			result = await runQuery(requestOf(form.values), signal, (reported) => {
				progress = reported;
				redraw();
			});
		} catch (error) {
			problem = signal.aborted ? "You have stopped it." : errorText(error);
		}
		running = null;
	}

	return () => [
		pageHeader({ title: "Query", description: "Selects, counts and adds up stored messages, and changes nothing." }),
		card(
			{},
			h(
				"form.stack",
				{ onsubmit: run, "aria-label": "Query" },
				form.view(),
				expressionHelp(),
				h(
					"div.row",
					button("Run", { kind: "primary", type: "submit", "aria-busy": Boolean(running) }),
					running && button("Stop", { onclick: () => running?.abort() }),
					running && progress.total > 0 && h("span.muted", `Read ${count(progress.examined)} of ${plural(progress.total, "message")}`),
				),
				running && meter(progress.examined / Math.max(progress.total, 1), "Progress"),
				commandLine(commandOf(form.values)),
			),
		),
		problem && notice("bad", "The query has no result", problem),
		result && resultView(page, result),
	];
}

// SPDX-License-Identifier: Apache-2.0
// Creates or changes a flow, with a preview on stored messages.
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h, widget } from "../lib/dom.js";
import { draftOf } from "../lib/draft.js";
import { plural, sentence } from "../lib/format.js";
import { go, href } from "../lib/router.js";
import { commandLine, inlineCode } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { discardButton } from "../ui/draft.js";
import { expressionHelp } from "../ui/expression-help.js";
import { createForm } from "../ui/form.js";
import { badge, card, notice, pageHeader } from "../ui/layout.js";
import { empty, loaded, noRight } from "../ui/states.js";
import { table } from "../ui/table.js";
import { toast } from "../ui/toast.js";
import { commaList, none, stationNames, twoLines } from "./common.js";
import { showWarnings } from "./connectors/warnings.js";
import { flowHref } from "./flow/describe.js";
import { mayControlFlow } from "./flow/rights.js";
import { runAsField } from "./owners.js";
import { runConfirming } from "./station/loss.js";

/** @typedef {import("../ui/form.js").Values} Values */

const SHOWN_CHARACTERS = 300;
const PARALLEL_DEFAULT = 16;
const KEYS_DEFAULT = 1000000;

/** @type {Record<string, [string, import("../ui/layout.js").Tone]>} */
const OUTCOMES = {
	written: ["Match", "good"],
	aggregated: ["Aggregated", "good"],
	else: ["Else", "info"],
	unmatched: ["Skipped", undefined],
	dropped: ["Dropped", undefined],
	failed: ["Dead letter", "bad"],
};

/** @type {(text?: string) => string[]} */
const lines = (text = "") => text.split("\n").filter((line) => line.trim());

/** @type {(values: Values) => boolean} */
const aggregates = (values) => values.writes === "aggregates";

/** @param {Api.FlowFields} old @returns {import("../ui/form.js").Field[]} */
function aggregateFields(old) {
	/** @type {(values: Values) => boolean} */
	const hasWindows = (values) => aggregates(values) && values.window?.trim() !== "none";
	const list = /** @type {const} */ ({ type: "textarea", mono: true, when: aggregates });
	return [
		{ ...list, name: "select", label: "Select", rows: 3, required: true, value: old.select?.join("\n"), placeholder: "n = count(*)\ntotal = sum(payload.total)", hint: "One on each line, with count, count(DISTINCT …), sum, avg, stddev, min, max, first or last." },
		{ ...list, name: "group_by", label: "Group by", rows: 2, value: old.group_by?.join("\n"), placeholder: "payload.shop", hint: "One expression on each line. Empty for one result in each window." },
		{ name: "window", label: "Window", required: true, half: true, value: old.window, when: aggregates, placeholder: "1m", hint: "A duration, or none for running totals." },
		{ name: "having", label: "Having", mono: true, half: true, value: old.having, when: aggregates, placeholder: "payload.n > 10", hint: "This and the fields below see the results." },
		{ name: "every", label: "Every", type: "duration", half: true, value: old.every, advanced: true, when: hasWindows, hint: "Begins a window so often, so that windows overlap." },
		{ name: "grace", label: "Grace", type: "duration", half: true, value: old.grace, advanced: true, when: hasWindows, placeholder: "5s", hint: "A window stays open for so long after its end." },
		{ name: "time_zone", label: "Time zone", value: old.time_zone, advanced: true, when: hasWindows, placeholder: "Europe/Berlin", hint: "Windows of days begin at midnight there. Empty for UTC." },
		{ name: "time", label: "Time", mono: true, value: old.time, advanced: true, when: hasWindows, hint: "An expression that chooses the window. Empty for the stored time." },
		{ name: "max_keys", label: "Most open keys", type: "number", value: old.max_keys, advanced: true, when: aggregates, placeholder: String(KEYS_DEFAULT) },
	];
}

/** @param {import("../lib/draft.js").Draft} draft @param {Api.Flow} [base] the flow that is changed */
function createFlowForm(draft, base) {
	const old = base?.definition ?? {};
	const inputs = Object.entries(old.inputs ?? {}).map((pair) => pair.join("="));
	const starts = [["all", "With the oldest message"], ["new", "With new messages"]];
	const kinds = [["messages", "Each message"], ["aggregates", "Aggregates, such as counts and sums"]];
	/** @type {(values: Values) => unknown} */
	const hasFunction = (values) => values.function;
	return createForm([
		!base && { name: "name", label: "Name", required: true, half: true, placeholder: "big" },
		{ name: "from", label: "From", required: true, half: !base, value: old.from?.join(", "), suggest: stationNames, hint: "Stations, separated by commas." },
		{ name: "where", label: "Where", mono: true, value: old.where, placeholder: "payload.total > 100", hint: "Empty for all messages." },
		{ name: "writes", label: "Writes", type: "select", options: base ? [kinds[old.select ? 1 : 0]] : kinds },
		...aggregateFields(old),
		{ name: "to", label: "To", half: true, value: old.to, suggest: stationNames, hint: "A field may choose it: orders-{payload.region} or broker:dev/{payload.id}" },
		{ name: "else", label: "Else", half: true, value: old.else, suggest: stationNames, when: (values) => values.where && !aggregates(values), hint: "For those that do not match." },
		{ name: "set", label: "Set", type: "textarea", rows: 2, mono: true, value: old.set?.join("\n"), placeholder: "payload.net = payload.total / 1.19" },
		{ name: "remove", label: "Remove", type: "textarea", rows: 2, mono: true, value: old.remove?.join("\n"), placeholder: "payload.card" },
		{ name: "call", label: "Call", mono: true, value: old.call, advanced: !old.call, placeholder: "nats:risk.score", hint: "Asks your service at nats:SUBJECT or CONNECTOR:PATH. The preview calls it too." },
		{ name: "into", label: "Answer into", mono: true, half: true, value: old.into, advanced: !old.call, when: (values) => values.call, placeholder: "payload.risk", hint: "Empty to replace the payload." },
		{ name: "parallel", label: "Parallel calls", type: "number", half: true, value: old.parallel, advanced: !old.call, when: (values) => values.call, placeholder: String(PARALLEL_DEFAULT), hint: "For each partition." },
		runAsField(old.run_as),
		{ name: "function", label: "Function", value: old.function, advanced: true },
		{ name: "bucket", label: "Bucket", value: old.bucket, advanced: true, when: hasFunction },
		{
			name: "inputs",
			label: "Inputs",
			type: "textarea",
			rows: 2,
			value: inputs.join("\n"),
			advanced: true,
			when: hasFunction,
			check: (text) => lines(text).some((line) => !line.includes("=")) && "Give KEY=VALUE on each line.",
		},
		{ name: "key", label: "Key", mono: true, value: old.key, advanced: true, hint: "An expression. It chooses the partition of the target." },
		{ name: "subject", label: "Subject", mono: true, value: old.subject, advanced: true, hint: "For a stream whose subjects have wildcards." },
		{ name: "as_log", label: "Treat tables as logs", type: "checkbox", value: old.as_log === true, advanced: !old.as_log, hint: "Each change of a key is an event, and a filter deletes no keys in the target." },
		{ name: "description", label: "Description", value: old.description, advanced: true },
		{ name: "start", label: "Start", type: "select", advanced: !old.select, hint: old.select && "Another aggregate needs a start, which discards the open windows and totals.", options: base ? [["", "Where it is now"], ...starts] : starts },
	], draft);
}

/** @param {Values} values @returns {Api.FlowFields} every field; an empty one is removed */
function fieldsOf(values) {
	/** @type {[string, string][]} */
	const texts = ["where", "window", "every", "time_zone", "time", "grace", "having", "to", "else", "call", "into", "function", "bucket", "key", "subject", "description", "run_as"].map((key) => [key, (values[key] ?? "").trim()]);
	const inputs = lines(values.inputs).map((line) => [line.slice(0, line.indexOf("=")), line.slice(line.indexOf("=") + 1)]);
	return {
		from: commaList(values.from),
		...Object.fromEntries(texts),
		group_by: lines(values.group_by),
		select: lines(values.select),
		max_keys: values.max_keys ? Number(values.max_keys) : null,
		parallel: values.parallel ? Number(values.parallel) : null,
		set: lines(values.set),
		remove: lines(values.remove),
		inputs: Object.fromEntries(inputs),
		as_log: Boolean(values.as_log),
		start: values.start || undefined,
	};
}

/** @param {string} name @param {Api.FlowFields} fields @param {Api.Flow} [base] */
function commandOf(name, fields, base) {
	/** @param {Api.FlowFields} given @returns {Record<string, string[]>} */
	const optionsOf = ({ from = [], inputs = {}, set = [], remove = [], group_by: groups = [], select = [], max_keys: keys, parallel, start, ...texts }) => ({
		from: from.length ? [from.join(",")] : [],
		...Object.fromEntries(Object.entries(texts).filter(([key]) => key !== "as_log").map(([key, text]) => [key.replace("_", "-"), text ? [text] : []])),
		"group-by": groups,
		select,
		"max-keys": keys || base ? [String(keys || KEYS_DEFAULT)] : [],
		...(texts.call ? { parallel: parallel || base ? [String(parallel || PARALLEL_DEFAULT)] : [] } : {}),
		set,
		remove,
		input: Object.entries(inputs).map((pair) => pair.join("=")),
		start: start && (base || start !== "all") ? [String(start)] : [],
	});
	if (!base) return command("flow add", [name || "NAME"], { ...optionsOf(fields), "as-log": fields.as_log });
	const old = optionsOf({ ...base.definition, start: undefined });
	const changed = Object.entries(optionsOf(fields)).filter(([key, now]) => now.join("\n") !== (old[key] ?? []).join("\n"));
	const mode = { [fields.as_log ? "as-log" : "no-as-log"]: fields.as_log !== Boolean(base.definition.as_log) };
	return command("flow set", [name], { ...Object.fromEntries(changed.map(([key, now]) => [key, now.length ? now : [""]])), ...mode });
}

/** @type {(content: Api.FlowContent) => import("../lib/dom.js").View} */
function payloadView({ text, size, tombstone }) {
	if (tombstone) return h("span.muted", "A tombstone");
	if (text === undefined) return h("span.muted", plural(size, "byte"));
	return h("div", inlineCode(text.length > SHOWN_CHARACTERS ? `${text.slice(0, SHOWN_CHARACTERS)}…` : text));
}

/** Shows the headers that an output has gained, changed or lost. @type {(input: Api.FlowContent, output: Api.FlowContent) => import("../lib/dom.js").View} */
function headerEdits({ headers: before = [] }, { headers: after = [] }) {
	const set = after.filter(([name, value]) => !before.some((old) => old[0] === name && old[1] === value));
	const removed = before.filter(([name]) => !after.some(([kept]) => kept === name));
	const edits = [...set.map(([name, value]) => `Sets ${name}: ${value}`), ...removed.map(([name]) => `Removes ${name}`)];
	return edits.map((edit) => h("div.muted.small", edit));
}

/** @type {(row: Api.FlowOutcome) => string | undefined} */
function whyNotWritten({ outcome, unreadable, empty_answer }) {
	if (outcome === "dropped") return empty_answer ? "The answer of the service is empty." : "The function has returned nothing.";
	if (outcome !== "unmatched") return undefined;
	return unreadable ? "The payload is not JSON, or a value has the wrong type." : "It does not match the condition.";
}

/** @type {(row: Api.FlowOutcome) => import("../lib/dom.js").View} */
function resultView(row) {
	if (row.reason || row.waits) return h("div.break", sentence(row.reason ?? `the flow would wait: ${row.waits}`));
	if (!row.outputs.length) return whyNotWritten(row) ?? none();
	return row.outputs.map((output) => [payloadView(output), headerEdits(row.input, output)]);
}

/** @param {Api.FlowOutcome[]} messages */
const previewTable = (messages) =>
	table({
		label: "Preview",
		rows: messages,
		key: (row) => `${row.stream} ${row.seq}`,
		columns: [
			{ title: "Message", cell: (row) => twoLines(payloadView(row.input), `${row.stream} #${row.seq}`) },
			{ title: "Outcome", cell: (row) => twoLines(badge(...OUTCOMES[row.outcome]), row.outputs.length > 0 && row.target) },
			{ title: "Result", cell: resultView },
		],
		empty: empty({ title: "No stored messages", text: "Produce one to the source, and try again." }),
	});

/** @param {Api.FlowOutcome[]} results */
const resultsTable = (results) =>
	table({
		label: "Results",
		rows: results,
		key: (row) => String(row.seq),
		columns: [
			{ title: "Result", cell: (row) => (row.outputs.length ? row.outputs : [row.input]).map(payloadView) },
			{ title: "Outcome", cell: (row) => twoLines(badge(...OUTCOMES[row.outcome]), row.reason || row.waits ? resultView(row) : row.target) },
		],
		empty: empty({ title: "No results", text: "No message was aggregated, or no result passes Having." }),
	});

/** @param {Api.FlowPreview} preview */
const previewView = ({ results, messages }) => [
	results && card({ title: "Results", description: "Of the messages below alone, as if their windows closed now.", flush: true }, resultsTable(results)),
	card({ title: "Preview", description: "The last stored messages. Nothing is written.", flush: true }, previewTable(messages)),
];

/** @param {Api.Flow} [base] */
function createEditor(base) {
	const draft = draftOf(`flow ${base?.name ?? ""}`);
	const form = createFlowForm(draft, base);
	/** @type {{ of: string, answer: Api.FlowPreview } | undefined} */
	let preview;
	let problem = "";
	let running = "";

	/** @param {string} what @param {(fields: Api.FlowFields) => Promise<void>} action */
	async function run(what, action) {
		if (running) return;
		[running, problem] = [what, ""];
		await action(fieldsOf(form.values)).catch((error) => (problem = form.errorText(error)));
		running = "";
	}

	const showPreview = () =>
		run("preview", async (flow) => {
			preview = undefined;
			preview = { of: JSON.stringify(flow), answer: await send("POST", "flow-test", { body: { name: base?.name, flow } }) };
		});

	const save = () =>
		form.isValid() &&
		run("save", async (fields) => {
			const name = base?.name ?? form.values.name;
			const given = Object.entries(fields).filter(([key, value]) => value !== "" || key in (base?.definition ?? {}));
			const body = { ...Object.fromEntries(given), expected_revision: base?.revision };
			/** @type {string[] | undefined} */
			let warnings;
			/** @param {{ accept_loss?: boolean }} confirmation */
			const store = async (confirmation) => ({ warnings } = await send(base ? "PATCH" : "POST", path("flows/{flow}", name), { body: { ...body, ...confirmation } }));
			const wording = base ? { title: `Restart ${name}?`, submit: "Save and restart" } : { title: `Add ${name} all the same?`, submit: "Add" };
			await runConfirming(name, `${commandOf(name, fields, base)} --yes`, store, { wording });
			draft.discard();
			toast(`${base ? "Changed" : "Added"} ${name}`, { tone: "good" });
			if (warnings) await showWarnings(`Warnings of flow ${name}`, warnings);
			go(flowHref(name));
		});

	return () => [
		card(
			{ description: "The flow runs with the permissions of its owner, at first the user who adds it." },
			h(
				"div.stack",
				form.view(),
				expressionHelp({ inFlow: true }),
				h("div.results", { role: "status" }, problem && notice("bad", "The server refuses this flow", problem)),
				h(
					"div.row",
					button(base ? "Save" : "Create", { kind: "primary", "aria-busy": running === "save", onclick: save }),
					button("Preview", { "aria-busy": running === "preview", onclick: showPreview }),
					discardButton(draft),
				),
				commandLine(commandOf(base?.name ?? form.values.name, fieldsOf(form.values), base)),
			),
		),
		preview?.of === JSON.stringify(fieldsOf(form.values)) && previewView(preview.answer),
	];
}

/** @param {import("../lib/page.js").Page} page */
export default function flowEditorPage(page) {
	const name = page.params.flow;
	const crumbs = [["Flows", href`/flows`]];
	if (!name) {
		const editor = createEditor();
		return () => [pageHeader({ title: "New flow", crumbs }), editor()];
	}
	return () => [
		pageHeader({ title: "Edit flow", crumbs: [...crumbs, [name, flowHref(name)]] }),
		loaded(page.get(path("flows/{flow}", name), {}, { every: 0 }), (base) =>
			mayControlFlow(page, base) === false ? noRight("change this flow") : widget(name, () => createEditor(base)),
		),
	];
}

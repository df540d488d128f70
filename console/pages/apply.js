// SPDX-License-Identifier: Apache-2.0
// Exports the objects of the account as a file, shows what a file would change, and applies it.
import { ApiError, get, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { draftOf } from "../lib/draft.js";
import { plural } from "../lib/format.js";
import { isWholeCopy } from "../lib/session.js";
import { commandLine } from "../ui/code.js";
import { comparison } from "../ui/comparison.js";
import { button } from "../ui/controls.js";
import { confirm } from "../ui/dialog.js";
import { discardButton, mayReplace } from "../ui/draft.js";
import { editor } from "../ui/editor.js";
import { saveFile } from "../ui/export.js";
import { createForm } from "../ui/form.js";
import { badge, card, facts, notice, pageHeader } from "../ui/layout.js";
import { errorText } from "../ui/toast.js";
import { lossNotice, needsName } from "./station/loss.js";

const FILE_NAME = "thebes.yaml";
const CHANGES_SHOWN_MAX = 500;
/** @type {Record<string, [string, string, import("../ui/layout.js").Tone]>} the words before and after a change is made */
const ACTIONS = { create: ["create", "created", "good"], update: ["change", "changed", "info"], remove: ["remove", "removed", "bad"] };

/** The file survives a look at another page. The texts of its references do not, because they may be secrets. */
const draft = draftOf("apply");
/** The file as it was last exported, opened, downloaded or applied. */
let saved = "";

const fileText = () => draft.text("file") ?? saved;

/** @param {string} text */
function setSaved(text) {
	saved = text;
	draft.discard();
}

/** @param {string} text */
async function replaceFile(text) {
	if (await mayReplace(draft, "file")) setSaved(text);
}

function download() {
	saveFile(FILE_NAME, [fileText()]);
	setSaved(fileText());
}

/** Decodes a file as editors save it. @param {File} file */
async function textOf(file) {
	const bytes = new Uint8Array(await file.arrayBuffer());
	const isLittleEndian = bytes[0] === 0xff || (bytes[0] > 0 && bytes[1] === 0);
	const encoding = isLittleEndian ? "utf-16le" : bytes[0] === 0xfe || bytes[0] === 0 ? "utf-16be" : "utf-8";
	try {
		const text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
		if (!text.includes("\0")) return text.replace(/\r\n?/g, "\n");
	} catch {
		// The error below names the cause.
	}
	throw new Error(`${file.name} is neither UTF-8 nor UTF-16: save it as UTF-8.`);
}

/** A refused file has an error status, and a result all the same. @param {unknown} answer @returns {answer is Api.ApplyResult} */
const isResult = (answer) => answer instanceof Object && "problems" in answer && "changes" in answer;

/** @param {{field: string, before?: string, after?: string}} row @param {boolean} isNew */
function fieldView({ before, after }, isNew) {
	if (`${before}${after}`.includes("\n") && !isNew) return h("div", comparison({ title: "Server", text: before ?? "" }, { title: "File", text: after ?? "" }));
	if (after?.includes("\n")) return plural(after.trimEnd().split("\n").length, "line");
	return h("span.mono.small", isNew ? after : `${before ?? "(none)"} → ${after ?? "(none)"}`);
}

/** @param {Api.ApplyChange} change */
function changeView({ action, kind, name, state, note, fields, loss }) {
	const [planned, done, tone] = ACTIONS[action];
	const word = state === "failed" ? badge("failed", "bad") : badge(state === "done" ? done : planned, tone);
	return h(
		"div.stack",
		{ key: `${kind} ${name}`, role: "listitem" },
		h("div.row", word, h("strong", `${kind} ${name}`), note && h("span.muted", note)),
		fields.length > 0 && facts(fields.map((row) => [row.field, fieldView(row, action === "create")])),
		state === "planned" && lossNotice(loss),
	);
}

/** @param {Api.ApplyResult} result */
function changesView({ changes, unchanged, applied }) {
	const description = `${plural(unchanged, "object")} unchanged${changes.length > CHANGES_SHOWN_MAX ? `; the first ${CHANGES_SHOWN_MAX} changes are shown` : ""}`;
	return card(
		{ title: applied ? "Applied changes" : "Changes", count: changes.length, description },
		h("div.stack", { role: "list", "aria-label": "Changes" }, changes.slice(0, CHANGES_SHOWN_MAX).map(changeView)),
	);
}

export default function applyPage() {
	const form = createForm([
		{ name: "prune", label: "Prune", type: "checkbox", hint: "Removes what the sections of the file lack, stations with their messages." },
		{ name: "update_secrets", label: "Update secrets", type: "checkbox", hint: "Also sends the secrets that the server has already." },
	]);
	/** @type {{files: Map<string, string>, env: Map<string, string>}} The references that the server has asked for, with their texts. */
	const given = { files: new Map(), env: new Map() };
	/** @type {Api.ApplyResult | null} */
	let result = null;
	/** @type {string[]} */
	let warnings = [];
	let previewed = "";
	let attempted = ""; // the request that the result is about
	let problem = "";
	let isRunning = false;

	const filled = (/** @type {Map<string, string>} */ texts) => Object.fromEntries([...texts].filter(([, text]) => text));
	const request = () => ({ text: fileText(), files: filled(given.files), env: filled(given.env), ...form.values });
	const line = (/** @type {boolean} */ isDryRun) =>
		command("apply", [], { file: FILE_NAME, "dry-run": isDryRun, prune: form.values.prune, "update-secrets": form.values.update_secrets });

	/** @param {() => Promise<void>} action */
	async function attempt(action) {
		if (isRunning) return;
		isRunning = true;
		[result, warnings, problem, previewed] = [null, [], "", ""];
		attempted = JSON.stringify(request());
		try {
			await action();
		} catch (error) {
			result = error instanceof ApiError && isResult(error.answer) ? error.answer : null;
			if (!result?.problems.length) problem = errorText(error);
		}
		warnings = result?.warnings ?? warnings;
		for (const { file, env = "" } of result?.missing ?? []) (file ? given.files : given.env).set(file ?? env, "");
		isRunning = false;
	}

	const load = () =>
		attempt(async () => {
			const exported = await get("export");
			await replaceFile(exported.text);
			warnings = exported.warnings;
		});

	const preview = () =>
		attempt(async () => {
			const body = request();
			result = await send("POST", "apply", { body: { ...body, dry_run: true } });
			previewed = JSON.stringify(body);
		});

	const changes = () => result?.changes ?? [];
	const isCurrent = () => attempted === JSON.stringify(request());

	function apply() {
		const removals = changes().filter((c) => c.action === "remove").map((c) => `${c.kind} ${c.name}`);
		const lossy = changes().filter((c) => c.loss);
		const confirmed = { expected_plan: result?.plan, accept_loss: lossy.length > 0 || undefined };
		async function run() {
			const body = request();
			await attempt(async () => void (result = await send("POST", "apply", { body: { ...body, ...confirmed } })));
			if (result?.applied && !result.problems.length && body.text === fileText()) setSaved(body.text);
			// The refusal of an outdated plan has the new one.
			if (result?.plan) previewed = JSON.stringify(body);
		}
		const losses = lossy.slice(0, CHANGES_SHOWN_MAX).map((c) => h("div.stack", h("strong", `${c.kind} ${c.name}`), lossNotice(c.loss)));
		if (removals.length === 0 && lossy.length === 0) return run();
		if (removals.length === 0) {
			const typed = lossy.some((c) => needsName(c.loss)) ? "apply" : undefined;
			return confirm({ title: "Apply these changes all the same?", text: h("div.stack", losses), typed, submit: "Apply", danger: true, command: line(false), run });
		}
		const title = `Remove ${plural(removals.length, "object")} for good?`;
		return confirm({ title, text: h("div.stack", h("p", removals.join(", ")), losses), typed: "remove", submit: "Apply and remove", danger: true, command: line(false), run });
	}

	/** @param {(text: string) => unknown} take @returns {(event: {target: HTMLInputElement}) => unknown} */
	const onFile =
		(take) =>
		({ target }) =>
			attempt(async () => {
				const [file] = target.files ?? [];
				if (file) await take(await textOf(file));
				target.value = "";
			});

	const referencesView = () => [
		[...given.files].map(([name, text]) =>
			h(
				"div.row",
				{ key: `file ${name}` },
				h("label.button.compact.file-button", `Open ${name}`, h("input.hidden-label", { type: "file", onchange: onFile((read) => given.files.set(name, read)) })),
				text ? badge("given", "good") : badge("missing", "warn"),
			),
		),
		[...given.env].map(([name, text], index) => {
			const oninput = (/** @type {{target: HTMLInputElement}} */ { target }) => given.env.set(name, target.value);
			const input = h("input", { id: `env-${index}`, type: "password", autocomplete: "new-password", value: text, oninput });
			return h("div.field", { key: `env ${name}` }, h("label", { for: `env-${index}` }, name), input);
		}),
	];

	const resultView = () => [
		problem && notice("bad", "", problem),
		result && result.problems.length > 0 &&
			notice(
				"bad",
				changes().length ? "A change has failed: apply the file again to make the others" : "Nothing was changed",
				...result.problems.map((p) => (p.line ? `Line ${p.line}: ${p.message}` : p.message)),
			),
		warnings.length > 0 && notice("warn", "", ...warnings),
		isCurrent() && previewed && changes().length > 0 && notice("info", `${plural(changes().length, "change")} to make`, "See the list below."),
		isCurrent() && result?.problems.length === 0 && (result.applied || changes().length === 0) && notice("good", "The server matches the file"),
	];

	return () => {
		const canApply = !isWholeCopy() && previewed !== "" && changes().length > 0 && previewed === JSON.stringify(request());
		const actions = [
			discardButton(draft),
			button("Export", { icon: "refresh", small: true, onclick: load }),
			h("label.button.compact.file-button", "Open a file", h("input.hidden-label", { type: "file", onchange: onFile(replaceFile) })),
			fileText() && button("Download", { icon: "download", small: true, onclick: download }),
		];
		const buttons = h(
			"div.row",
			button("Show the changes", { kind: canApply ? undefined : "primary", "aria-busy": isRunning, onclick: preview }),
			canApply && button("Apply", { kind: "primary", onclick: apply }),
		);
		const file = editor({ label: "File", value: fileText(), onChange: (text) => draft.set("file", text, saved), errorLine: result?.problems[0]?.line });
		return [
			pageHeader({ title: "Apply", description: "Makes stations, groups, schemas, users, flows and alerts match a YAML file. An export has no secrets." }),
			h(
				"div.workbench",
				card({ title: "YAML", actions, flush: true }, file),
				card({ title: "Run" }, h("div.stack", form.view(), referencesView(), h("div.results", { role: "status" }, resultView()), buttons, commandLine(line(!canApply)))),
			),
			result && result.changes.length > 0 && (result.applied || isCurrent()) && changesView(result),
		];
	};
}

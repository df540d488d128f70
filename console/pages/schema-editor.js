// SPDX-License-Identifier: Apache-2.0
// Writes a new schema, or the next version of one.
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h, widget } from "../lib/dom.js";
import { draftOf } from "../lib/draft.js";
import { go, href, withQuery } from "../lib/router.js";
import { commandLine } from "../ui/code.js";
import { comparison } from "../ui/comparison.js";
import { button } from "../ui/controls.js";
import { discardButton, mayReplace } from "../ui/draft.js";
import { editor } from "../ui/editor.js";
import { createForm } from "../ui/form.js";
import { card, notice, pageHeader } from "../ui/layout.js";
import { loaded } from "../ui/states.js";
import { errorText, toast } from "../ui/toast.js";
import { optional } from "./common.js";
import { createTrial } from "./schema/trial.js";
import { typeLabel, TYPES } from "./schema/types.js";

/**
 * Returns the line that an error of the server points to. An error in JSON names a byte instead.
 * @param {string} error
 * @param {string} content
 */
function errorLine(error, content) {
	const [, line, byte] = /\bline (\d+)|\bat byte (\d+)/.exec(error) ?? [];
	if (byte === undefined) return Number(line);
	return new TextDecoder().decode(new TextEncoder().encode(content).subarray(0, Number(byte))).split("\n").length;
}

/** @param {Api.Schema} [base] the version from which the text starts; without it the schema is new */
function createWorkbench(base) {
	const draft = draftOf(`schema ${base?.name ?? ""}`);
	const form = createForm([
		!base && { name: "name", label: "Name", required: true, half: true, placeholder: "order" },
		!base && {
			name: "type",
			label: "Type",
			type: "select",
			half: true,
			options: Object.entries(TYPES).map(([type, { label }]) => [type, label]),
		},
		{
			name: "message",
			label: "Message type",
			value: base?.message,
			placeholder: "The first one of the text",
			when: (values) => (base?.schema_type ?? values.type) === "protobuf",
		},
		base && {
			name: "activate",
			label: "Activate it at once",
			type: "checkbox",
			hint: "Otherwise the stations keep the active version.",
		},
		base && {
			name: "skip",
			label: "Skip the check of compatibility",
			type: "checkbox",
			hint: "Messages of the active version may then be rejected.",
		},
	], draft);
	const trial = createTrial(base?.streams[0]?.station);
	/** @type {{of: string, tone: "good" | "warn" | "bad", title: string, text?: string, line?: number} | undefined} */
	let verdict;
	let isRunning = false;

	function edited() {
		const { name = base?.name ?? "", message, activate, skip } = form.values;
		const type = base?.schema_type ?? form.values.type;
		const content = draft.text("content") ?? base?.content ?? TYPES[type].example;
		return {
			name,
			candidate: { content, schema_type: type, message: optional(message) },
			options: { activate, skip_compatibility: skip },
		};
	}

	/** @param {boolean} isDryRun */
	async function submit(isDryRun) {
		if (isRunning || !form.isValid()) return;
		const { name, candidate, options } = edited();
		const of = JSON.stringify(edited());
		isRunning = true;
		try {
			const answer = await send("POST", path("schemas/{schema}/versions", name), { body: { ...candidate, ...options, dry_run: isDryRun, create_only: !base } });
			const isKnown = base && answer.version && answer.version <= base.latest_version;
			const title = isKnown
				? `This is the text of version ${answer.version}`
				: `The text is valid, and would be version ${answer.version}`;
			verdict = { of, tone: answer.warning ? "warn" : "good", title, text: answer.warning };
			if (!isDryRun) {
				draft.discard();
				const done = `${answer.did_create ? "Added" : "The text is already"} version ${answer.version} of ${answer.name}`;
				toast(answer.warning ? `${done}: ${answer.warning}` : done, { tone: answer.warning ? "warn" : "good" });
				go(withQuery(href`/schemas/${answer.name ?? name}`, { version: answer.version }));
			}
		} catch (error) {
			verdict = {
				of,
				tone: "bad",
				title: "The server refuses this version",
				text: errorText(error),
				line: errorLine(errorText(error), candidate.content),
			};
		}
		isRunning = false;
	}

	/** @param {{target: HTMLInputElement}} event */
	async function open({ target }) {
		const [file] = target.files ?? [];
		target.value = "";
		if (!file || !(await mayReplace(draft, "content"))) return;
		draft.set("content", await file.text(), base?.content);
		const type = Object.keys(TYPES).find((each) => file.name.endsWith(`.${TYPES[each].ending}`));
		if (!base && type) form.set("type", type);
	}

	return () => {
		const { name, candidate, options } = edited();
		// An error stays while the user corrects the text; a success holds only for the text that was checked.
		const shown = verdict && (verdict.tone === "bad" || verdict.of === JSON.stringify(edited())) ? verdict : undefined;
		const line = command("schema add", [name || "NAME", `${name || "FILE"}.${TYPES[candidate.schema_type].ending}`], {
			message: candidate.message,
			activate: options.activate,
			"skip-compatibility": options.skip_compatibility,
		});
		const textActions = [
			discardButton(draft, () => (verdict = undefined)),
			h("label.button.compact.file-button", "Open a file", h("input.hidden-label", { type: "file", onchange: open })),
		];
		return [
			h(
				"div.workbench",
				card(
					{ title: typeLabel(candidate.schema_type), actions: textActions, flush: true },
					editor({
						label: "Text of the schema",
						value: candidate.content,
						onChange: (text) => draft.set("content", text, base?.content),
						errorLine: shown?.line,
					}),
				),
				h(
					"div.stack",
					card(
						{ title: base ? `Version ${base.latest_version + 1}` : "Schema" },
						h(
							"div.stack",
							form.view(),
							h("div.results", { role: "status" }, shown && notice(shown.tone, shown.title, shown.text)),
							h(
								"div.row",
								button(base ? "Add the version" : "Create", {
									kind: "primary",
									"aria-busy": isRunning,
									onclick: () => submit(false),
								}),
								button("Validate", { icon: "check", onclick: () => submit(true) }),
							),
							commandLine(line),
						),
					),
					trial(name || "draft", candidate),
				),
			),
			base &&
				candidate.content !== base.content &&
				card(
					{ title: "Changes", flush: true },
					comparison({ title: `Version ${base.version}`, text: base.content }, { title: "Draft", text: candidate.content }),
				),
		];
	};
}

/** @param {import("../lib/page.js").Page} page */
export default function schemaEditorPage(page) {
	const { schema } = page.params;
	const crumbs = [["Schemas", href`/schemas`]];
	if (!schema) {
		const workbench = createWorkbench();
		return () => [pageHeader({ title: "New schema", crumbs }), workbench()];
	}
	return () => [
		pageHeader({ title: "New version", crumbs: [...crumbs, [schema, href`/schemas/${schema}`]] }),
		loaded(page.get(path("schemas/{schema}", schema), { version: page.query.version }, { every: 0 }), (base) =>
			widget(`version ${page.query.version}`, () => createWorkbench(base)),
		),
	];
}

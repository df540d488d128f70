// SPDX-License-Identifier: Apache-2.0
// Writes a new function, or the next version of one.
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
import { LANGUAGES } from "./function/languages.js";
import { createTrial } from "./function/trial.js";

/** @param {Api.Function} [base] the version from which the source starts; without it the function is new */
function createWorkbench(base) {
	const draft = draftOf(`function ${base?.name ?? ""}`);
	const form = createForm([
		!base && { name: "name", label: "Name", required: true, half: true, placeholder: "enrich" },
		{
			name: "language",
			label: "Language",
			type: "select",
			half: !base,
			value: base?.language,
			options: Object.entries(LANGUAGES).map(([language, { label }]) => [language, label]),
		},
		base && { name: "activate", label: "Activate it at once", type: "checkbox", value: true, hint: "Otherwise flows keep the active version." },
	], draft);
	const trial = createTrial();
	let problem = "";
	let isRunning = false;

	function edited() {
		const { name = base?.name ?? "", language, activate = true } = form.values;
		return { name, activate, language, source: draft.text("source") ?? base?.source ?? LANGUAGES[language].example };
	}

	async function submit() {
		if (isRunning || !form.isValid()) return;
		const { name, ...body } = edited();
		isRunning = true;
		problem = "";
		try {
			const { created, version, warnings = [] } = await send("POST", path("functions/{function}/versions", name), { body: { ...body, create_only: !base } });
			const done = `${created ? "Added" : "The source is already"} version ${version} of ${name}`;
			draft.discard();
			toast([done, ...warnings].join("; "), { tone: warnings.length ? "warn" : "good" });
			go(withQuery(href`/functions/${name}`, { version }));
		} catch (error) {
			problem = errorText(error);
		}
		isRunning = false;
	}

	/** @param {{target: HTMLInputElement}} event */
	async function open({ target }) {
		const [file] = target.files ?? [];
		target.value = "";
		if (!file || !(await mayReplace(draft, "source"))) return;
		draft.set("source", await file.text(), base?.source);
		const language = Object.keys(LANGUAGES).find((each) => file.name.endsWith(`.${LANGUAGES[each].ending}`));
		if (language) form.set("language", language);
	}

	return () => {
		const { name, activate, language, source } = edited();
		const { label, ending } = LANGUAGES[language];
		const actions = [
			discardButton(draft, () => (problem = "")),
			h("label.button.compact.file-button", "Open a file", h("input.hidden-label", { type: "file", onchange: open })),
		];
		const errorLine = Number(/, line (\d+)/.exec(problem)?.[1]);
		const settings = h(
			"div.stack",
			form.view(),
			h("div.results", { role: "status" }, problem && notice("bad", "The server refuses this version", problem)),
			h("div.row", button(base ? "Add the version" : "Create", { kind: "primary", "aria-busy": isRunning, onclick: submit })),
			commandLine(command("function add", [name || "NAME", `${name || "FILE"}.${ending}`], { inactive: !activate })),
		);
		return [
			h(
				"div.workbench",
				card(
					{ title: label, actions, flush: true },
					editor({ label: "Source", value: source, onChange: (text) => draft.set("source", text, base?.source), errorLine, isProgram: true }),
				),
				h("div.stack", card({ title: base ? "Next version" : "Function" }, settings), trial(name || "draft", { source, language })),
			),
			base &&
				source !== base.source &&
				card({ title: "Changes", flush: true }, comparison({ title: `Version ${base.version}`, text: base.source }, { title: "Draft", text: source })),
		];
	};
}

/** @param {import("../lib/page.js").Page} page */
export default function functionEditorPage(page) {
	const name = page.params.function;
	const crumbs = [["Functions", href`/functions`]];
	if (!name) {
		const workbench = createWorkbench();
		return () => [pageHeader({ title: "New function", crumbs }), workbench()];
	}
	return () => [
		pageHeader({ title: "New version", crumbs: [...crumbs, [name, href`/functions/${name}`]] }),
		loaded(page.get(path("functions/{function}", name), { version: page.query.version }, { every: 0 }), (base) =>
			widget(`version ${page.query.version}`, () => createWorkbench(base)),
		),
	];
}

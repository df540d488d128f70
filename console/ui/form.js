// SPDX-License-Identifier: Apache-2.0
// Forms from a table of fields.

import { h, redraw, whenDrawn } from "../lib/dom.js";
import { Draft } from "../lib/draft.js";
import { parseDuration, parseSize } from "../lib/format.js";
import { errorText } from "../lib/wording.js";
import { uniqueId } from "./controls.js";
import { icon } from "./icons.js";

/** @typedef {string | boolean | File | null | undefined} Value */
/**
 * The values of a form: texts, the checkboxes that `Checkbox` names, and a file in a field named "file". A hidden field is undefined.
 * @template {string} [Checkbox=never]
 * @typedef {Record<string, string> & Record<Checkbox, boolean> & { file?: File | null }} Values
 */
/** @typedef {(Field | false | null | undefined)[]} Fields */
/**
 * @template {Fields} Given
 * @typedef {Values<Extract<Given[number], { type: "checkbox", name: string }>["name"]>} ValuesOf
 */
/**
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {import("../lib/dom.js").View} [labelView] the label with markup
 * @property {"text" | "password" | "number" | "duration" | "durations" | "size" | "select" | "checkbox" | "textarea" | "file" | "datetime"} [type]
 * @property {string | number | boolean | null} [value]
 * @property {string[][]} [options] [value, text]
 * @property {import("../lib/dom.js").View} [hint]
 * @property {string} [placeholder]
 * @property {string} [autocomplete]
 * @property {number} [rows]
 * @property {boolean} [required]
 * @property {boolean} [half] shares its line with another field
 * @property {boolean} [advanced] is below "More settings"
 * @property {boolean} [mono]
 * @property {string} [heading] begins a part of the form
 * @property {(text: string) => Promise<string[]>} [suggest] returns values that complete the typed text
 * @property {(text: string) => Promise<string>} [warn] returns a doubt about the typed text, which is accepted all the same
 * @property {(values: Values) => unknown} [when]
 * @property {(text: string, values: Values) => string | false | undefined} [check] returns the problem with a value; a checkbox or a file has no text
 */

const WARNING_DELAY_MS = 300;

/** The server takes "1h30m" and "2GiB", which the console prints with spaces. @param {Field["type"]} type @param {string} text */
function compacted(type, text) {
	/** @param {string} amount @param {(text: string) => number} parse */
	const joined = (amount, parse) => (Number.isNaN(parse(amount)) ? amount.trim() : amount.replace(/\s/g, ""));
	if (type === "duration") return joined(text, parseDuration);
	if (type === "durations") return text.split(",").map((each) => joined(each, parseDuration)).filter(Boolean).join(",");
	if (type === "size") return joined(text, parseSize);
	return type === "number" ? text.trim() : text;
}

/** @param {Field} field @param {Values} values */
function problemOf(field, values) {
	const value = values[field.name];
	if (value === undefined) return "";
	if (value === "" || typeof value !== "string") return field.required && !value ? "This is required." : field.check?.("", values) || "";
	if (field.type === "number" && !/^\d{1,15}$/.test(value)) return "Give a whole number.";
	if (field.type === "duration" && Number.isNaN(parseDuration(value))) return "Give a time such as 90s, 1h30m or 7d.";
	if (field.type === "durations" && value.split(",").map(parseDuration).some(Number.isNaN)) return "Give durations, separated by commas.";
	if (field.type === "size" && Number.isNaN(parseSize(value))) return "Give a size such as 512MB or 1GiB.";
	return field.check?.(value, values) || "";
}

/** @param {Field} field */
function initialValue({ type, value, options }) {
	if (type === "checkbox") return Boolean(value);
	return type === "file" ? null : String(value ?? options?.[0]?.[0] ?? "");
}

/** @param {Field} field @param {Record<string, Value>} typed @param {Draft} draft @param {Record<string, unknown>} common */
function control(field, typed, draft, common) {
	const { name, type = "text", placeholder } = field;
	/** @param {{ target: HTMLInputElement }} event */
	const oninput = ({ target }) =>
		draft.set(name, type === "checkbox" ? target.checked : type === "file" ? (target.files?.[0] ?? null) : target.value, initialValue(field));
	const attributes = { ...common, name, oninput, class: field.mono && "mono" };
	if (type === "checkbox") return h("input", { ...attributes, type, checked: typed[name] });
	if (type === "file") return h("input", { ...attributes, type });
	if (type === "select") return h("select", { ...attributes, value: typed[name] }, field.options?.map(([value, text]) => h("option", { value }, text)));
	const text = { ...attributes, placeholder, spellcheck: "false", autocapitalize: "off", autocomplete: field.autocomplete ?? "off", value: typed[name] };
	if (type === "textarea") return h("textarea", { ...text, rows: field.rows ?? 6 });
	if (type === "datetime") return h("input", { ...text, type: "datetime-local", step: 1 });
	return h("input", { ...text, type: type === "password" ? type : "text", inputmode: type === "number" && "numeric" });
}

/**
 * @template {Fields} const Given
 * @param {Given} given
 * @param {Draft} [draft] holds what the user types; with one of `draftOf`, that outlasts the page
 */
export function createForm(given, draft = new Draft()) {
	const fields = /** @type {Field[]} */ (given.filter(Boolean));
	const id = uniqueId("form");
	const initial = Object.fromEntries(fields.map((field) => [field.name, initialValue(field)]));
	const typedValues = () => /** @type {Values} */ ({ ...initial, ...draft.edits });
	let showsProblems = false;
	/** @type {Record<string, string[]>} */
	const suggestions = {};

	/** @param {Field} field @param {string} text */
	async function suggestFor({ name, suggest }, text) {
		const found = await suggest?.(text).catch(() => []);
		if (found && text === typedValues()[name]) suggestions[name] = found;
	}

	/** @type {Record<string, string | undefined>} */
	const warnings = {};

	/** Asks once the user has stopped typing. @param {Field} field @param {string} text */
	async function warnOf({ name, warn }, text) {
		const isCurrent = () => text === typedValues()[name];
		await new Promise((resolve) => setTimeout(resolve, WARNING_DELAY_MS));
		const found = isCurrent() ? await warn?.(text).catch(() => "") : "";
		if (isCurrent()) warnings[name] = found;
		redraw();
	}

	/** @param {Field} field */
	function onEdit(field) {
		const text = typedValues()[field.name];
		if (field.warn) void warnOf(field, text);
		return field.suggest && suggestFor(field, text);
	}

	function values() {
		const typed = typedValues();
		/** @param {Field} field */
		function valueOf({ name, type, when }) {
			if (when && !when(typed)) return undefined;
			return compacted(type, typed[name]);
		}
		return /** @type {ValuesOf<Given>} */ (Object.fromEntries(fields.map((field) => [field.name, valueOf(field)])));
	}

	/** @param {Field} field @param {Values} current */
	function fieldView(field, current) {
		const own = `${id}-${field.name}`;
		const problem = showsProblems && problemOf(field, current);
		const warning = warnings[field.name];
		const note = problem || warning || field.hint;
		const label = h("label", { for: own }, field.labelView ?? field.label);
		const input = control(field, typedValues(), draft, {
			id: own,
			list: field.suggest && `${own}-list`,
			"aria-required": field.required,
			"aria-invalid": Boolean(problem),
			"aria-describedby": note ? `${own}-note` : null,
		});
		const edited = (field.suggest || field.warn) && (() => onEdit(field));
		const kinds = [field.half && "half", field.type === "checkbox" && "choice"].filter(Boolean).join(" ");
		return h(
			"div.field",
			{ key: field.name, class: kinds, oninput: edited, onclick: edited },
			field.type === "checkbox" ? [input, label] : [label, input],
			field.suggest && h("datalist", { id: `${own}-list` }, suggestions[field.name]?.map((name) => h("option", { key: name }, name))),
			note && h("p.field-note", { id: `${own}-note`, class: problem ? "problem" : warning && "warning" }, note),
		);
	}

	return {
		get values() {
			return values();
		},
		/** @param {string} name @param {string} value */
		set(name, value) {
			draft.set(name, value, initial[name]);
		},
		/** Returns the server's refusal of the values, with the labels of this form. @param {unknown} error */
		errorText: (error) => errorText(error, fields),
		/** Returns false if a field has a problem; shows the problems, and moves the focus to the first. */
		isValid() {
			const wrong = fields.find((field) => problemOf(field, values()));
			showsProblems = Boolean(wrong);
			if (!wrong) return true;
			whenDrawn(() => {
				const input = document.getElementById(`${id}-${wrong.name}`);
				input?.closest("details")?.setAttribute("open", "");
				input?.focus();
			});
			return false;
		},
		view() {
			const current = values();
			const shown = fields.filter((field) => current[field.name] !== undefined);
			/** @param {Field} field */
			const headed = (field) => (field.heading ? [h("h3.fields-heading", field.heading), fieldView(field, current)] : fieldView(field, current));
			const part = (/** @type {boolean} */ advanced) =>
				h("div.fields", shown.filter((field) => Boolean(field.advanced) === advanced).flatMap(headed));
			return [
				shown.length > 0 && part(false),
				shown.some((field) => field.advanced) && h("details.more", h("summary", icon("chevron-right"), "More settings"), part(true)),
			];
		},
	};
}

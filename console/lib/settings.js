// SPDX-License-Identifier: Apache-2.0
// Makes the fields of forms and the facts of pages from the settings of stations and groups (setting-rows.js).

import { bytes, count, duration, durationOption, sizeOption } from "./format.js";

/** @typedef {import("../ui/form.js").Field} Field */
/**
 * @typedef {object} Setting as `struct setting` of thebes/setting_table.h
 * @property {string} name
 * @property {"flag" | "word" | "text" | "number" | "size" | "duration" | "texts" | "durations"} type
 * @property {string} fallback
 * @property {string} label
 * @property {string} [hint]
 * @property {string} [example]
 * @property {string} [words]
 * @property {string} [choices]
 * @property {string} [needs]
 * @property {string} [needsWord]
 * @property {boolean} [isFixed]
 */

/** Returns the pairs [word, text]. @param {Setting} setting */
const choicesOf = ({ words = "", choices = words }) => words.split("|").map((word, index) => [word, choices.split("|")[index]]);

/** Returns a value of the API as a user types it. @param {Setting} setting @param {unknown} value */
function typedValue({ type }, value) {
	if (type === "duration" || type === "durations") return [value].flat().map(Number).map(durationOption).join(",");
	return type === "size" ? sizeOption(Number(value)) : String(value);
}

/** @param {Setting} setting @param {object} [present] the settings of the API; without them, the field has the default @returns {Field} */
export function settingField(setting, present = {}) {
	const { name, type, label, hint, fallback, needs, needsWord } = setting;
	/** @type {unknown} */
	const value = Reflect.get(present, name);
	const initial = needs && fallback.startsWith("0") ? "" : fallback;
	/** @type {Field} */
	const field = { name, label, hint, placeholder: setting.example, value: value === undefined ? initial : typedValue(setting, value) };
	if (needs) field.when = (values) => (needsWord ? values[needs] === needsWord : values[needs] && values[needs] !== "off");
	if (name === "replicas") {
		const options = ["auto", "1", "2", "3", "4", "5"].map((word) => [word, word === "auto" ? "Auto" : word]);
		return { ...field, type: "select", options, half: true, value: Reflect.get(present, "auto_replicas") ? "auto" : field.value };
	}
	if (type === "flag") return { ...field, type: "checkbox", value: value === undefined ? fallback === "on" : Boolean(value) };
	if (type === "word") return { ...field, type: "select", options: choicesOf(setting) };
	if (type === "number" || type === "size" || type === "duration") return { ...field, type, half: true, required: !needs || Boolean(needsWord && needsWord !== "ack") };
	return type === "durations" ? { ...field, type } : field;
}

/** @param {Setting} setting @param {unknown} value */
function shownValue(setting, value) {
	if (typeof value === "boolean") return value ? "Yes" : "No";
	if (typeof value === "number") return setting.type === "duration" ? duration(value) : setting.type === "size" ? bytes(value) : count(value);
	return choicesOf(setting).find(([word]) => word === value)?.[1] ?? typedValue(setting, value);
}

/**
 * Returns a label and a value for each present setting, except those that the page describes in its own words.
 * @param {Setting[]} settings @param {object} present @param {string[]} described @returns {[string, string][]}
 */
export function settingFacts(settings, present, described) {
	const others = settings.filter(({ name }) => name in present && !described.includes(name));
	return others.map((setting) => [setting.label, shownValue(setting, Reflect.get(present, setting.name))]);
}

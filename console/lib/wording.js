// SPDX-License-Identifier: Apache-2.0
// Puts the server's errors and audit entries, which are written for programs too, into the words of the console.

import { ApiError } from "./api.js";
import { bytes, durationOption, sentence } from "./format.js";
import { GROUP_SETTINGS, STATION_SETTINGS } from "./setting-rows.js";

/** @typedef {{ name: string, label: string }[]} Labels */

/** The errors for a change of an object or a key whose revision is not the expected one. */
const ERRORS_OF_REVISION = [15404, 10071, 10164];

/** @type {Record<string, string>} The settings that JetStream names differently. */
const SETTING_OF = {
	duplicate_window: "dedup",
	max_deliver: "max_deliveries",
	num_replicas: "replicas",
	"by_name.partitions": "partitions",
	"dead_letters.max_age": "dls_max_age",
};
const DURATIONS = /^(max_age|duplicate_window|ack_wait|backoff|inactive_threshold|idle_heartbeat|max_expires|\w+_ttl)$/;
const SIZES = /^(max_bytes|max_msg_size)$/;

/** @type {[RegExp, string][]} What the server's check of a body reports about a value, and how that goes on after its label. */
const RULES = [
	[/^minimum: .* is less than (\S+)$/, " must be at least $1"],
	[/^maximum: .* is greater than (\S+)$/, " must be at most $1"],
	[/^min\w+: the number of (\w+) is \d+, less than (\d+)$/, " has too few $1: the minimum is $2"],
	[/^max\w+: the number of (\w+) is \d+, more than (\d+)$/, " has too many $1: the maximum is $2"],
	[/^.*$/s, " cannot have this value"],
];

/** @param {string} member as the API names it @param {Labels} [fields] those of a form, which take precedence */
function labelOf(member, fields = []) {
	const own = member.replace(/^thebes\./, "");
	const name = SETTING_OF[own] ?? own;
	const known = [...fields, ...STATION_SETTINGS, ...GROUP_SETTINGS].find((each) => each.name === name);
	return known?.label ?? name.replace(/[_.]/g, " ").replace(/^./, (letter) => letter.toUpperCase());
}

/** @param {string} problem such as "/partitions: minimum: 0 is less than 1" @param {Labels} fields */
function invalidBodyText(problem, fields) {
	const missing = /required: the property "(.*)" is missing$/.exec(problem)?.[1];
	if (missing) return `${labelOf(missing, fields)} is required`;
	const [, pointer, rule] = /^(\/\S*): (.*)$/s.exec(problem) ?? [];
	if (!pointer) return `The server does not accept these values: ${problem}`;
	const member = pointer.split("/").filter((part) => !/^\d*$/.test(part)).at(-1) ?? "value";
	const [pattern, words] = RULES.filter(([each]) => each.test(rule))[0];
	return labelOf(member, fields) + rule.replace(pattern, words);
}

/** Puts the label of a field in the place of its key, or else before the message. @param {string} field @param {string} message @param {Labels} fields */
function fieldErrorText(field, message, fields) {
	const label = labelOf(field, fields);
	const key = new RegExp(`(?<![\\w."])${field.replace(/\W/g, "\\$&")}(?![\\w"])`);
	return key.test(message) ? message.replace(key, () => label) : `${label}: ${message}`;
}

/** Returns an error as a sentence for the user. @param {unknown} error @param {Labels} [fields] of the form that was sent */
export function errorText(error, fields = []) {
	if (!(error instanceof ApiError)) return sentence(error instanceof Error ? error.message : String(error));
	if (ERRORS_OF_REVISION.includes(error.code ?? 0)) {
		if (error.isOfCreation) return "This name is in use already.";
		if (error.cause === "exists") return sentence(error.message);
		return "Somebody else has changed this in the meantime. Open it again to see the change.";
	}
	const text = error.message
		.replace(/^invalid body: (.*)$/s, (_, problem) => invalidBodyText(problem, fields))
		.replace(/^the request (would .*), and lacks accept_loss$/, "this $1, so nothing was changed")
		.replace(/\. To confirm it, .*accept_loss.*$/, ", so nothing was changed");
	return sentence(error.field && text === error.message ? fieldErrorText(error.field, text, fields) : text);
}

/** @param {string} member @param {string} value */
function detailValue(member, value) {
	if (DURATIONS.test(member)) return value.replace(/\d+/g, (ns) => durationOption(Number(ns)));
	if (SIZES.test(member)) return value.replace(/(?<![-\d])\d+/g, (size) => bytes(Number(size)));
	return value;
}

/** Rewrites the details of an audit entry, such as "max_age 0 -> 60000000000, paused true". @param {string} details */
export function auditDetails(details) {
	/** @param {string} detail */
	function rewrite(detail) {
		const [, member, value] = /^([a-z][\w.]*) (.*)$/s.exec(detail) ?? [];
		if (!member) return detail;
		const isLimit = member.startsWith("max_");
		const sides = value.split(" -> ").map((side) => (isLimit && side === "-1" ? "no limit" : detailValue(member, side)));
		return `${member === "accept_loss" ? "Loss accepted" : labelOf(member)}: ${sides.join(" → ")}`;
	}
	return details.split(", ").map(rewrite).join(", ");
}

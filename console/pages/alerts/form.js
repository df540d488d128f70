// SPDX-License-Identifier: Apache-2.0
// Adds or replaces an alert. Secrets are never read back, and the command names files in their place.
import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { durationOption, parseSize, sizeOption } from "../../lib/format.js";
import { codeBlock } from "../../ui/code.js";
import { button } from "../../ui/controls.js";
import { formDialog, openDialog } from "../../ui/dialog.js";
import { commaList, optional, stationNames, unknownStations } from "../common.js";
import { runAsField } from "../owners.js";

/** @typedef {import("../../ui/form.js").Field} Field */
/** @typedef {import("../../ui/form.js").Values} Values */

/** @type {Record<string, string>} */
export const TRIGGERS = {
	lag: "A group is behind",
	"dead-letters": "There are dead letters",
	schema: "A message violates its schema",
	disconnect: "A client disconnects",
	"no-members": "A group has lost its members",
	missed: "A group has missed messages",
	"flow-waits": "A flow waits",
	"flow-missed": "A flow has missed messages",
	doctor: "The doctor finds a problem",
	disk: "A disk fills up",
	memory: "Memory fills up",
	"node-down": "A node is down",
	tier: "A station cannot use its tier",
	unplaced: "A replica has no place",
	damage: "Data is damaged",
	region: "The copy of another region lags",
	backup: "The last backup is old",
};

/** @type {Record<string, string>} */
export const TARGETS = { slack: "Slack", teams: "Microsoft Teams", pagerduty: "PagerDuty", webhook: "Webhook", email: "E-mail" };

const PAGERDUTY_US_URL = "https://events.pagerduty.com/v2/enqueue";
const TARGET_TEXTS = ["url", "signing_key", "routing_key", "events_url", "from", "smtp", "login", "password"];
const OAUTH_TEXTS = ["token_url", "client_id", "scope", "client_secret", "refresh_token"];
const NUMBERS = ["lag", "disk_percent", "memory_percent"];
const TEXTS = ["station", "group", "severity", "for", "quiet", "interval", "backup_age", "region_lag"];

/** @type {(old: Partial<Api.AlertSettings>) => Field[]} */
function conditionFields(old) {
	/** @type {(...triggers: string[]) => (values: Values) => boolean} */
	const watches =
		(...triggers) =>
		(values) =>
			triggers.some((trigger) => values[`on_${trigger}`]);
	const time = (/** @type {"for" | "quiet" | "interval" | "backup_age" | "region_lag"} */ name) => (old[name] === undefined ? "" : durationOption(old[name]));
	/** @type {Field[]} */
	const triggers = Object.entries(TRIGGERS).map(([trigger, label], index) => ({
		name: `on_${trigger}`,
		label,
		type: "checkbox",
		value: old.triggers?.includes(trigger),
		heading: index === 0 ? "Report when" : undefined,
		check: (_, values) => index === 0 && !watches(...Object.keys(TRIGGERS))(values) && "Choose at least one condition.",
	}));
	/** @type {Field[]} */
	const others = [
		{ name: "lag", label: "Backlog (messages)", type: "number", value: old.lag, placeholder: "1000", when: watches("lag") },
		{
			name: "lag_bytes",
			label: "Source of a flow behind by (bytes)",
			type: "size",
			value: old.lag_bytes && sizeOption(old.lag_bytes),
			placeholder: "1GiB",
			advanced: true,
			when: watches("lag"),
		},
		{
			name: "disk_percent",
			label: "Disk in use (%)",
			type: "number",
			value: old.disk_percent,
			placeholder: "85",
			when: watches("disk"),
		},
		{
			name: "memory_percent",
			label: "Memory in use (%)",
			type: "number",
			value: old.memory_percent,
			placeholder: "90",
			when: watches("memory"),
		},
		{
			name: "severity",
			label: "Findings",
			type: "select",
			value: old.severity === "critical" ? "critical" : "",
			options: [
				["", "All"],
				["critical", "Only critical ones"],
			],
			when: watches("doctor"),
		},
		{ name: "region_lag", label: "Copy behind by", type: "duration", value: time("region_lag"), placeholder: "1m", when: watches("region") },
		{ name: "backup_age", label: "Backup older than", type: "duration", value: time("backup_age"), placeholder: "26h", when: watches("backup") },
		{ name: "for", label: "For at least", type: "duration", value: time("for"), placeholder: "0s" },
		{ name: "station", label: "Only this station", value: old.station, suggest: stationNames, warn: unknownStations, advanced: true },
		{ name: "group", label: "Only this group", value: old.group, advanced: true },
		{ name: "interval", label: "Check every", type: "duration", value: time("interval"), placeholder: "5s", advanced: true },
		{
			name: "quiet",
			label: "End after a quiet time of",
			type: "duration",
			value: time("quiet"),
			placeholder: "5m",
			advanced: true,
			when: watches("schema", "disconnect", "flow-missed"),
		},
	];
	return [...triggers, ...others].map((field) => ({ ...field, half: true }));
}

/** @type {(old: Partial<Api.AlertSettings>) => Field[]} */
function targetFields(old) {
	const isMail = (/** @type {Record<string, unknown>} */ values) => values.target === "email";
	const isPagerDuty = (/** @type {Record<string, unknown>} */ values) => values.target === "pagerduty";
	const hasOauth = (/** @type {Values} */ values) => isMail(values) && values.login && values.token_url;
	return [
		{
			name: "target",
			label: "Target",
			heading: "Send to",
			type: "select",
			value: old.target,
			options: Object.entries(TARGETS),
			half: true,
		},
		{
			name: "url",
			label: "URL",
			placeholder: old.target && !isMail(old) && !isPagerDuty(old) ? "Unchanged" : "https://",
			half: true,
			when: (values) => !isMail(values) && !isPagerDuty(values),
			check: (text, values) => !text && values.target !== old.target && "This is required.",
		},
		{
			name: "signing_key",
			label: "Signing key",
			type: "password",
			placeholder: "Made by the server",
			when: (values) => values.target === "webhook" && values.url,
		},
		{
			name: "routing_key",
			label: "Integration key",
			type: "password",
			autocomplete: "new-password",
			placeholder: isPagerDuty(old) ? "Unchanged" : "",
			half: true,
			when: isPagerDuty,
			check: (text) => !text && !isPagerDuty(old) && "This is required.",
		},
		{ name: "events_url", label: "Events API outside the US region", value: old.events_url, placeholder: "https://", when: isPagerDuty },
		{ name: "to", label: "To", value: old.to?.join(", "), required: true, half: true, when: isMail },
		{ name: "from", label: "From", value: old.from, required: true, half: true, when: isMail },
		{
			name: "smtp",
			label: "Mail server",
			value: old.smtp,
			placeholder: "smtp://mail.example.com",
			required: true,
			half: true,
			when: isMail,
		},
		{ name: "login", label: "User at the mail server", value: old.login, half: true, when: isMail },
		{
			name: "password",
			label: "Password at the mail server",
			type: "password",
			autocomplete: "new-password",
			placeholder: old.login && "Unchanged",
			half: true,
			when: (values) => isMail(values) && values.login && !values.token_url,
		},
		{
			name: "token_url",
			label: "Token endpoint, for OAuth",
			value: old.token_url,
			placeholder: "https://",
			when: (values) => isMail(values) && values.login,
		},
		{ name: "client_id", label: "Client id", value: old.client_id, required: true, half: true, when: hasOauth },
		{ name: "scope", label: "Scope", value: old.scope, half: true, when: hasOauth },
		{
			name: "client_secret",
			label: "Client secret",
			type: "password",
			autocomplete: "new-password",
			placeholder: old.token_url && "Unchanged",
			half: true,
			when: hasOauth,
		},
		{
			name: "refresh_token",
			label: "Refresh token, if any",
			type: "password",
			autocomplete: "new-password",
			placeholder: old.token_url && "Unchanged",
			half: true,
			when: hasOauth,
		},
	];
}

/** @param {Values} values */
const conditions = (values) => ({
	...Object.fromEntries(NUMBERS.map((name) => [name, optional(values[name], Number)])),
	lag_bytes: optional(values.lag_bytes, parseSize),
	...Object.fromEntries(TEXTS.map((name) => [name, optional(values[name])])),
});

/** Saving replaces the whole alert, so a condition that the form hides gets its old value. @type {(values: Values, alert?: Api.Alert) => Values} */
function withHidden(values, alert) {
	const hidden = conditionFields(alert?.fields ?? {}).filter(({ name }) => values[name] === undefined);
	return Object.assign({}, values, Object.fromEntries(hidden.map(({ name, value }) => [name, String(value ?? "")])));
}

/** @type {(values: Values) => string[]} */
const triggersOf = (values) => Object.keys(TRIGGERS).filter((trigger) => values[`on_${trigger}`]);

/** @type {(values: Values, alert?: Api.Alert) => string} */
function alertCommand(values, alert) {
	const { target, url, to, from, smtp, login, password, signing_key: key } = values;
	const options = Object.entries(conditions(withHidden(values, alert))).map(([name, value]) => [name.replace("_", "-"), value]);
	const oldEventsUrl = alert?.fields.events_url || "";
	// The command keeps the former endpoint unless it names another.
	const eventsUrl = target === "pagerduty" && (values.events_url || (oldEventsUrl && PAGERDUTY_US_URL));
	const hasNewTarget = Boolean(url || values.routing_key || target !== alert?.fields.target || (eventsUrl && eventsUrl !== oldEventsUrl));
	return command("alert add", [alert?.name ?? (values.name || "NAME")], {
		replace: Boolean(alert),
		on: triggersOf(values).join(","),
		...Object.fromEntries(options),
		...(target === "email"
			? { email: commaList(to).join(","), from, smtp, login }
			: { [target]: hasNewTarget && (target === "pagerduty" ? "@key.txt" : "@url.txt") }),
		"run-as": values.run_as || (alert?.fields.run_as && [""]),
		"events-url": hasNewTarget && eventsUrl,
		"token-url": values.token_url,
		"client-id": values.client_id,
		scope: values.scope,
		"secret-file": (password || key || values.client_secret) && "secret.txt",
		"refresh-token-file": values.refresh_token && "refresh-token.txt",
	});
}

/** @param {string} key */
const showSigningKey = (key) =>
	openDialog({ title: "Signing key of the webhook" }, (close) => [
		h(
			"div.dialog-content",
			h("p", "The receiver verifies each message with this key. Copy it now: it is not shown again."),
			codeBlock(key, { label: "Signing key" }),
		),
		h("div.dialog-footer", h("div.row", button("Done", { kind: "primary", onclick: close, "data-first": true }))),
	]);

/** @param {Api.Alert} [alert] the one to replace */
export async function editAlert(alert) {
	const old = alert?.fields ?? { triggers: ["lag", "dead-letters"] };
	let madeKey = "";
	await formDialog({
		title: alert ? `Alert ${alert.name}` : "New alert",
		submit: alert ? "Save" : "Create",
		wide: true,
		fields: [
			!alert && { name: "name", label: "Name", required: true, placeholder: "backlog" },
			...conditionFields(old),
			...targetFields(old),
			runAsField(alert?.fields.run_as),
		],
		command: (values) => alertCommand(values, alert),
		run: async (values) => {
			/** @type {[string, string | undefined][]} */
			const target = [...TARGET_TEXTS, ...OAUTH_TEXTS].map((name) => [name, optional(values[name])]);
			const body = {
				triggers: triggersOf(values),
				...conditions(withHidden(values, alert)),
				target: values.target,
				run_as: optional(values.run_as),
				...Object.fromEntries(target),
				to: optional(values.to, commaList),
			};
			const answer = await send("PUT", path("alerts/{alert}", alert?.name ?? values.name), {
				body: { ...body, expected_revision: alert?.revision ?? 0 },
			});
			madeKey = answer.signing_key ?? "";
		},
		done: alert ? `Saved ${alert.name}` : "Created the alert",
	});
	if (madeKey) await showSigningKey(madeKey);
}

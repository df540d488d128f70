// SPDX-License-Identifier: Apache-2.0
// Adds or changes a connector. Secrets are never read back, and the command names files in their place.
import { path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { formDialog } from "../../ui/dialog.js";
import { commaList, optional } from "../common.js";

/** @typedef {import("../../ui/form.js").Field} Field */
/** @typedef {import("../../ui/form.js").Values} Values */

const TEXTS = /** @type {const} */ (["secret", "token", "secret_headers", "tls_ca", "tls_cert", "tls_key"]);

/** @type {(url: string) => boolean} */
const hasPassword = (url) => /^[^/]*\/\/[^/?#]*:[^/?#]*@/.test(url);

/** @type {(kind: Api.ConnectorKind, url: string) => boolean} */
const isKindOf = (kind, url) => kind.schemes.some((scheme) => url.startsWith(`${scheme}://`));

/** @type {(kind: Api.ConnectorKind, old: Partial<Api.ConnectorFields>) => Field[]} */
const optionFields = (kind, old) =>
	kind.options.map((option) => ({
		name: `${kind.kind}:${option.name}`,
		label: option.name,
		hint: option.help,
		type: option.choices ? "select" : "text",
		options: option.choices ? [["", option.default ? `Default (${option.default})` : "Default"], ...option.choices.split(" ").map((word) => [word, word])] : undefined,
		value: old.options?.[option.name] ?? "",
		placeholder: option.default,
		half: true,
		advanced: true,
		when: (/** @type {Values} */ values) => isKindOf(kind, values.url),
	}));

/** @type {(text?: string) => Record<string, string>} */
const headersOf = (text = "") =>
	Object.fromEntries(
		text
			.split("\n")
			.filter((line) => line.trim())
			.map((line) => [line.split(":")[0].trim(), line.replace(/^[^:]*:?/, "").trim()]),
	);

/** @type {(headers?: Record<string, string>) => string[]} */
const headerLines = (headers = {}) => Object.entries(headers).map((pair) => pair.join(": ").trim());

/** @type {(kinds: Api.ConnectorKind[], connector?: Api.Connector) => Field[]} */
function connectorFields(kinds, connector) {
	const old = connector?.fields ?? {};
	const kept = (/** @type {string} */ name) => (connector?.secrets?.includes(name) ? "Kept while the URL stays the same" : "");
	const hasHeaders = (/** @type {Values} */ values) => kinds.some((kind) => kind.has_headers && isKindOf(kind, values.url));
	return [
		{
			name: "url",
			label: "URL",
			value: old.url,
			required: true,
			mono: true,
			hint: `Begins with ${kinds.flatMap((kind) => kind.schemes).join(", ")}.`,
			check: (url) => hasPassword(url) && "Give the password as the secret: the URL is shown.",
		},
		{
			name: "secret",
			label: "Secret",
			type: "password",
			autocomplete: "new-password",
			placeholder: kept("secret"),
			hint: "The password, the secret key of S3, or at least 16 characters that sign a webhook.",
		},
		{
			name: "token",
			label: "Token",
			type: "password",
			autocomplete: "new-password",
			placeholder: kept("token"),
			when: (values) => kinds.some((kind) => kind.has_token && isKindOf(kind, values.url)),
		},
		{ name: "headers", label: "Headers", type: "textarea", rows: 2, value: headerLines(old.headers).join("\n"), hint: "One NAME: VALUE on each line.", when: hasHeaders },
		{ name: "secret_headers", label: "Secret headers", type: "textarea", rows: 2, placeholder: kept("secret_headers"), hint: "The same for keys. They are not shown again.", when: hasHeaders },
		{ name: "users", label: "Users who may use it", value: old.users?.join(", "), hint: "Besides management users." },
		...kinds.flatMap((kind) => optionFields(kind, old)),
		{ name: "tls_ca", label: "Certificate authorities (PEM)", type: "textarea", rows: 3, value: old.tls_ca, advanced: true },
		{ name: "tls_cert", label: "Client certificate (PEM)", type: "textarea", rows: 3, value: old.tls_cert, advanced: true },
		{ name: "tls_key", label: "Its private key (PEM)", type: "textarea", rows: 3, placeholder: kept("tls_key"), advanced: true },
	];
}

/** @type {(values: Record<string, string>) => Record<string, string>} */
const optionsOf = (values) =>
	Object.fromEntries(
		Object.entries(values)
			.filter(([name, value]) => name.includes(":") && value)
			.map(([name, value]) => [name.split(":")[1], value]),
	);

/** @type {(values: Values, connector?: Api.Connector) => string} */
function connectorCommand(values, connector) {
	/** @type {Partial<Api.ConnectorFields>} */
	const old = connector?.fields ?? {};
	const removed = Object.fromEntries(Object.keys(old.options ?? {}).map((name) => [name, ""]));
	const changed = TEXTS.filter((name) => (values[name] ?? "") !== (old[name] ?? ""));
	const url = (!hasPassword(values.url) && values.url) || "URL";
	return command(connector ? "connector set" : "connector add", [connector?.name ?? (values.name || "NAME"), url], {
		...Object.fromEntries(changed.map((name) => [`${name.replace("_", "-")}-file`, [values[name] && `${name}.txt`]])),
		option: Object.entries({ ...removed, ...optionsOf(values) }).map((pair) => pair.join("=")),
		header: headerLines({ ...Object.fromEntries(Object.keys(old.headers ?? {}).map((name) => [name, ""])), ...headersOf(values.headers) }),
		"allow-user": commaList(values.users).join(",") || (Boolean(old.users?.length) && [""]),
	});
}

/** @param {Api.ConnectorKind[]} kinds @param {Api.Connector} [connector] the one to change */
export const editConnector = (kinds, connector) =>
	formDialog({
		title: connector ? `Connector ${connector.name}` : "New connector",
		submit: connector ? "Save" : "Create",
		wide: true,
		fields: [!connector && { name: "name", label: "Name", required: true, placeholder: "warehouse" }, ...connectorFields(kinds, connector)],
		command: (values) => connectorCommand(values, connector),
		run: (values) => {
			const texts = Object.fromEntries(TEXTS.map((name) => [name, optional(values[name])]));
			const fields = { url: values.url, options: optionsOf(values), users: commaList(values.users), headers: values.headers?.trim() ? headersOf(values.headers) : undefined, ...texts };
			return send("PUT", path("connectors/{connector}", connector?.name ?? values.name), {
				body: { fields: values.tls_cert ? fields : { ...fields, tls_key: null }, expected_revision: connector?.revision ?? 0 },
			});
		},
		done: connector ? `Saved ${connector.name}` : "Created the connector",
	});

// SPDX-License-Identifier: Apache-2.0
import { getBytes, path, send } from "../../lib/api.js";
import { command, quote } from "../../lib/command.js";
import { formDialog } from "../../ui/dialog.js";
import { act } from "../../ui/toast.js";

/** @param {string} bucket @param {string} key */
export const keyPath = (bucket, key) => path("buckets/{bucket}/keys/{key}", bucket, key);

/** @type {(key: string) => string | undefined} */
const keyProblem = (key) =>
	/^[-/=\w]+(\.[-/=\w]+)*$/.test(key) ? undefined : "Use letters, digits, - / _ = and single dots between them.";

/**
 * Returns a value in the simplest form that a text area keeps exactly: it would turn CR LF into LF.
 * @param {Uint8Array} value @returns {{ source: "text" | "crlf" | "base64", text: string }}
 */
function editable(value) {
	const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(value);
	const isText = !text.includes("\0") && !text.includes("\uFFFD");
	if (isText && !text.includes("\r")) return { source: "text", text };
	if (isText && !/\r(?!\n)|(?<!\r)\n/.test(text)) return { source: "crlf", text: text.replaceAll("\r\n", "\n") };
	return { source: "base64", text: btoa(Array.from(value, (byte) => String.fromCharCode(byte)).join("")) };
}

/** @param {import("../../ui/form.js").Values} values */
const textOf = ({ source, text }) => (source === "crlf" ? text.replaceAll("\n", "\r\n") : text);

/** Returns undefined if the text is not Base64. @param {string} text */
function decoded(text) {
	try {
		return new Blob([Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0))]);
	} catch {
		return undefined;
	}
}

/**
 * Asks for a value, and stores it unless someone else has changed the key meanwhile.
 * @param {import("../../lib/page.js").Page} page
 * @param {string} bucket
 * @param {Api.KeyEntry} [current] without it, the key is new
 * @param {ReturnType<typeof editable>} [draft] the value that the form starts with
 */
function valueDialog(page, bucket, current, draft) {
	const revision = current?.operation === "put" ? current.revision : 0;
	/** @type {(values: import("../../ui/form.js").Values) => string} */
	const keyOf = (values) => current?.key ?? values.key;
	return formDialog({
		title: current ? `New value of ${current.key}` : "New key",
		submit: "Save",
		wide: true,
		fields: [
			{ name: "key", label: "Key", required: true, mono: true, check: keyProblem, when: () => !current },
			{
				name: "source",
				label: "Value from",
				type: "select",
				value: draft?.source,
				options: [
					["text", "Text"],
					["crlf", "Text with CR LF line ends"],
					["base64", "Base64"],
					["file", "A file"],
				],
			},
			{
				name: "text",
				label: "Value",
				type: "textarea",
				mono: true,
				value: draft?.text,
				when: (values) => values.source !== "file",
				check: (text, { source }) => source === "base64" && !decoded(text) && "This is not Base64.",
			},
			{ name: "file", label: "File", type: "file", required: true, when: (values) => values.source === "file" },
		],
		command: (values) => {
			const target = [bucket, keyOf(values) || "KEY"];
			const put = command("kv put", target);
			if (values.source === "file") return `${put} <${quote(values.file?.name ?? "FILE")}`;
			return `printf %s ${quote(textOf(values))} | ${values.source === "base64" ? "base64 -d | " : ""}${put}`;
		},
		run: async (values) => {
			const raw = values.file ?? (values.source === "base64" ? decoded(values.text) : textOf(values));
			await send("PUT", keyPath(bucket, keyOf(values)), { query: { revision }, raw });
			page.setQuery({ key: keyOf(values), revision: null });
		},
		done: "Saved the value",
	});
}

/** @type {(page: import("../../lib/page.js").Page, bucket: string) => Promise<boolean>} */
export const addKey = (page, bucket) => valueDialog(page, bucket);

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {string} bucket
 * @param {Api.KeyEntry} current
 * @param {Api.KeyEntry} shown the history has only its beginning, so it is read again
 */
export const editKey = (page, bucket, current, shown) =>
	act(async () => {
		const route = path("buckets/{bucket}/values/{key}", bucket, shown.key);
		const value = shown.operation === "put" && (await getBytes(route, { revision: shown.revision }, page.signal));
		await valueDialog(page, bucket, current, value ? editable(value) : undefined);
	});

/** @type {(bucket: string, key: string) => Promise<boolean>} */
export const deleteKey = (bucket, key) =>
	formDialog({
		title: `Delete ${key}?`,
		description: "Clients no longer find the key. Its earlier values stay in the history, as far as the bucket keeps one.",
		submit: "Delete",
		danger: true,
		fields: [{ name: "purge", label: "Also remove its history", type: "checkbox" }],
		command: (values) => command("kv rm", [bucket, key], { purge: Boolean(values.purge) }),
		run: (values) => send("DELETE", keyPath(bucket, key), { query: { purge: values.purge } }),
		done: `Deleted ${key}`,
	});

// SPDX-License-Identifier: Apache-2.0
import { get, path, send } from "../../lib/api.js";
import { command, quote } from "../../lib/command.js";
import { formDialog } from "../../ui/dialog.js";

/** @param {string} bucket @param {string} key */
export const keyPath = (bucket, key) => path("buckets/{bucket}/keys/{key}", bucket, key);

/** @type {(key: string) => string | undefined} */
const keyProblem = (key) =>
	/^[-/=\w]+(\.[-/=\w]+)*$/.test(key) ? undefined : "Use letters, digits, - / _ = and single dots between them.";

/**
 * Asks for a value, and stores it unless someone else has changed the key meanwhile.
 * @param {import("../../lib/page.js").Page} page
 * @param {string} bucket
 * @param {Api.KeyEntry} [current] without it, the key is new
 * @param {Api.KeyEntry} [draft] the value that the form starts with
 */
function valueDialog(page, bucket, current, draft) {
	const revision = current?.operation === "put" ? current.revision : 0;
	// A text area would turn CR LF into LF.
	const isText = !draft || (draft.encoding === "utf8" && !draft.payload.includes("\r"));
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
				value: isText ? "text" : "file",
				options: [
					["text", "Text"],
					["file", "A file"],
				],
			},
			{
				name: "text",
				label: "Value",
				type: "textarea",
				mono: true,
				value: isText ? draft?.payload : "",
				when: (values) => values.source === "text",
			},
			{ name: "file", label: "File", type: "file", required: true, when: (values) => values.source === "file" },
		],
		command: (values) => {
			const target = [bucket, keyOf(values) || "KEY"];
			const put = command("kv put", target);
			return values.source === "file"
				? `${put} <${quote(values.file?.name ?? "FILE")}`
				: `printf %s ${quote(values.text ?? "")} | ${put}`;
		},
		run: async (values) => {
			await send("PUT", keyPath(bucket, keyOf(values)), { query: { revision }, raw: values.file ?? values.text });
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
export async function editKey(page, bucket, current, shown) {
	const draft = shown.operation === "put" ? await get(keyPath(bucket, shown.key), { revision: shown.revision }) : undefined;
	return valueDialog(page, bucket, current, draft);
}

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

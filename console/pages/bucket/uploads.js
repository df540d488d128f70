// SPDX-License-Identifier: Apache-2.0
// Uploads to object stores. They continue while the user looks at other pages.
import { path, send } from "../../lib/api.js";
import { h, redraw } from "../../lib/dom.js";
import { bytes } from "../../lib/format.js";
import { button } from "../../ui/controls.js";
import { formDialog } from "../../ui/dialog.js";
import { card, meter, notice } from "../../ui/layout.js";
import { errorText, toast } from "../../ui/toast.js";
import { optional } from "../common.js";
import { natsCommand } from "./stores.js";

/** @typedef {{store: string, name: string, size: number, sent: number, error?: string, stop: AbortController}} Upload */

/** @type {Set<Upload>} Those that run, or have failed. */
const uploads = new Set();

addEventListener("beforeunload", (event) => {
	if ([...uploads].some((upload) => !upload.error)) event.preventDefault();
});

/** @type {(store: string, values: import("../../ui/form.js").Values) => string} */
const putCommand = (store, { file, name, description }) =>
	natsCommand("object put", [store, file?.name ?? "FILE"], { name: optional(name), description: optional(description), force: true });

/**
 * @param {string} store
 * @param {import("../../ui/form.js").Values} values
 */
async function run(store, values) {
	if (!values.file) return;
	/** @type {Upload} */
	const upload = { store, name: values.name || values.file.name, size: values.file.size, sent: 0, stop: new AbortController() };
	uploads.add(upload);
	try {
		await send("PUT", path("object-stores/{store}/objects/{name}", store, upload.name), {
			query: { description: optional(values.description) },
			raw: values.file,
			signal: upload.stop.signal,
			onProgress: (sent) => {
				upload.sent = sent;
				redraw();
			},
		});
		toast(`Uploaded ${upload.name}`, { tone: "good", command: putCommand(store, values) });
	} catch (error) {
		if (!upload.stop.signal.aborted) {
			upload.error = errorText(error);
			toast(`${upload.name} was not uploaded to ${store}. ${upload.error}`, { tone: "bad" });
		}
	}
	if (!upload.error) uploads.delete(upload);
	redraw();
}

/** @param {string} store */
export const uploadObject = (store) =>
	formDialog({
		title: `Upload to ${store}`,
		description: "An object with the same name is replaced.",
		submit: "Upload",
		fields: [
			{ name: "file", label: "File", type: "file", required: true },
			{ name: "name", label: "Name", placeholder: "The name of the file" },
			{ name: "description", label: "Description" },
		],
		command: (values) => putCommand(store, values),
		run: async (values) => void run(store, values),
	});

/** @param {Upload} upload */
function progress(upload) {
	if (upload.error) {
		const dismiss = button("Dismiss", { small: true, onclick: () => uploads.delete(upload) });
		return notice("bad", `${upload.name} was not uploaded`, h("div.spread", upload.error, dismiss));
	}
	return card(
		{},
		h(
			"div.progress",
			h(
				"div.spread",
				h("span.strong.break", `Uploading ${upload.name}`),
				h(
					"span.row",
					h("span.muted", upload.sent < upload.size ? `${bytes(upload.sent)} of ${bytes(upload.size)}` : "Writing to disk"),
					button("Cancel", { small: true, onclick: () => upload.stop.abort() }),
				),
			),
			meter(upload.sent / (upload.size || 1), `Upload of ${upload.name}`, "accent"),
		),
	);
}

/** @param {string} store */
export const uploadProgress = (store) => [...uploads].filter((upload) => upload.store === store).map(progress);

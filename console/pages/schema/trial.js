// SPDX-License-Identifier: Apache-2.0
// Checks messages against a schema without storing anything: those of a station, or one that the user gives.
import { path, send, url } from "../../lib/api.js";
import { command, quote } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { count, plural } from "../../lib/format.js";
import { can } from "../../lib/session.js";
import { commandLine } from "../../ui/code.js";
import { button } from "../../ui/controls.js";
import { createForm } from "../../ui/form.js";
import { card, notice } from "../../ui/layout.js";
import { payloadPreview } from "../../ui/payload.js";
import { errorText } from "../../ui/toast.js";
import { messageHref, qualified, stationNames } from "../common.js";

const TRIAL_MESSAGES = 1000;
const FAILURES_SHOWN = 20;

/** @typedef {import("../../lib/dom.js").View} View */
/** @typedef {{version?: number, content?: string, schema_type?: string, message?: string}} Candidate */

/** @type {(failure: {path?: string, reason?: string}) => View} */
const violation = (failure) => [failure.path && [h("code", failure.path), " "], failure.reason];

/**
 * Makes a card that tries a version, or a text that is not stored yet, on the newest messages of a station.
 * @param {string} [station] the first choice
 */
export function createTrial(station) {
	const form = createForm([{ name: "station", label: "Station", value: station, required: true, suggest: stationNames }]);
	/** @type {{of: string, station: string, checked: number, invalid: number, failures: Api.Trial["failures"], next?: string, remaining: number} | undefined} */
	let result;
	let problem = "";
	let isRunning = false;

	/** @type {(schema: string, candidate: Candidate, earlier?: typeof result) => Promise<void>} */
	async function run(schema, candidate, earlier) {
		if (isRunning || !form.isValid()) return;
		const body = { station: earlier?.station ?? form.values.station, ...candidate, limit: TRIAL_MESSAGES, cursor: earlier?.next };
		isRunning = true;
		problem = "";
		try {
			const answer = await send("POST", path("schemas/{schema}/trial", schema), { body });
			result = {
				of: JSON.stringify(candidate),
				station: body.station,
				checked: (earlier?.checked ?? 0) + answer.checked,
				invalid: (earlier?.invalid ?? 0) + answer.invalid,
				failures: [...(earlier?.failures ?? []), ...answer.failures].slice(0, FAILURES_SHOWN),
				next: answer.is_end ? undefined : answer.next,
				remaining: answer.remaining,
			};
		} catch (error) {
			problem = errorText(error);
			result = earlier;
		}
		isRunning = false;
	}

	/** @param {NonNullable<typeof result>} outcome */
	function report({ station: name, checked, invalid, failures }) {
		if (!checked) return notice("info", `${name} has no messages`);
		if (!invalid) return notice("good", checked === 1 ? "The message matches" : `All ${count(checked)} messages match`);
		/** @param {Api.Trial["failures"][number]} failure */
		const entry = (failure) =>
			h(
				"li",
				h(
					"div",
					h("a.name", { href: messageHref({ ...failure, station: name }) }, qualified(failure.partition, failure.seq)),
					" ",
					violation(failure),
				),
				payloadPreview(failure),
			);
		return [
			notice(
				"bad",
				`${count(invalid)} of ${plural(checked, "message")} would be rejected`,
				invalid > failures.length && `These are the newest ${failures.length}.`,
			),
			h("ul.violations", { tabindex: 0, "aria-label": "Messages that do not match" }, failures.map(entry)),
		];
	}

	/** @type {(schema: string, candidate: Candidate) => View} */
	const view = (schema, candidate) => {
		const current = result?.of === JSON.stringify(candidate) ? result : undefined;
		const onsubmit = (/** @type {Event} */ event) => (event.preventDefault(), run(schema, candidate));
		const body = JSON.stringify({ station: form.values.station || "STATION", ...candidate, limit: TRIAL_MESSAGES });
		const address = new URL(url(path("schemas/{schema}/trial", schema)), location.href).href;
		return card(
			{ title: "Trial on stored messages", description: "Checks the newest messages of a station, and changes nothing." },
			h(
				"div.stack",
				h(
					"form.inline-form",
					{ novalidate: true, onsubmit },
					form.view(),
					button("Run the trial", { type: "submit", icon: "play", "aria-busy": isRunning }),
				),
				h("div.stack.results", { role: "status" }, problem && notice("bad", "", problem), current && report(current)),
				current?.next &&
					h(
						"div",
						button(`Check older messages (${count(current.remaining)} left)`, {
							onclick: () => run(schema, candidate, current),
						}),
					),
				candidate.version && commandLine(`curl -u USER ${quote(address)} --json ${quote(body)}`),
			),
		);
	};
	return can("read") ? view : () => null;
}

/** Makes a card that checks one message against a stored version. */
export function createCheck() {
	const form = createForm([
		{
			name: "source",
			label: "Message from",
			type: "select",
			options: [
				["text", "Text"],
				["file", "A file"],
			],
		},
		{ name: "text", label: "Message", type: "textarea", mono: true, when: (values) => values.source === "text" },
		{ name: "file", label: "File", type: "file", required: true, when: (values) => values.source === "file" },
	]);
	/** @type {{raw: unknown, version: number, view: View} | undefined} */
	let result;

	/** @type {(schema: string, version: number) => View} */
	const view = (schema, version) => {
		const { source, text, file } = form.values;
		const raw = file ?? text;
		/** @param {Event} event */
		async function onsubmit(event) {
			event.preventDefault();
			if (!form.isValid()) return;
			const outcome = await send("POST", path("schemas/{schema}/check", schema), { query: { version }, raw }).then(
				(answer) =>
					answer.valid ? notice("good", "The message matches") : notice("bad", "The message does not match", violation(answer)),
				(error) => notice("bad", "", errorText(error)),
			);
			result = { raw, version, view: outcome };
		}
		const options = { file: source === "file" && (file?.name ?? "FILE"), "schema-version": version };
		return card(
			{ title: "Check a message", description: "The message is not stored." },
			h(
				"form.stack",
				{ novalidate: true, onsubmit },
				form.view(),
				h("div", button("Check", { type: "submit", icon: "check" })),
				h("div.results", { role: "status" }, result && result.raw === raw && result.version === version && result.view),
				commandLine(command("schema check", [schema, source === "text" ? text || "TEXT" : null], options)),
			),
		);
	};
	return view;
}

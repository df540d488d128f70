// SPDX-License-Identifier: Apache-2.0
// The first run: create a station, send a message, see it arrive, and copy the code that does the same.

import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h, whenDrawn } from "../lib/dom.js";
import { href } from "../lib/router.js";
import { commandLine } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { createForm } from "../ui/form.js";
import { icon, logo } from "../ui/icons.js";
import { notice, status, timeAgo } from "../ui/layout.js";
import { payloadPreview } from "../ui/payload.js";
import { failure } from "../ui/states.js";
import { errorText } from "../ui/toast.js";
import { NAME_FIELD } from "./station/actions.js";
import { messageLink, placeOf } from "./station/describe.js";
import { checkSize } from "./station/produce.js";
import { snippets } from "./station/snippets.js";

/** @typedef {import("../lib/dom.js").View} View */

const REFRESH = { every: 1000 };
const ABOUT_STATIONS = "This station keeps its messages, read or not. For jobs, create a work queue on the Stations page.";

/** @param {number} number @param {"done" | "current" | "later"} state @param {string} title @param {View} text @param {View[]} children */
function step(number, state, title, text, ...children) {
	return h(
		"li.step",
		{ class: state, "aria-current": state === "current" && "step" },
		h("span.step-number", { "aria-hidden": true }, state === "done" ? icon("check") : number),
		h("div.step-content", h("div", h("h2", title), h("p.muted", text)), state !== "later" && children),
	);
}

/**
 * Returns the view of a form with one button.
 * @param {import("../ui/form.js").Field} field @param {string} label @param {(value: string) => string} line @param {(value: string) => Promise<unknown>} run
 */
function stepForm(field, label, line, run) {
	const form = createForm([field]);
	let problem = "";
	let isRunning = false;
	/** @param {Event} event */
	async function onsubmit(event) {
		event.preventDefault();
		if (isRunning) return;
		problem = "";
		if (!form.isValid()) return;
		isRunning = true;
		problem = await run(form.values[field.name]).then(() => "", errorText);
		isRunning = false;
	}
	const mounted = (/** @type {Element} */ element) => whenDrawn(() => element.querySelector("input")?.focus({ preventScroll: true }));
	return () =>
		h(
			"form.card.step-form",
			{ novalidate: true, onsubmit, mounted },
			h("div.step-fields", form.view(), button(label, { type: "submit", kind: "primary", "aria-busy": isRunning })),
			problem && h("div", { role: "alert" }, notice("bad", "", problem)),
			commandLine(line(form.values[field.name])),
		);
}

/** @param {Api.Station} station @param {Api.Message[]} messages */
function arrivals(station, messages) {
	const row = (/** @type {Api.Message} */ message) =>
		h(
			"a.message-row",
			{ key: placeOf(message, station), href: messageLink(station.station, message) },
			h("span.place", placeOf(message, station)),
			payloadPreview(message),
			h("span.muted.small.numeric", timeAgo(message.time)),
		);
	const waiting = status(messages.length ? "Waiting for more" : "Waiting for the first message", "accent");
	return h("div.card.arrivals", h("div", { role: "log", "aria-label": "Messages" }, messages.map(row)), h("p.live.muted", waiting));
}

/** @param {import("../lib/page.js").Page} page */
export default function startPage(page) {
	document.title = "Get started · Thebes";
	const creating = stepForm({ ...NAME_FIELD, value: "orders" }, "Create station", (name) => command("station add", [name || "NAME"]), async (name) => {
		page.setQuery({ station: (await send("POST", "stations", { body: { name } })).station });
	});
	const sending = stepForm(
		{ name: "payload", label: "Payload", value: '{"order": 1, "total": 49.90}', mono: true, check: checkSize },
		"Send message",
		(payload) => command("produce", [page.query.station, payload]),
		(payload) => send("POST", path("stations/{station}/messages", page.query.station), { raw: payload }),
	);
	return () => {
		const name = page.query.station;
		const resource = name ? page.get(path("stations/{station}", name), undefined, { every: 0 }) : undefined;
		const station = resource?.data;
		const messages = (station && page.get(path("stations/{station}/messages", name), { limit: 4, payload_bytes: 200 }, REFRESH).data?.messages) ?? [];
		const hasArrived = messages.length > 0;
		const afterCreation = !station ? "later" : hasArrived ? "done" : "current";
		const created = ["The station ", h("a", { href: href`/stations/${name}` }, name), " is ready."];
		return h(
			"div.start",
			h("header.welcome", h("h1", "Welcome to Thebes"), h("p", "Store your first message, and connect your own program. It takes a minute."), logo()),
			resource?.error && !station && failure(resource.error),
			h(
				"ol.steps",
				step(1, station ? "done" : "current", "Create a station", station ? created : ABOUT_STATIONS, !station && creating()),
				step(2, afterCreation, "Send a message", "It is synced to disk before the server confirms it.", station && sending()),
				step(3, afterCreation, "See it arrive", "Looking at a message does not consume it.", station && arrivals(station, messages)),
				step(
					4,
					hasArrived ? "current" : "later",
					"Use it from your code",
					"Over HTTP, or with any NATS client.",
					station && snippets(station, { language: page.query.code, takesJobs: Boolean(page.query.consume) }, ({ language, takesJobs }) =>
						page.setQuery({ code: language, consume: takesJobs ? "yes" : undefined }, { replace: true })),
					h("div.row", button(`Open ${name}`, { kind: "primary", href: href`/stations/${name}` }), button("Go to the overview", { href: "#/" })),
				),
			),
		);
	};
}

// SPDX-License-Identifier: Apache-2.0
// The first run: create a queue and run a job, or a station and store a message. Then copy the code that does the same.

import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h, whenDrawn } from "../lib/dom.js";
import { commandLine } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { createForm } from "../ui/form.js";
import { icon, logo } from "../ui/icons.js";
import { notice, status, tiles, timeAgo } from "../ui/layout.js";
import { payloadPreview } from "../ui/payload.js";
import { failure } from "../ui/states.js";
import { errorText } from "../ui/toast.js";
import { queueHref, stationHref } from "./common.js";
import { jobTile } from "./group/job-states.js";
import { workCommand } from "./queue/parts.js";
import { NAME_FIELD } from "./station/actions.js";
import { messageLink, placeOf } from "./station/describe.js";
import { checkSize } from "./station/produce.js";
import { snippets } from "./station/snippets.js";

/** @typedef {import("../lib/dom.js").View} View */
/** @typedef {import("../lib/page.js").Page} Page */

const REFRESH = { every: 1000 };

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

/** @param {Page} page @param {Api.Station | undefined} station @param {boolean} isReached @param {string} link */
function codeStep(page, station, isReached, link) {
	return step(
		4,
		isReached ? "current" : "later",
		"Use it from your code",
		"Over HTTP, or with any NATS client.",
		station && snippets(station, { language: page.query.code, takesJobs: Boolean(page.query.consume) }, ({ language, takesJobs }) =>
			page.setQuery({ code: language, consume: takesJobs ? "yes" : undefined }, { replace: true })),
		h("div.row", button(`Open ${station?.station}`, { kind: "primary", href: link }), button("Go to the overview", { href: "#/" })),
	);
}

/** @param {Page} page @returns {(station: Api.Station | undefined) => View} */
function queueSteps(page) {
	const creating = stepForm({ ...NAME_FIELD, value: "mails" }, "Create queue", (name) => command("queue add", [name || "NAME"]), async (name) => {
		page.setQuery({ queue: (await send("POST", "queues", { body: { name, create_only: true } })).queue });
	});
	const adding = stepForm(
		{ name: "payload", label: "Payload", value: '{"to": "ada@example.com"}', mono: true, check: checkSize },
		"Add job",
		(payload) => command("job add", [page.query.queue, payload]),
		(payload) => send("POST", path("stations/{station}/messages", page.query.queue), { raw: payload }),
	);
	return (station) => {
		const name = page.query.queue;
		const jobs = (station && page.get(path("queues/{queue}", name), undefined, REFRESH).data?.jobs) ?? {};
		const hasJobs = Object.values(jobs).some(Boolean);
		const created = ["The queue ", h("a", { href: queueHref(name) }, name), " is ready."];
		const about = ["A queue keeps each job until a worker has done it. For events that many programs read, ",
			h("a", { href: "#/start?kind=station" }, "start with a station"), "."];
		const counters = /** @type {const} */ (["waiting", "running", "completed"]).map((state) => jobTile(jobs, state));
		return [
			step(1, station ? "done" : "current", "Create a queue", station ? created : about, !station && creating()),
			step(2, !station ? "later" : hasJobs ? "done" : "current", "Add a job", "It is synced to disk before the server confirms it.", station && adding()),
			step(3, !hasJobs ? "later" : jobs.completed ? "done" : "current", "Run a worker",
				"This one prints each job. Your own program gets the job on its standard input, and exit code 0 completes it.",
				station && [commandLine(workCommand(name, "cat")), tiles(counters)]),
			codeStep(page, station, hasJobs, queueHref(name)),
		];
	};
}

/** @param {Page} page @returns {(station: Api.Station | undefined) => View} */
function stationSteps(page) {
	const creating = stepForm({ ...NAME_FIELD, value: "orders" }, "Create station", (name) => command("station add", [name || "NAME"]), async (name) => {
		page.setQuery({ station: (await send("POST", "stations", { body: { name, create_only: true } })).station });
	});
	const sending = stepForm(
		{ name: "payload", label: "Payload", value: '{"order": 1, "total": 49.90}', mono: true, check: checkSize },
		"Send message",
		(payload) => command("produce", [page.query.station, payload]),
		(payload) => send("POST", path("stations/{station}/messages", page.query.station), { raw: payload }),
	);
	return (station) => {
		const name = page.query.station;
		const messages = (station && page.get(path("stations/{station}/messages", name), { limit: 4, payload_bytes: 200 }, REFRESH).data?.messages) ?? [];
		const hasArrived = messages.length > 0;
		const afterCreation = !station ? "later" : hasArrived ? "done" : "current";
		const created = ["The station ", h("a", { href: stationHref(name) }, name), " is ready."];
		const about = ["A station keeps its messages, read or not. For background jobs, ", h("a", { href: "#/start" }, "start with a queue"), "."];
		return [
			step(1, station ? "done" : "current", "Create a station", station ? created : about, !station && creating()),
			step(2, afterCreation, "Send a message", "It is synced to disk before the server confirms it.", station && sending()),
			step(3, afterCreation, "See it arrive", "Looking at a message does not consume it.", station && arrivals(station, messages)),
			codeStep(page, station, hasArrived, stationHref(name)),
		];
	};
}

/** @param {Page} page */
export default function startPage(page) {
	document.title = "Get started · Thebes";
	const ofQueue = queueSteps(page);
	const ofStation = stationSteps(page);
	return () => {
		const isStation = Boolean(page.query.station) || page.query.kind === "station";
		const name = isStation ? page.query.station : page.query.queue;
		const resource = name ? page.get(path("stations/{station}", name), undefined, { every: 0 }) : undefined;
		const aim = `${isStation ? "Store your first message" : "Run your first job"}, and connect your own program. It takes a minute.`;
		return h(
			"div.start",
			h("header.welcome", h("h1", "Welcome to Thebes"), h("p", aim), logo()),
			resource?.error && !resource.data && failure(resource.error),
			h("ol.steps", { key: isStation ? "station" : "queue" }, (isStation ? ofStation : ofQueue)(resource?.data)),
		);
	};
}

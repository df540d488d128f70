// SPDX-License-Identifier: Apache-2.0
// The journey of a message: where it came from, what each group has done with it, and the messages that it led to.
import { path } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, count, dateTime, plural } from "../lib/format.js";
import { href } from "../lib/router.js";
import { commandLine, inlineCode } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { card, facts, notice, pageHeader, status } from "../ui/layout.js";
import { loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { tree } from "../ui/tree.js";
import { clientName, deadLettersHref, groupHref, journeyHref, messageHref, none, qualified, stationHref } from "./common.js";
import { connectorNode, flowHref, isConnector } from "./flow/describe.js";
import { jobState } from "./group/job-states.js";

const SEARCH_DEFAULT = 100_000;
const GROUPS_DRAWN = 12;

/** @typedef {import("../ui/layout.js").Tone} Tone */
/** @typedef {import("../ui/tree.js").TreeNode} TreeNode */

/** @type {Record<string, [string, Tone?]>} */
const STATES = {
	delayed: ["Delayed", "info"],
	waiting: ["Not delivered yet"],
	pending: ["Delivered, no ack yet", "warn"],
	acknowledged: ["Acknowledged", "good"],
	dead_letter: ["Dead letter", "bad"],
	resent: ["Resent, no ack yet", "warn"],
	given_up: ["Given up", "bad"],
	delivered: ["Delivered", "good"],
	filtered: ["Excluded by the filter"],
	skipped: ["Skipped"],
	missed: ["Missed", "bad"],
	possibly_missed: ["Possibly missed", "warn"],
	finished: ["Finished", "good"],
};

/** @type {Record<string, string>} */
const VIA = {
	republish: "Republished",
	copy_to: "Dead letter, copied",
	dls_copy: "Dead letter, copied",
	dls_resend: "Dead letter, resent",
	flow: "Written by a flow",
	cause: "By an application",
	trace: "Later in the trace",
};

/** @type {(group: {state: string, job_state?: string}) => [string, Tone?]} */
const stateOf = ({ state, job_state }) => (job_state && job_state !== "gone" && state === "pending" ? jobState(job_state) : (STATES[state] ?? [state]));

/** @type {(place: {stream?: string, seq?: number}) => string} */
const idOf = (place) => `${place.stream} ${place.seq}`;

/** @type {(message: Api.JourneyMessage, letter: {id: number}) => string} */
const letterHref = (message, letter) => deadLettersHref(message.station, { id: qualified(message.partition, letter.id) });

/** @type {(message: Api.JourneyMessage, group: Api.JourneyGroup) => TreeNode} */
function groupNode(message, group) {
	const [state, tone] = stateOf(group);
	const { dead_letter: letter, flow } = group;
	return {
		kind: flow ? "Flow" : group.temporary ? "Temporary consumer" : "Group",
		icon: letter ? "dead-letter" : flow ? "flow" : "group",
		title: flow?.name ?? group.group,
		detail: group.state === "dead_letter" && letter?.reason ? `${state}: ${letter.reason_line ?? letter.reason}` : state,
		tone,
		href: letter ? letterHref(message, letter) : flow ? flowHref(flow.name) : groupHref(message.station, group.group),
		children: flow?.to && isConnector(flow.to) ? [{ ...connectorNode([flow.to]), detail: "The flow's target", faint: true }] : [],
	};
}

/**
 * Finds the flow that has written a copy. The copy does not name it, so it is known only if one flow can have that target.
 * @param {Api.JourneyGroup[]} groups
 * @param {Api.JourneyMessage} copy
 * @returns {number} an index of `groups`, or -1
 */
function writerOf(groups, copy) {
	/** @type {(place?: string) => boolean} */
	const leadsThere = (place = "") =>
		!isConnector(place) && (place.includes("{") || place === copy.stream || place.toLowerCase() === copy.station.toLowerCase());
	const writers = groups.filter(({ flow }) => flow && (leadsThere(flow.to) || leadsThere(flow.else)));
	return writers.length === 1 ? groups.indexOf(writers[0]) : -1;
}

/**
 * Arranges the messages of a trace as a tree, whose root is the origin of the first one.
 * @param {Api.JourneyMessage[]} messages
 * @returns {TreeNode}
 */
function journeyTree(messages) {
	const known = new Map(messages.map((message) => [idOf(message), message]));
	/** @type {Set<string>} */
	const drawn = new Set();

	/** @type {(message: Api.JourneyMessage, via?: string) => TreeNode} */
	function messageNode(message, via) {
		drawn.add(idOf(message));
		const groups = message.groups ?? [];
		const more = Math.max(0, groups.length - GROUPS_DRAWN) + (message.more_groups ?? 0);
		// A search for copies may end before it finds one that names this message as its source.
		const copies = [...(message.led_to ?? []), ...messages.filter((each) => each.came_from && idOf(each.came_from) === idOf(message))];
		const problem =
			message.error?.description ??
			{ removed: "No longer stored", dead_letter: "Kept only as a dead letter" }[/** @type {string} */ (message.state)];
		/** @type {TreeNode[]} */
		const children = groups.slice(0, GROUPS_DRAWN).map((group) => groupNode(message, group));
		if (more) children.push({ kind: "Groups", icon: "group", title: `${count(more)} more`, faint: true });
		for (const copy of copies) {
			if (drawn.has(idOf(copy))) continue;
			const way = "via" in copy ? copy.via : copy.came_from?.via;
			const writer = way === "flow" ? writerOf(groups, copy) : -1;
			const siblings = (writer >= 0 && writer < GROUPS_DRAWN && children[writer].children) || children;
			siblings.push(messageNode(known.get(idOf(copy)) ?? copy, way));
		}
		return {
			kind: via ? (VIA[via] ?? via) : message.from_connectors ? "Inbox" : "Stored",
			icon: "station",
			title: message.station,
			detail: problem ?? `Message ${qualified(message.partition > 1 ? message.partition : 0, message.seq)}`,
			tone: message.state === "dead_letter" ? "bad" : "accent",
			faint: message.state === "removed",
			current: message === messages[0],
			href: message === messages[0] ? undefined : journeyHref(message),
			children,
		};
	}

	let origin = messages[0];
	for (let steps = 0; steps < messages.length && origin.came_from; steps++)
		origin = known.get(idOf(origin.came_from)) ?? origin;
	const { came_from: source, producer } = origin;
	const children = [messageNode(origin, source?.via)];
	if (source?.hidden) return { kind: "Source", icon: "lock", title: "A station that you may not read", faint: true, children };
	if (source?.removed) return { kind: "Source", icon: "station", title: "A removed station", faint: true, children };
	if (source?.station && source.seq)
		return {
			kind: "Source",
			icon: "station",
			title: source.station,
			detail: `Message ${source.seq}`,
			href: journeyHref({ station: source.station, partition: source.partition, seq: source.seq }),
			children,
		};
	if (origin.from_connectors) return { ...connectorNode(origin.from_connectors), children };
	if (!producer) return { kind: "Producer", icon: "client", title: "Not recorded", faint: true, children };
	return { kind: "Producer", icon: "client", title: clientName(producer), detail: producer.address, children };
}

/** @param {Api.JourneyMessage} message */
const groupTable = (message) =>
	table({
		label: "Groups",
		rows: message.groups ?? [],
		key: (group) => group.group,
		columns: [
			{ title: "Group", cell: (group) => h("a.name", { href: groupHref(message.station, group.group) }, group.group) },
			{
				title: "State",
				grow: true,
				cell: (group) => [
					status(...stateOf(group)),
					group.dead_letter &&
						h(
							"div.small.wraps",
							h("a", { href: letterHref(message, group.dead_letter) }, group.dead_letter.reason_line || group.dead_letter.reason || group.dead_letter.cause),
						),
					group.member && h("div.small.muted.wraps", `to ${clientName(group.member)}, ${dateTime(group.last_delivery)}`),
					group.due && h("div.small.muted.wraps", `due ${dateTime(group.due)}`),
					group.last_error && !group.dead_letter && h("div.small.wraps", { title: group.last_error }, group.last_error_line ?? group.last_error),
				],
			},
			{ title: "Deliveries", cell: (group) => (group.deliveries ? count(group.deliveries) : none()), numeric: true, wide: true },
		],
		empty: h("p.all-clear", message.state === "dead_letter" ? "No group received this message." : "The station has no groups."),
	});

/** @param {import("../lib/page.js").Page} page */
export default function journeyPage(page) {
	const { station, seq } = page.params;

	/** @param {Api.JourneyMessage} message */
	function details(message) {
		const { producer, dead_letter: letter } = message;
		const unrecorded = message.lineage
			? "Not recorded"
			: ["Not recorded. To record producers: ", inlineCode(command("station set", [station], { lineage: true }))];
		return h(
			"div.stack",
			facts([
				message.time ? ["Stored", dateTime(message.time)] : ["State", "No longer stored"],
				message.due ? ["Delayed until", dateTime(message.due)] : null,
				message.subject ? ["Subject", h("span.mono.break", message.subject)] : null,
				message.time ? ["Payload", bytes(message.payload_bytes)] : null,
				(message.came_from && !producer) || message.from_connectors || !message.time
					? null
					: [
							"Producer",
							producer
								? [producer.client, producer.user && `user ${producer.user}`, producer.address].filter(Boolean).join(", ")
								: unrecorded,
						],
				message.trace_id ? ["Trace id", h("span.mono.break", message.trace_id)] : null,
				letter ? ["Dead letter", h("a", { href: letterHref(message, letter) }, letter.reason_line || letter.reason || letter.cause)] : null,
			]),
			commandLine(command("trace", [station, qualified(message.partition, message.seq)], { search: page.query.search })),
		);
	}

	/** @param {Api.JourneyMessage[]} messages */
	function unsearched(messages) {
		const rests = messages.flatMap((message) => message.not_searched ?? []);
		const further = page.link({ search: 10 * Number(page.query.search ?? SEARCH_DEFAULT) });
		/** @param {Api.JourneyGap} rest */
		const line = (rest) => h("div", `${rest.station}: ${rest.error?.description ?? `not searched from message ${rest.from} on`}`);
		const lines = rests.map(line);
		if (messages.some((message) => message.partial_search)) lines.push(h("div", "Messages that are far from these were not searched."));
		return lines.length > 0 && notice("warn", "There may be more copies", lines, h("a", { href: further }, "Search ten times as far"));
	}

	return () => {
		const { partition, search } = page.query;
		// A trace may search many messages, so it is repeated less often than other requests.
		const journey = page.get(path("stations/{station}/messages/{seq}/journey", station, seq), { partition, search }, { every: 10_000 });
		const [first, ...related] = journey.data?.messages ?? [];
		return [
			pageHeader({
				title: `Journey of message ${seq}`,
				crumbs: [
					["Stations", href`/stations`],
					[station, stationHref(station)],
				],
				description: first && [
					first.partition > 0 && `Partition ${first.partition} of `,
					station,
					related.length > 0 && `, with ${plural(related.length, "related message")}`,
				],
				actions: [
					button("Refresh", { icon: "refresh", onclick: () => journey.reload() }),
					first?.state === "stored" && button("Open the message", { icon: "message", href: messageHref(first) }),
				],
			}),
			loaded(journey, ({ messages }) => [
				unsearched(messages),
				h("section.canvas", { "aria-label": "Picture of the journey", tabindex: 0 }, tree(journeyTree(messages))),
				h(
					"div.columns",
					card({ title: "Message" }, details(first)),
					card({ title: "Groups", count: first.groups?.length, flush: true }, groupTable(first)),
				),
			]),
		];
	};
}

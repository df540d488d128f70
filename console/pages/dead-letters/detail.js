// SPDX-License-Identifier: Apache-2.0
// One dead letter: why it failed, and its message.
import { path, url } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { count, dateTime } from "../../lib/format.js";
import { commandLine } from "../../ui/code.js";
import { button } from "../../ui/controls.js";
import { badge, card, facts, notice } from "../../ui/layout.js";
import { headerList, payloadViewer } from "../../ui/payload.js";
import { loaded } from "../../ui/states.js";
import { detailPane, groupHref, journeyHref, tabHref } from "../common.js";
import { copy, drop, resend } from "./actions.js";
import { letterRights } from "./rights.js";

/** @type {Record<string, {label: string, tone: import("../../ui/layout.js").Tone, hint: string, sentence: string}>} */
export const CAUSES = {
	refused: { label: "Refused", tone: "bad", hint: "by a member, or given up by a user", sentence: "A member refused the message, or a user gave it up" },
	max_deliver: { label: "Out of retries", tone: "warn", hint: "after the last delivery", sentence: "The last delivery was not acknowledged" },
	schema: { label: "Invalid", tone: "accent", hint: "violates the schema", sentence: "The message violates the schema" },
	expired: {
		label: "Expired",
		tone: "info",
		hint: "removed before its ack",
		sentence: "The retention removed the message before its ack",
	},
};

/** @type {(cause: string) => import("../../lib/dom.js").View} */
export const causeBadge = (cause) => badge(CAUSES[cause]?.label ?? cause, CAUSES[cause]?.tone);

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {string} id
 */
export function letterDetail(page, id) {
	const { station } = page.params;
	const letterPath = path("stations/{station}/dead-letters/{id}", station, id);
	const close = () => page.setQuery({ id: null });

	/** @param {Api.DeadLetter} letter */
	function content(letter) {
		const { mayResend, mayProduce, mayCopy, mayDrop } = letterRights(page, letter.group);
		const choice = { station, ids: [letter.ref], count: 1, hasNoGroup: !letter.group, mayProduce };
		const jobId = letter.headers?.["Thebes-Job-Id"]?.[0];
		const place = { station, partition: letter.partition, seq: letter.seq };
		return h(
			"div.stack",
			notice("bad", CAUSES[letter.cause]?.sentence ?? letter.cause, letter.reason && h("span.break.traceback", letter.reason)),
			h(
				"div.row",
				mayResend && button("Resend", { icon: "send", kind: "primary", small: true, onclick: () => resend({ ...choice, onDone: close }) }),
				mayCopy && button("Copy", { icon: "copy", small: true, onclick: () => copy(choice) }),
				mayDrop && button("Drop", { icon: "trash", small: true, onclick: () => drop({ ...choice, onDone: close }) }),
				button("Journey", { icon: "journey", small: true, href: journeyHref(place) }),
			),
			facts([
				jobId && ["Job id", h("a.job-name", { href: tabHref(station, "jobs", { id: jobId }) }, jobId)],
				letter.group ? ["Group", h("a", { href: groupHref(station, letter.group) }, letter.group)] : null,
				["Failed", dateTime(letter.time)],
				letter.deliveries ? ["Deliveries", count(letter.deliveries)] : null,
				letter.resends ? ["Resends", count(letter.resends)] : null,
				letter.resent ? ["Waits for its ack since", dateTime(letter.resent)] : null,
				["Message", `Sequence ${letter.seq} on ${letter.subject}`],
			]),
			payloadViewer(letter.ref, letter, { download: url(`${letterPath}/payload`) }),
			headerList(letter.headers),
			commandLine(command("dls show", [station, letter.ref])),
		);
	}

	const actions = [button("Close", { icon: "close", iconOnly: true, kind: "quiet", small: true, onclick: close })];
	return detailPane(id, card({ title: `Dead letter ${id}`, actions }, loaded(page.get(letterPath, {}, { every: 0 }), content)));
}

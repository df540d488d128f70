// SPDX-License-Identifier: Apache-2.0
// Explains why a group makes no progress: which message, which member, and what to do.
import { path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { sentence } from "../../lib/format.js";
import { can } from "../../lib/session.js";
import { button } from "../../ui/controls.js";
import { icon } from "../../ui/icons.js";
import { payloadPreview } from "../../ui/payload.js";
import { capitalised, journeyHref, messageHref, withCode } from "../common.js";
import { mayChangeGroup, mayConsume } from "../station/rights.js";
import { changeGroup, resumeGroup } from "./dialogs.js";
import { giveUpButton } from "./give-up.js";

/** @type {Record<string, string>} */
const TITLES = {
	paused: "The group is paused",
	no_members: "No member is reading",
	limit_reached: "Too many messages are unacknowledged",
	dead_letters_full: "The dead letters are full",
	disk_full: "The disk is almost full",
	memory_share_full: "The account has too many unacknowledged messages",
	failing_message: "A message keeps failing",
	hanging_member: "A member holds a message without answering",
	key_blocked: "A message holds back its key",
	flow_waits: "The flow waits",
	tier_unreadable: "Older messages cannot be read from the tier",
	copy_stale: "The copy is behind the writable region",
	no_leader: "A partition has no leader",
};

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {Api.GroupFinding[]} findings
 * @param {Api.Group} [group] missing while the station has no leader
 */
export function findingList(page, findings, group) {
	const { station } = page.params;
	const name = group?.group ?? page.params.group;

	/** @param {Api.GroupFinding} finding */
	function actions({ check, partition, seq = 0 }) {
		const place = { station, partition, seq };
		const mayChange = can("change") && !group?.read_only;
		return [
			check === "paused" && mayChangeGroup(name, group) && button("Resume now", { icon: "play", small: true, onclick: () => resumeGroup(station, name) }),
			seq > 0 && can("payloads") && button("Open the message", { icon: "message", small: true, href: messageHref(place) }),
			seq > 0 && can("payloads") && button("Journey", { icon: "journey", small: true, href: journeyHref(place) }),
			seq > 0 && group && mayChangeGroup(name, group) && button("Change the retries", { icon: "edit", small: true, onclick: () => changeGroup(station, group) }),
			seq > 0 && mayChange && mayConsume(page) && giveUpButton(place, name),
			check === "copy_stale" && can("management") && button("Region", { icon: "map", small: true, href: "#/region" }),
			check === "no_leader" && button("Cluster", { icon: "cluster", small: true, href: "#/cluster" }),
		];
	}

	/** @param {Api.GroupFinding} finding */
	function excerpt({ partition, seq = 0 }) {
		if (!can("payloads")) return h("p.muted", "The payload of this message is hidden from you.");
		const query = { partition: partition || undefined, payload_bytes: 256, decode: true };
		const { data } = page.get(path("stations/{station}/messages/{seq}", station, seq), query, { every: 0 });
		return data?.seq === seq && h("div.finding-excerpt", payloadPreview(data));
	}

	return findings.map((finding, index) =>
		h(
			"section.finding",
			{
				key: `${finding.check} ${finding.partition}`,
				class:
					finding.check === "paused"
						? "info"
						: finding.check === "no_members" && finding.severity !== "critical"
							? "warn"
							: "bad",
			},
			h("span.finding-icon", icon(finding.check === "paused" ? "pause" : "warning")),
			h(
				"div.finding-text",
				h("h2", TITLES[finding.check] ?? capitalised(finding.check.replaceAll("_", " "))),
				h("p", sentence(finding.summary)),
				index === findings.findIndex((each) => each.seq) && excerpt(finding),
				h("p", h("strong", "What to do: "), withCode(finding.remedy)),
				h("div.row", actions(finding)),
			),
		),
	);
}

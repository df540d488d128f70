// SPDX-License-Identifier: Apache-2.0
// Gives up one unacknowledged message of a group.
import { get, path, send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { can } from "../../lib/session.js";
import { button } from "../../ui/controls.js";
import { formDialog } from "../../ui/dialog.js";
import { notice } from "../../ui/layout.js";
import { errorText, toast } from "../../ui/toast.js";
import { groupHref, qualified } from "../common.js";
import { FLOW_PREFIX } from "../flow/describe.js";

const GROUPS_ASKED_MAX = 16;

/** @typedef {import("../common.js").Place} Place */

const OUTCOMES = {
	dead_letter: "The message is a dead letter now",
	dropped: "The message is given up, without a dead letter",
	finished: "The message was acknowledged or removed meanwhile",
};

/** @param {Place} place @param {string} group */
async function giveUp({ station, partition, seq }, group) {
	const info = await get(path("stations/{station}/dead-letters/info", station)).catch((error) => void toast(errorText(error), { tone: "bad" }));
	if (!info) return;
	const isLoss = !group.startsWith(FLOW_PREFIX) && !(info.partitions.find((each) => each.partition === partition) ?? info).enabled;
	const message = qualified(partition, seq);
	await formDialog({
		title: `Give up message ${message}?`,
		description: isLoss
			? notice("warn", "This station keeps no dead letters", `The message counts as acknowledged by ${group}, and cannot be resent. This cannot be undone.`)
			: `${group} stops receiving it. It becomes a dead letter, which you can resend. Other groups are not affected.`,
		submit: isLoss ? "Give up for good" : "Give up",
		danger: isLoss,
		fields: [{ name: "reason", label: "Reason", placeholder: "given up by a user", when: () => !isLoss }],
		command: ({ reason }) => command("group give-up", [station, group, message], { reason, "accept-loss": isLoss }),
		run: ({ reason }) => send("POST", path("stations/{station}/groups/{group}/give-up", station, group), { body: { message, reason, accept_loss: isLoss } }),
		done: (_, { outcome }) => OUTCOMES[outcome],
	});
}

/** @type {(place: Place, group: string) => import("../../lib/dom.js").View} */
export const giveUpButton = (place, group) =>
	can("change") && button("Give up", { icon: "dead-letter", small: true, onclick: () => giveUp(place, group) });

/**
 * Lists the groups that have received a message and not acknowledged it.
 * @param {import("../../lib/page.js").Page} page @param {Api.Station} station @param {Place} place
 */
export function holdingGroups(page, station, place) {
	const { partition = 0, seq } = place;
	const busy = (station.groups ?? []).filter(({ unacknowledged }) => unacknowledged > 0).slice(0, GROUPS_ASKED_MAX);
	return busy.map(({ group }) => {
		const route = path("stations/{station}/groups/{group}/unacknowledged", place.station, group);
		const first = page.get(route, { cursor: `${partition}:${seq}`, limit: 1 }, { every: 5000 }).data?.messages[0];
		if (first?.seq !== seq || first.partition !== partition) return null;
		const link = h("a.name", { href: groupHref(place.station, group) }, group);
		return h("div.spread", { key: group }, h("span", "Not acknowledged by ", link), station.group_states?.[group] !== "standby" && giveUpButton(place, group));
	});
}

// SPDX-License-Identifier: Apache-2.0
// A read-only copy resends and drops only the dead letters of its local groups, and copies none.
import { can, isCopy } from "../../lib/session.js";
import { stationOf } from "../station/header.js";
import { offeredRights } from "../station/rights.js";

/**
 * Returns the actions that the station of the page offers for the dead letters of a group, or of all groups.
 * @param {import("../../lib/page.js").Page} page @param {string | null | undefined} group
 */
export function letterRights(page, group) {
	const station = stationOf(page).data;
	const isReadOnly = isCopy() && (!station || Boolean(station.read_only));
	const state = group ? station?.group_states?.[group] : undefined;
	const isLocal = state !== undefined && state !== "standby";
	const mayChange = can("change") && (!isReadOnly || isLocal);
	const { read, write, manage } = offeredRights(page);
	return {
		// A user who sees the dead letters of one group may resend them.
		mayResend: mayChange && (read || manage || Boolean(group)),
		mayProduce: !isReadOnly && write,
		mayCopy: mayChange && !isReadOnly && read,
		mayDrop: mayChange && manage,
		mayStop: can("change") && (read || manage),
	};
}

// SPDX-License-Identifier: Apache-2.0
// The permissions that decide which buttons the pages of groups and dead letters have.
import { can, session } from "../../lib/session.js";
import { FLOW_PREFIX } from "../flow/describe.js";
import { stationOf } from "./header.js";

/** @typedef {import("../../lib/page.js").Page} Page */

/**
 * Returns the user's permissions on the station of the page: none while it loads. On a plain stream, or if the station
 * is unavailable, they are not known, so everything is offered and the server decides.
 * @param {Page} page @returns {Api.Station["rights"]}
 */
export function offeredRights(page) {
	const { data, error } = stationOf(page);
	const isOffered = Boolean(data ?? error);
	return data?.is_station ? data.rights : { read: isOffered, write: isOffered, manage: isOffered };
}

/** Returns true if the user may pause a group and change its settings. Only its flow changes the group of a flow. @param {string} name @param {Api.Group} [group] */
export const mayChangeGroup = (name, group) => can("change") && !group?.read_only && !name.startsWith(FLOW_PREFIX);

/** Returns true if the user may reset and remove the group. @param {Page} page @param {Api.Group} group */
export const mayManageGroup = (page, { creator }) =>
	can("change") && (offeredRights(page).manage || (Boolean(creator) && creator === session.user));

/** A user who sees a group and does not manage its station reads that group. @param {Page} page */
export function mayConsume(page) {
	const { read, manage } = offeredRights(page);
	return read || !manage;
}

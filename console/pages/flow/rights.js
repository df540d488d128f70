// SPDX-License-Identifier: Apache-2.0
// Who may pause, change and remove a flow: its owner, and a user who may write its target.

import { path } from "../../lib/api.js";
import { can, session } from "../../lib/session.js";

/**
 * Returns undefined while that is being loaded. If the target is no single station, the server decides.
 * @param {import("../../lib/page.js").Page} page @param {Api.Flow} flow
 */
export function mayControlFlow(page, { changed_by, definition: { to = "" } }) {
	if (!can("change")) return false;
	if (can("management") || changed_by === session.user || !/^[\w.-]+$/.test(to)) return true;
	if (!can("create:flows")) return false;
	// The list has only stations that the user may see, so the next request is not refused.
	const listed = page.get("stations", { search: to }).data?.stations.some(({ station }) => station === to);
	return listed && page.get(path("stations/{station}", to)).data?.rights.write;
}

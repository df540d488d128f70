// SPDX-License-Identifier: Apache-2.0
// A read-only region refuses changes of copied objects, but accepts those of its own. A page offers only the changes that work.

import { can, isCopy } from "../lib/session.js";
import { badge } from "../ui/layout.js";

/** @param {{ read_only?: boolean } | undefined} object */
export const readOnlyBadge = (object) => object?.read_only && badge("Read-only", "info");

/**
 * Returns true if a function, connector, alert or tag can be changed in this region. Call it in the view.
 * @param {import("../lib/page.js").Page} page @param {string} kind @param {string} name
 * @param {{ secrets?: boolean }} [options] secrets: the change may give a copy the secrets that it lacks
 */
export function isChangeable(page, kind, name, { secrets } = {}) {
	if (!isCopy()) return true;
	const definitions = can("management") ? page.get("region").data?.definitions : [];
	const state = definitions?.find((each) => each.kind === kind && each.name === name)?.state;
	return state === "own" || (state === "lacks_secrets" && Boolean(secrets));
}

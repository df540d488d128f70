// SPDX-License-Identifier: Apache-2.0
// The tags of a station, a schema or a user.
import { h } from "../lib/dom.js";
import { can } from "../lib/session.js";
import { badge } from "../ui/layout.js";

/** The color is a dot, so the text keeps its contrast. @param {Api.Tag} tag */
export const tagBadge = (tag) => badge([h("span.tag-dot", { style: { background: tag.color } }), tag.name]);

/** @param {import("../lib/page.js").Page} page @param {"stations" | "schemas" | "users"} list @param {string} name */
export function tagBadges(page, list, name) {
	const tags = can("management") && can("jetstream") ? page.get("tags", undefined, { every: 30000 }).data?.tags : [];
	return tags?.filter((tag) => tag[list].includes(name)).map(tagBadge);
}

// SPDX-License-Identifier: Apache-2.0
// The kinds of objects that the quick jump finds.

import { get } from "../lib/api.js";
import { plural } from "../lib/format.js";
import { href, withQuery } from "../lib/router.js";

export const SHOWN_OF_A_KIND = 7;
const PAGES_MAX = 20;

/** @typedef {{ label: string, link: string, note: string }} Found */
/**
 * @typedef {object} Kind
 * @property {string} page the path of its list, whose route gives the icon and the rights
 * @property {boolean} [isOfSystem] the system account has such objects too
 * @property {(search: string, signal: AbortSignal) => Promise<Found[]>} [search] the server searches, because there may be thousands
 * @property {(signal: AbortSignal) => Promise<Found[]>} [list] loads all, once for a dialog
 */

/** @type {(rows: {name: string}[], note: string, link: (name: string) => string) => Found[]} */
const named = (rows, note, link) => rows.map(({ name }) => ({ label: name, note, link: link(name) }));

/**
 * Describes a kind whose list has pages. Without `link`, an object leads to the page of the list that has it.
 * @template {string} Member
 * @param {string} page @param {string} note @param {Member} member
 * @param {(query: {offset: number}, signal: AbortSignal) => Promise<{total: number} & Record<NoInfer<Member>, {name: string}[]>>} load
 * @param {(name: string) => string} [link]
 * @returns {Kind}
 */
const paged = (page, note, member, load, link) => ({
	page,
	async list(signal) {
		/** @type {Found[]} */
		const found = [];
		for (let pages = 0; pages < PAGES_MAX; pages++) {
			const offset = found.length;
			const answer = await load({ offset }, signal);
			found.push(...named(answer[member], note, link ?? (() => withQuery(`#${page}`, { offset: offset || undefined }))));
			if (found.length === offset || found.length >= answer.total) break;
		}
		return found;
	},
});

// More than are shown, so that an exact match is rarely behind the limit.
const limit = 100;

/** @type {Kind[]} */
export const KINDS = [
	paged("/queues", "Queue", "queues", async (query, signal) => {
		const { total, queues } = await get("queues", query, signal);
		return { total, queues: queues.map(({ queue }) => ({ name: queue })) };
	}, (name) => href`/queues/${name}`),
	{
		page: "/stations",
		async search(search, signal) {
			const { stations } = await get("stations", { search, limit, ...(!search && { sort: "last_message", order: "desc" }) }, signal);
			return stations.map(({ station, messages }) => ({ label: station, link: href`/stations/${station}`, note: `Station, ${plural(messages, "message")}` }));
		},
	},
	{
		page: "/groups",
		async search(search, signal) {
			const { groups } = await get("groups", { search, limit }, signal);
			return groups.map(({ station, group }) => ({ label: group, link: href`/stations/${station}/groups/${group}`, note: `Group of ${station}` }));
		},
	},
	{ page: "/flows", list: async (signal) => named((await get("flows", {}, signal)).flows, "Flow", (name) => href`/flows/${name}`) },
	{
		page: "/schemas",
		search: async (search, signal) => named((await get("schemas", { search, limit }, signal)).schemas, "Schema", (name) => href`/schemas/${name}`),
	},
	{
		page: "/buckets",
		search: async (search, signal) => named((await get("buckets", { search }, signal)).buckets, "Bucket", (name) => href`/buckets/${name}`),
	},
	{
		page: "/objects",
		search: async (search, signal) => named((await get("object-stores", { search }, signal)).object_stores, "Object store", (name) => href`/objects/${name}`),
	},
	paged("/functions", "Function", "functions", (query, signal) => get("functions", query, signal), (name) => href`/functions/${name}`),
	paged("/connectors", "Connector", "connectors", (query, signal) => get("connectors", query, signal)),
	paged("/users", "User", "users", (query, signal) => get("users", query, signal)),
	paged("/tiers", "Tier", "objects", (query, signal) => get("tiers", query, signal)),
	{ ...paged("/alerts", "Alert", "alerts", (query, signal) => get("alerts", query, signal)), isOfSystem: true },
	{ ...paged("/system", "Account", "accounts", (query, signal) => get("cluster/accounts", query, signal)), isOfSystem: true },
	{ page: "/cluster", isOfSystem: true, list: async (signal) => named((await get("cluster", {}, signal)).nodes, "Node", (name) => href`/nodes/${name}`) },
];

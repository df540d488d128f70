// SPDX-License-Identifier: Apache-2.0
// The map: producers, stations, groups, and the messages that flow from one station to another.
// Each chain is a tree of its own, so no lines cross however many stations there are. A station that several others feed
// is drawn under the first of them, and as a link under the others. A chain that is too long continues in the next tree.
import { h } from "../lib/dom.js";
import { compact, count, plural } from "../lib/format.js";
import { href, withQuery } from "../lib/router.js";
import { can, mayCreate } from "../lib/session.js";
import { button, querySelect, searchBox } from "../ui/controls.js";
import { card, notice, pageHeader } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { tree, treeColumns } from "../ui/tree.js";
import { groupHref, noMatch, stationHref } from "./common.js";
import { connectorNode, FLOW_PREFIX, flowHref, flowState, isConnector, isStation } from "./flow/describe.js";
import { groupState } from "./group/state.js";

const STATIONS_FIRST = 50;
const STATIONS_MAX = 500;
const GROUPS_DRAWN = 6;
const PRODUCERS_NAMED = 3;
const NAME_LENGTH_MAX = 40;
const COLUMNS_MAX = 5;

/** @typedef {import("../ui/tree.js").TreeNode} TreeNode */

/** @type {Record<string, string>} */
const VIA = { copy_to: "Receives dead letters", republish: "Receives copies", to: "Target", else: "Target of the others" };

/** @type {<Member extends string, Row extends Record<Member, string>>(rows: Row[], member: Member) => Map<string, Row[]>} */
function groupedBy(rows, member) {
	const groups = new Map();
	for (const row of rows) groups.set(row[member], [...(groups.get(row[member]) ?? []), row]);
	return groups;
}

/** @type {(row: Api.GroupRow) => TreeNode} */
function groupNode(row) {
	const [state, tone] = groupState(row);
	const figures = [row.lag > 0 && `lag ${compact(row.lag)}`, row.dead_letters > 0 && `${compact(row.dead_letters)} dead`].filter(Boolean);
	return {
		kind: "Group",
		icon: "group",
		title: row.group,
		detail: [state, ...figures].join(" · "),
		tone,
		href: groupHref(row.station, row.group),
	};
}

/** @type {(name: string) => string} The client id of a device can fill many lines. */
const shortened = (name) => (name.length > NAME_LENGTH_MAX ? `${name.slice(0, NAME_LENGTH_MAX - 1)}…` : name);

/** @type {(station: string, producers: Api.MapProducer[]) => TreeNode} */
function producerNode(station, producers) {
	const connected = producers.filter((producer) => producer.connected);
	const names = [...new Set((connected.length ? connected : producers).map((producer) => producer.name || producer.user || "Unnamed"))];
	if (!names.length) return { kind: "Producers", icon: "client", title: "None seen lately", faint: true };
	return {
		kind: names.length > 1 ? `${names.length} producers` : "Producer",
		icon: "client",
		title: names.slice(0, PRODUCERS_NAMED).map(shortened).join(", ") + (names.length > PRODUCERS_NAMED ? ` and ${names.length - PRODUCERS_NAMED} more` : ""),
		detail: connected.length
			? plural(
					connected.reduce((sum, producer) => sum + producer.connections, 0),
					"connection",
				)
			: "Not connected",
		tone: connected.length ? "good" : undefined,
		href: withQuery(href`/clients`, { station, role: "producer" }),
	};
}

/**
 * @param {Api.Map} map
 * @param {Api.Flow[]} flows
 * @param {boolean} isNarrowed by a search, which only stations match
 * @returns {TreeNode[]} in the order of their stations' names, so that a refresh moves nothing
 */
function chains(map, flows, isNarrowed) {
	const stations = new Map([...map.stations].sort((a, b) => a.station.localeCompare(b.station)).map((row) => [row.station, row]));
	const [groups, producers, edges] = [
		groupedBy(map.groups, "station"),
		groupedBy(map.producers, "station"),
		groupedBy(map.edges, "from"),
	];
	/** @type {Set<string>} */
	const drawn = new Set();
	/** @type {string[]} the stations at which a tree has reached the last column */
	const continued = [];
	/** @type {(place: string) => string} A flow may name a station in any case. */
	const known = (place) => (stations.has(place) || !stations.has(place.toLowerCase()) ? place : place.toLowerCase());
	/** @type {(name: string) => Api.Flow[]} */
	const flowsFrom = (name) => flows.filter((flow) => flow.definition.from?.map(known).includes(name));

	/** @type {(flow: Api.Flow, depth: number) => TreeNode} */
	function flowNode(flow, depth) {
		const [state, tone] = flowState(flow);
		const figures = [flow.lag > 0 && `lag ${compact(flow.lag)}`, flow.read_rate > 0 && `${compact(flow.read_rate)}/s`].filter(Boolean);
		const children = /** @type {const} */ (["to", "else"])
			.flatMap((way) => {
				const place = flow.definition[way];
				if (!place) return [];
				if (isConnector(place)) return connectorNode([place]);
				return isStation(place) ? stationNode(known(place), depth + 1, way) : { kind: VIA[way], icon: "station", title: place };
			});
		return { kind: "Flow", icon: "flow", title: flow.name, detail: [state, ...figures].join(" · "), tone, href: flowHref(flow.name), children };
	}

	/** @type {(name: string, depth: number, via?: string) => TreeNode} */
	function stationNode(name, depth, via) {
		const row = stations.get(name);
		const node = {
			kind: via ? (VIA[via] ?? via) : `${row?.is_station ? "Station" : "Stream"}${row?.schema ? ` · schema ${row.schema}` : ""}`,
			icon: "station",
			title: name,
			href: stationHref(name),
		};
		if (!row || drawn.has(name)) return { ...node, faint: true };
		const read = flowsFrom(name);
		if (depth + (read.length ? 2 : Number(groups.has(name) || edges.has(name))) >= COLUMNS_MAX) {
			continued.push(name);
			return { ...node, detail: "Continues below", faint: true };
		}
		drawn.add(name);
		const own = (groups.get(name) ?? []).filter(({ group }) => !read.some((flow) => FLOW_PREFIX + flow.name === group));
		const shown = own.length > GROUPS_DRAWN ? own.sort((a, b) => b.lag - a.lag).slice(0, GROUPS_DRAWN - 1) : own;
		const children = shown.sort((a, b) => a.group.localeCompare(b.group)).map(groupNode);
		if (own.length > shown.length)
			children.push({
				kind: "Groups",
				icon: "group",
				title: `${count(own.length - shown.length)} more`,
				faint: true,
				href: node.href,
			});
		for (const flow of read) children.push(flowNode(flow, depth + 1));
		for (const edge of edges.get(name) ?? []) children.push(stationNode(edge.to, depth + 1, edge.via));
		const trouble = { no_leader: "No leader", damaged: "Damaged" }[/** @type {string} */ (row.status)];
		const figures = `${compact(row.messages)} ${row.messages === 1 ? "message" : "messages"}${row.rate > 0 ? ` · ${compact(row.rate)}/s` : ""}`;
		return { ...node, detail: trouble ?? figures, tone: trouble ? "bad" : "accent", children };
	}

	const fed = new Set(map.edges.filter((edge) => stations.has(edge.from)).map((edge) => edge.to));
	for (const { definition } of [...stations.keys()].flatMap(flowsFrom)) fed.add(known(definition.to ?? "")).add(known(definition.else ?? ""));
	const trees = [];
	for (const flow of flows) {
		const { from = [], to = "" } = flow.definition;
		const connectors = from.filter(isConnector);
		const isShown = isStation(to) ? stations.has(known(to)) : !isNarrowed;
		if (connectors.length && isShown) trees.push({ ...connectorNode(connectors), children: [flowNode(flow, 1)] });
	}
	// Stations that are fed come last: only those in a circle are not drawn by then.
	for (const name of [...stations.keys()].sort((a, b) => Number(fed.has(a)) - Number(fed.has(b)))) {
		if (!drawn.has(name)) trees.push({ ...producerNode(name, producers.get(name) ?? []), children: [stationNode(name, 1)] });
		for (let next = continued.shift(); next; next = continued.shift()) {
			if (!drawn.has(next)) trees.push(stationNode(next, 0, "Continued"));
		}
	}
	return trees;
}

/** @type {(node: TreeNode) => boolean} */
const needsAttention = (node) => node.tone === "warn" || node.tone === "bad" || (node.children ?? []).some(needsAttention);

/** @param {import("../lib/page.js").Page} page */
export default function mapPage(page) {
	/** @param {Api.Map} map */
	function picture(map) {
		const trees = chains(map, page.get("flows", {}, { every: 5000 }).data?.flows ?? [], Boolean(page.query.search)).filter((chain) => !page.query.only || needsAttention(chain));
		const columns = Math.max(3, ...trees.map(treeColumns));
		if (!map.total && !page.query.search) {
			return empty({
				icon: "map",
				title: "No stations yet",
				actions: [can("management") && mayCreate("stations") && button("Create the first one", { kind: "primary", href: href`/start` })],
			});
		}
		return [
			map.has_all_figures === false && notice("warn", "The map is incomplete", "A node did not answer, or a station has no leader."),
			map.has_all_figures &&
				!map.is_complete &&
				map.total === map.stations.length &&
				notice("info", "The map leaves out some groups or links", "Search for a station to see all of its own."),
			trees.length
				? h(
						"section.canvas",
						{ "aria-label": "Map of stations and groups", tabindex: 0 },
						trees.map((chain) => tree(chain, columns)),
					)
				: noMatch(page, "station", ["search", "only"]),
			map.total > map.stations.length &&
				h(
					"p.all-clear",
					`These are the ${count(map.stations.length)} busiest of ${count(map.total)} stations. `,
					map.stations.length < STATIONS_MAX
						? h("a", { href: page.link({ limit: Math.min(STATIONS_MAX, 3 * map.stations.length) }) }, "Show more")
						: "Search to find others.",
				),
		];
	}

	return () => [
		pageHeader({ title: "Map", description: "Who produces to each station, and which groups and flows read it." }),
		card(
			{ flush: true },
			h(
				"div.toolbar",
				searchBox(page, "Search stations"),
				querySelect(page, "only", "Show", [
					["", "All stations"],
					["trouble", "With retries or trouble"],
				]),
			),
			loaded(page.get("map", { search: page.query.search, limit: page.query.limit ?? STATIONS_FIRST }, { every: 5000 }), picture),
		),
	];
}

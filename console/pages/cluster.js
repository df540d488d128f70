// SPDX-License-Identifier: Apache-2.0
// The nodes, the doctor's findings, and the replicas of each stream. A single server is shown as one node.
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, count, plural, sentence } from "../lib/format.js";
import { degradation } from "../lib/health.js";
import { href } from "../lib/router.js";
import { can, session } from "../lib/session.js";
import { commandLine } from "../ui/code.js";
import { button, menu, searchBox } from "../ui/controls.js";
import { icon } from "../ui/icons.js";
import { badge, card, meter, notice, pageHeader, status, tabs } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { finishUpgrade, foundCluster, recoverCatalogue, recoverCluster, removeNode, stepDown } from "./cluster/actions.js";
import { balanceView } from "./cluster/balance.js";
import { doctorView, problemCount } from "./cluster/doctor.js";
import { gatewaysView } from "./cluster/gateways.js";
import { leafsView } from "./cluster/leafs.js";
import { linksView } from "./cluster/links.js";
import { scrubView } from "./cluster/scrub.js";
import { diskUsed, noMatch, none, stationHref, withCode } from "./common.js";

/** @typedef {import("../lib/dom.js").View} View */
/** @typedef {[string, import("../ui/layout.js").Tone]} State */

/** @type {(node: Api.Node, cluster: Api.Cluster) => State} */
export function nodeState(node, cluster) {
	if (!node.online) return ["Down", "bad"];
	if (node.disk_hangs) return ["Disk hangs", "bad"];
	if (node.disk_full) return ["Disk full", "bad"];
	if (node.memory_full) return ["Memory full", "bad"];
	if (cluster.is_cluster && node.ready === undefined) return ["Up", "good"];
	return cluster.is_cluster && !node.ready ? ["Not ready", "warn"] : ["Ready", "good"];
}

/** A user who may not ask about the members sees only which nodes are up. @param {Api.Cluster} cluster */
const hasMembers = ({ nodes }) => nodes.some((node) => node.ready !== undefined);

/** @type {(node: Api.Node, cluster: Api.Cluster) => string} */
function roleOf({ name, voter }, cluster) {
	if (!cluster.is_cluster) return `Single server, version ${session.version}`;
	if (name === cluster.leader) return "Leads the catalogue";
	return voter === undefined ? "Member" : voter ? "Voter" : "Learner";
}

/** @type {(stream: Api.ReplicatedStream) => State} */
function streamState({ status: state, replicas }) {
	if (state !== "ok") return [state === "damaged" ? "Damaged" : "No leader", "bad"];
	return replicas.some((replica) => !replica.online) ? ["A replica is down", "warn"] : ["In service", "good"];
}

// The request about the catalogue belongs to accounts with streams, which the system account lacks.
const mayRecoverCatalogue = () => can("management") && !can("system");

/** @type {(label: string, used?: number, total?: number) => View} */
function usage(label, used = 0, total = 0) {
	const tone = used > 0.95 * total ? "bad" : used > 0.85 * total ? "warn" : "accent";
	return (
		total > 0 &&
		h(
			"div.progress",
			h("div.spread.small", h("span.truncate", { title: label }, label), h("span.muted.nowrap", `${bytes(used)} of ${bytes(total)}`)),
			meter(used / total, label, tone),
		)
	);
}

/** @type {(cluster: Api.Cluster, doubt?: {reason: string}) => View} */
function troubles(cluster, doubt) {
	const { trouble, broken_links: links = [], format, is_cluster: isCluster, leader } = cluster;
	/** @type {(label: string, onclick: () => unknown) => View} */
	const remedy = (label, onclick) => can("operator") && button(label, { small: true, onclick });
	const reason = doubt && sentence(doubt.reason);
	return [
		reason &&
			notice(
				"bad",
				"The catalogue is damaged",
				reason,
				button("Recover the catalogue", { small: true, onclick: () => recoverCatalogue(reason) }),
			),
		(trouble || (hasMembers(cluster) && !leader)) &&
			notice("bad", leader ? "This node is not ready" : "The catalogue has no leader", trouble && withCode(sentence(trouble))),
		links.map(([one, other]) =>
			notice("warn", `${one} and ${other} do not reach each other directly`, "Check the network between them."),
		),
		// A cluster that has not formed has no leader, and no final format level yet.
		(leader || !isCluster) && format && format.level < format.level_max &&
			notice(
				"info",
				`The upgrade from format level ${format.level} to ${format.level_max} is not finished`,
				format.waits_because ? sentence(format.waits_because) : "Until then you can go back to the older version.",
				!format.waits_because && remedy("Finish the upgrade", finishUpgrade),
			),
	];
}

/** @param {import("../lib/page.js").Page} page */
export default function clusterPage(page) {
	/** @type {(node: Api.Node, cluster: Api.Cluster) => View} */
	function nodeCard(node, cluster) {
		const [state, tone] = nodeState(node, cluster);
		const role = roleOf(node, cluster);
		const remove = { label: "Remove from the cluster", icon: "trash", danger: true, onclick: () => removeNode(node.name, page.signal) };
		return h(
			"li.node",
			{ key: node.name, class: tone },
			h(
				"div.node-header",
				h("span.tree-icon", icon("cluster")),
				h("div.node-name", h("div.strong.truncate", { title: node.name }, h("a", { href: href`/nodes/${node.name}` }, node.name)), h("div.muted.small", role)),
				badge(state, tone),
				menu(`Actions for ${node.name}`, [cluster.is_cluster && can("operator") && remove]),
			),
			h(
				"div.node-usage",
				usage("Disk", diskUsed(node), node.disk_total),
				usage("Memory for data", node.memory_data, node.memory_data_max),
				usage("Memory for messages", node.memory_used, node.memory_budget),
			),
			!node.online &&
				h("p.muted.small", `${cluster.node} does not reach this node. Start it again; if it is gone for good, remove it.`),
			h(
				"p.muted.small",
				[node.clients !== undefined && plural(node.clients, "client"), node.encrypted && "encrypted store", node.name === cluster.node && "serves this console"]
					.filter(Boolean)
					.join(" · "),
			),
		);
	}

	function streams() {
		const { search, offset, limit } = listQuery(page);
		/** @param {Api.Replica} replica */
		const replicaBadge = ({ name, online, lag = 0 }) =>
			badge(online ? (lag ? `${name}, ${count(lag)} behind` : name) : `${name} is down`, online ? lag > 0 && "warn" : "bad");
		/** @param {Api.ReplicaList} data */
		const list = (data) => [
			table({
				label: "Replicas",
				rows: data.streams,
				key: (row) => row.stream,
				columns: [
					{
						title: "Station",
						cell: (row) => [
							h("a.name", { href: stationHref(row.station) }, row.station),
							row.partition > 0 && h("span.muted", ` · partition ${row.partition}`),
						],
					},
					{ title: "State", cell: (row) => status(...streamState(row)) },
					{ title: "Leader", cell: (row) => (row.leader ? badge(row.leader, "accent") : none()) },
					{
						title: "Other replicas",
						cell: (row) => (row.replicas.length ? h("span.row", row.replicas.map(replicaBadge)) : none()),
						wide: true,
					},
					{
						title: "",
						numeric: true,
						wide: true,
						cell: (row) =>
							row.leader &&
							row.replicas.length > 0 &&
							can("management") && button("Move the leader", { small: true, onclick: () => stepDown(row) }),
					},
				],
				empty: search ? noMatch(page, "station") : empty({ icon: "station", title: "No stations yet" }),
			}),
			pager(page, data.total),
		];
		return [
			card(
				{ flush: true },
				h("div.toolbar", searchBox(page, "Search stations")),
				loaded(page.get("cluster/streams", { search, offset, limit }), list),
			),
			commandLine(command("cluster status")),
		];
	}

	/** @param {Api.Cluster} cluster */
	function content(cluster) {
		/** @type {[string, string, boolean, () => View][]} */
		const all = [
			["replicas", "Replicas", cluster.is_cluster, streams],
			["links", "Links", can("management"), () => linksView(page)],
			["balance", "Balance", cluster.is_cluster && can("management"), () => balanceView(page)],
			["scrub", "Scrub", can("operator"), () => scrubView(page)],
			["leafs", "Leaf nodes", can("management"), () => leafsView(page)],
			["gateways", "Gateways", can("operator"), () => gatewaysView(page)],
		];
		const views = all.filter(([, , isShown]) => isShown);
		const current = views.find(([tab]) => tab === page.query.tab);
		return [
			troubles(cluster, mayRecoverCatalogue() ? page.get("catalogue", undefined, { every: 10_000 }).data?.doubt : undefined),
			h(
				"ul.nodes",
				{ "aria-label": "Nodes" },
				[...cluster.nodes]
					.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }))
					.map((node) => nodeCard(node, cluster)),
			),
			tabs("Views of the cluster", [
				{
					label: "Doctor",
					href: page.link({ tab: null, search: null, offset: null }),
					current: !current,
					count: problemCount(page),
				},
				...views.map(([tab, label]) => ({ label, href: page.link({ tab }), current: tab === current?.[0] })),
			]),
			current ? current[3]() : doctorView(page),
		];
	}

	return () => {
		const info = page.get("cluster");
		const cluster = info.data;
		const online = cluster?.nodes.filter((node) => node.online).length;
		const mayChange = cluster?.is_cluster && can("operator");
		return [
			pageHeader({
				title: "Cluster",
				badges: cluster?.degraded && badge(...degradation(cluster)),
				description:
					cluster &&
					(cluster.is_cluster
						? `${cluster.name ? `${cluster.name}: ` : ""}${online} of ${plural(cluster.nodes.length, "node")} up, as ${cluster.node} sees it.`
						: "This server runs alone. Three or more form a cluster."),
				actions: menu("More actions", [
					mayChange && { label: "Recover a lost majority", icon: "history", onclick: () => recoverCluster(page.signal) },
					mayChange && !cluster.leader && { label: "Found the cluster now", icon: "cluster", onclick: foundCluster },
				]),
			}),
			loaded(info, content),
		];
	};
}

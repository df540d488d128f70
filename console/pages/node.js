// SPDX-License-Identifier: Apache-2.0
// The history of one node. A node that has been removed keeps its page, because events link to it.

import { badge, notice, pageHeader } from "../ui/layout.js";
import { nodeState } from "./cluster.js";
import { historySection, maySeeNodes } from "./history/charts.js";
import { PANELS } from "./history/panels.js";

/** @param {import("../lib/page.js").Page} page */
export default function nodePage(page) {
	const name = page.params.node;
	return () => {
		const cluster = page.get("cluster").data;
		const node = cluster?.nodes.find((each) => each.name === name);
		return [
			pageHeader({ title: name, crumbs: [["Cluster", "#/cluster"]], badges: cluster && (node ? badge(...nodeState(node, cluster)) : badge("Not a member")) }),
			!maySeeNodes() && notice("info", "", "Only operators see the charts of a node."),
			historySection(page, { node: name }, maySeeNodes() ? PANELS.node : []),
		];
	};
}

// SPDX-License-Identifier: Apache-2.0
// How badly a degraded cluster is affected.

/**
 * Returns true if the catalogue certainly lacks a majority of its voters. Not every user sees which nodes vote, but
 * there are three voters, or five from five nodes on.
 * @param {{ nodes: Api.Node[] }} cluster
 */
export function lacksMajority({ nodes }) {
	const known = nodes.filter((node) => node.voter);
	const voterCount = known.length || Math.min(nodes.length, nodes.length < 5 ? 3 : 5);
	const onlineCount = (known.length ? known : nodes).filter((node) => node.online).length;
	return voterCount > 0 && 2 * onlineCount <= voterCount;
}

/** Returns the text and the tone of its badge. @param {{ nodes: Api.Node[] }} cluster @returns {[string, "bad" | "warn"]} */
export const degradation = (cluster) => (lacksMajority(cluster) ? ["No majority", "bad"] : ["Degraded", "warn"]);

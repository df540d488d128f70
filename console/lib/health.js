// SPDX-License-Identifier: Apache-2.0
// How badly a degraded cluster is affected.

/** @param {{ nodes: Api.Node[] }} cluster */
export const lacksMajority = ({ nodes }) => nodes.length > 0 && 2 * nodes.filter((node) => node.online).length <= nodes.length;

/** Returns the text and the tone of its badge. @param {{ nodes: Api.Node[] }} cluster @returns {[string, "bad" | "warn"]} */
export const degradation = (cluster) => (lacksMajority(cluster) ? ["No majority", "bad"] : ["Degraded", "warn"]);

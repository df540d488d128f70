// SPDX-License-Identifier: Apache-2.0
// How a flow is named and summed up, on its own pages and on the map.
import { h } from "../../lib/dom.js";
import { href } from "../../lib/router.js";
import { stationHref } from "../common.js";

export const FLOW_PREFIX = "flow~";

/** @type {(name: string) => string} */
export const flowHref = (name) => href`/flows/${name}`;

/** @type {Record<string, [string, import("../../ui/layout.js").Tone]>} */
const STATES = {
	running: ["Running", "good"],
	paused: ["Paused", "info"],
	standby: ["Standby", "info"],
	starting: ["Starting", "info"],
	waiting: ["Waiting", "bad"],
	unknown: ["Not known", "warn"],
};

/** @param {{state: string, standby?: boolean}} flow or one of its partitions */
export const flowState = ({ state, standby }) => STATES[standby ? "standby" : state] ?? STATES.unknown;

/** @type {(place: string) => boolean} False for a connector, and for a name with expressions. */
export const isStation = (place) => !/[:{]/.test(place);

/** @type {(place: string) => boolean} */
export const isConnector = (place) => /^[^:{]+:/.test(place);

/** @type {(places: string[]) => import("../../ui/tree.js").TreeNode} For the map and a journey. */
export const connectorNode = (places) => ({
	kind: places.length > 1 ? `${places.length} connectors` : "Connector",
	icon: "send",
	title: places.map((place) => place.split("?")[0]).join(", "),
	href: href`/connectors`,
});

/** @type {(place: string) => import("../../lib/dom.js").View} */
export const placeLink = (place) => (isStation(place) ? h("a", { href: stationHref(place) }, place) : h("span.mono", place));

/** @type {(places: string[]) => import("../../lib/dom.js").View} */
export const placeLinks = (places) => places.flatMap((place, index) => (index ? [", ", placeLink(place)] : [placeLink(place)]));

/** @type {(stream: string) => string} The station of a partition such as `orders#eu$2`. */
export const stationOfStream = (stream) => (/\$\d+$/.test(stream) ? stream.replace(/\$\d+$/, "").replaceAll("#", ".") : stream);

// SPDX-License-Identifier: Apache-2.0
// The pages of the console. A row with a `section` is an entry of the navigation; `under` names the entry that another page belongs to.

/**
 * @typedef {object} Route
 * @property {string} path
 * @property {string} module below pages/; its default export makes the view
 * @property {string} title
 * @property {string} [section]
 * @property {string} [icon]
 * @property {string} [under]
 * @property {string[]} [rights] one of them is needed
 * @property {boolean} [core] works on a server without JetStream
 */

/** @type {Route[]} */
export const ROUTES = [
	{ path: "/", module: "overview", title: "Overview", section: "", icon: "overview" },
	{ path: "/start", module: "start", title: "Get started", under: "/", icon: "bolt", rights: ["management"] },

	{ path: "/stations", module: "stations", title: "Stations", section: "Messaging", icon: "station" },
	{ path: "/stations/:station", module: "station", title: "Station", under: "/stations" },
	{ path: "/stations/:station/messages", module: "messages", title: "Messages", under: "/stations" },
	{ path: "/stations/:station/settings", module: "station-settings", title: "Settings", under: "/stations" },
	{ path: "/subjects", module: "subjects", title: "Subjects", section: "Messaging", icon: "subject", core: true, rights: ["management"] },
];

/** @param {Route} route @param {(right: string) => boolean} can */
export function isOffered(route, can) {
	return (route.core || can("jetstream")) && (route.rights?.some(can) ?? true);
}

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
 * @property {import("./session.js").Right[]} [rights] one of them is needed
 * @property {"account" | "stations"} [writes] the page only makes changes, which a read-only copy of these refuses
 * @property {boolean} [core] works on a server without JetStream
 */

/** @type {Route[]} */
export const ROUTES = [
	{ path: "/", module: "overview", title: "Overview", section: "", icon: "overview" },
	{ path: "/system", module: "system", title: "System", under: "/", icon: "key", rights: ["system"] },
	{ path: "/history", module: "history", title: "History", section: "", icon: "clock" },
	{ path: "/start", module: "start", title: "Get started", under: "/", icon: "bolt", rights: ["management"], writes: "stations" },

	{ path: "/queues", module: "queues", title: "Queues", section: "Messaging", icon: "queue" },
	{ path: "/queues/:station", module: "queue", title: "Queue", under: "/queues" },
	{ path: "/queues/:station/jobs", module: "jobs", title: "Jobs", under: "/queues", rights: ["payloads"] },
	{ path: "/queues/:station/workers", module: "workers", title: "Workers", under: "/queues" },
	{ path: "/queues/:station/dead-letters", module: "dead-letters", title: "Dead letters", under: "/queues", rights: ["payloads"] },
	{ path: "/queues/:station/schedules", module: "schedules", title: "Scheduled", under: "/queues" },
	{ path: "/queues/:station/settings", module: "station-settings", title: "Settings", under: "/queues" },
	{ path: "/stations", module: "stations", title: "Stations", section: "Messaging", icon: "station" },
	{ path: "/stations/:station", module: "station", title: "Station", under: "/stations" },
	{ path: "/stations/:station/messages", module: "messages", title: "Messages", under: "/stations", rights: ["payloads"] },
	{ path: "/stations/:station/settings", module: "station-settings", title: "Settings", under: "/stations" },
	{ path: "/stations/:station/messages/:seq/journey", module: "journey", title: "Journey", under: "/stations", rights: ["payloads"] },
	{ path: "/stations/:station/jobs", module: "jobs", title: "Jobs", under: "/stations", rights: ["payloads"] },
	{ path: "/stations/:station/dead-letters", module: "dead-letters", title: "Dead letters", under: "/stations", rights: ["payloads"] },
	{ path: "/stations/:station/schedules", module: "schedules", title: "Scheduled", under: "/stations" },
	{ path: "/groups", module: "groups", title: "Groups", section: "Messaging", icon: "group" },
	{ path: "/stations/:station/groups/:group", module: "group", title: "Group", under: "/groups" },
	{ path: "/flows", module: "flows", title: "Flows", section: "Messaging", icon: "flow" },
	{ path: "/new-flow", module: "flow-editor", title: "New flow", under: "/flows", rights: ["create:flows"] },
	{ path: "/flows/:flow", module: "flow", title: "Flow", under: "/flows" },
	{ path: "/flows/:flow/edit", module: "flow-editor", title: "Edit flow", under: "/flows", rights: ["change"] },
	{ path: "/dead-letters", module: "all-dead-letters", title: "Dead letters", section: "Messaging", icon: "dead-letter" },
	{ path: "/map", module: "map", title: "Map", section: "Messaging", icon: "map" },
	{ path: "/subjects", module: "subjects", title: "Subjects", section: "Messaging", icon: "subject", core: true, rights: ["management"] },

	{ path: "/query", module: "query", title: "Query", section: "Data", icon: "search", rights: ["read"] },
	{ path: "/schemas", module: "schemas", title: "Schemas", section: "Data", icon: "schema", rights: ["management"] },
	{ path: "/new-schema", module: "schema-editor", title: "New schema", under: "/schemas", rights: ["create:stations"], writes: "account" },
	{ path: "/schemas/:schema", module: "schema", title: "Schema", under: "/schemas", rights: ["change"] },
	{ path: "/schemas/:schema/edit", module: "schema-editor", title: "New version", under: "/schemas", rights: ["create:stations"], writes: "account" },
	{ path: "/functions", module: "functions", title: "Functions", section: "Data", icon: "function", rights: ["management"] },
	{ path: "/new-function", module: "function-editor", title: "New function", under: "/functions", rights: ["management"] },
	{ path: "/functions/:function", module: "function", title: "Function", under: "/functions", rights: ["management"] },
	{ path: "/functions/:function/edit", module: "function-editor", title: "New version", under: "/functions", rights: ["management"] },
	{ path: "/connectors", module: "connectors", title: "Connectors", section: "Data", icon: "send", rights: ["management"] },
	{ path: "/buckets", module: "buckets", title: "Buckets", section: "Data", icon: "bucket", rights: ["change"] },
	{ path: "/buckets/:bucket", module: "bucket", title: "Bucket", under: "/buckets", rights: ["change"] },
	{ path: "/objects", module: "objects", title: "Object stores", section: "Data", icon: "object", rights: ["change"] },
	{ path: "/objects/:store", module: "object-store", title: "Object store", under: "/objects", rights: ["change"] },

	{ path: "/clients", module: "clients", title: "Clients", section: "Operations", icon: "client" },
	{ path: "/streaming", module: "streaming", title: "NATS Streaming", under: "/clients", rights: ["change"] },
	{ path: "/mqtt", module: "mqtt", title: "MQTT sessions", under: "/clients", rights: ["management"] },
	{ path: "/mqtt/session", module: "mqtt-session", title: "MQTT session", under: "/clients", rights: ["management"] },
	{ path: "/mqtt/retained", module: "mqtt-retained", title: "Retained messages", under: "/clients", rights: ["management"] },
	{ path: "/users", module: "users", title: "Users", section: "Operations", icon: "user", rights: ["management"] },
	{ path: "/accounts", module: "accounts", title: "Accounts", section: "Operations", icon: "key", rights: ["system"] },
	{ path: "/quotas", module: "quotas", title: "Quotas", section: "Operations", icon: "filter", rights: ["management", "system"] },
	{ path: "/alerts", module: "alerts", title: "Alerts", section: "Operations", icon: "alert", rights: ["management", "system"] },
	{ path: "/apply", module: "apply", title: "Apply", section: "Operations", icon: "upload", rights: ["change"] },
	{ path: "/audit", module: "audit", title: "Audit log", section: "Operations", icon: "audit", rights: ["management", "system"] },
	{ path: "/tags", module: "tags", title: "Tags", section: "Operations", icon: "tag", rights: ["management"] },
	{ path: "/tiers", module: "tiers", title: "Tiers", section: "Operations", icon: "history", rights: ["management"] },
	{ path: "/region", module: "region", title: "Region", section: "Operations", icon: "map", rights: ["management"] },
	{ path: "/backups", module: "backups", title: "Backups", section: "Operations", icon: "history", rights: ["management", "system"] },
	{ path: "/cluster", module: "cluster", title: "Cluster", section: "Operations", icon: "cluster" },
	{ path: "/nodes/:node", module: "node", title: "Node", under: "/cluster" },
];

const STORING_PATHS = /^\/(start|apply|mqtt|streaming|tags)\b/;

/** Returns true for the pages of stored messages and data, of which the system account has none. @param {Route} route */
export function needsStorage({ path, under = path, core }) {
	const section = ROUTES.find((entry) => entry.path === under)?.section;
	return !core && (section === "Messaging" || section === "Data" || STORING_PATHS.test(path));
}

/** @param {Route} route @param {(right: import("./session.js").Right) => boolean} can */
export function isOffered(route, can) {
	if (can("system") && needsStorage(route)) return false;
	return (route.core || can("jetstream")) && (route.rights?.some(can) ?? true);
}

// SPDX-License-Identifier: Apache-2.0
// The settings and the partitions of a station.

import { h } from "../lib/dom.js";
import { bytes, count, dateTime, duration } from "../lib/format.js";
import { href } from "../lib/router.js";
import { can } from "../lib/session.js";
import { STATION_SETTINGS } from "../lib/setting-rows.js";
import { settingFacts } from "../lib/settings.js";
import { button } from "../ui/controls.js";
import { badge, card, facts } from "../ui/layout.js";
import { loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { isQueuePage } from "./common.js";
import { limitsCard, queueOf } from "./queue/parts.js";
import { attach, detach } from "./schema/dialogs.js";
import { changeStation, purgeStation, removeStation } from "./station/actions.js";
import { acksText, figure, isQueue, mayManage, mayWrite, retentionText } from "./station/describe.js";
import { stationHeader, stationOf } from "./station/header.js";
import { addPartitions } from "./station/partitions.js";
import { purgeOld } from "./station/purge-old.js";

/** The page has its own words for these settings, and lists the others. */
const DESCRIBED = ["partitions", "storage", "acks", "retention", "max_age", "max_msgs", "max_bytes", "subjects", "dedup", "dedup_content", "dead_letters",
	"dls_max_age", "dls_max_count", "dls_max_bytes", "dls_full", "default_max_deliveries", "default_retry_delay", "tier", "local_max_age", "local_max_bytes", "lineage", "counters"];

/** @param {Api.Station} station */
function settingsCard(station) {
	const { settings } = station;
	return card(
		{ title: "Storage", actions: mayManage(station) && button("Change", { icon: "edit", small: true, onclick: () => changeStation(station) }) },
		facts([
			["Retention", retentionText(settings)],
			...settingFacts(STATION_SETTINGS, settings, DESCRIBED),
			["Kept in", settings.storage === "memory" ? "Memory" : "Files"],
			["Acknowledgements", acksText(station)],
			settings.tier && ["Older messages in", `Tier ${settings.tier}`],
			[station.is_station ? "Additional subjects" : "Subjects", settings.subjects?.length ? h("code", settings.subjects.join(", ")) : "None"],
			settings.counters && ["Counters", "One for each subject"],
			["Producers recorded", settings.lineage ? "Yes" : "No"],
			["Created", dateTime(station.created)],
		]),
	);
}

/** @param {Api.Station} station */
function schemaActions(station) {
	const { station: name, schema } = station;
	return (mayWrite(station) || mayManage(station)) && [
		button("Attach a schema", { small: true, onclick: () => attach({ station: name, mode: schema?.mode }) }),
		schema && button("Detach", { small: true, onclick: () => detach(schema.name, name) }),
	];
}

/** @param {Api.Station} station */
function checksCard(station) {
	const { settings, schema } = station;
	const kept = { failed: "Failed messages", all: "Failed and expired messages" }[/** @type {string} */ (settings.dead_letters)];
	const name = schema && (can("management") ? h("a", { href: href`/schemas/${schema.name}` }, schema.name) : schema.name);
	return card(
		{ title: "Checks and dead letters", actions: schemaActions(station) },
		facts([
			["Schema", schema ? [name, `, version ${schema.version} (${schema.mode})`] : "None"],
			schema && ["Checked", `${count(schema.valid)} valid, ${count(schema.invalid)} invalid`],
			["Duplicate ids", `Refused for ${duration(settings.dedup)}`],
			["Duplicate payloads", settings.dedup_content ? `Refused for ${duration(settings.dedup_content)}` : "Stored"],
			["Dead letters", kept ?? "None are kept"],
			kept && ["Their limits", `${settings.dls_max_age ? duration(settings.dls_max_age) : "No age limit"}; ${count(settings.dls_max_count)} or ${bytes(settings.dls_max_bytes)} a partition`],
			kept && ["When they are full", settings.dls_full === "hold" ? "Failed messages are held in their group" : "The oldest are discarded"],
			settings.default_max_deliveries !== 0 && ["Deliveries of new groups", `At most ${count(settings.default_max_deliveries)}`],
			settings.default_retry_delay && ["Retry delays of new groups", settings.default_retry_delay.map(duration).join(", ")],
		]),
	);
}

/** @param {Api.Partition} partition */
function replicasOf({ leader, replicas = [] }) {
	const other = (/** @type {Api.PartitionReplica} */ { name, current, offline }) =>
		badge(offline ? `${name} is down` : current ? name : `${name} is behind`, offline ? "bad" : !current && "warn");
	return h("span.row", leader ? badge(`${leader} leads`, "accent") : badge("No leader", "bad"), replicas.map(other));
}

/** Returns a badge for the mirror or each source of a partition. @param {Api.Partition} row */
function originsOf(row) {
	/** @param {Api.Origin} origin */
	function originBadge(origin) {
		if (origin.error) return badge(`${origin.name}: ${origin.error.description}`, "bad");
		if (origin.missed) return badge(`${origin.name}: ${origin.missed} missed`, "warn");
		if (origin.lag) return badge(`${origin.name}: ${origin.lag} behind`);
		return origin.up_to_date ? badge(origin.name) : badge(`${origin.name}: not confirmed`, "warn");
	}
	return h("span.row", (row.mirror ? [row.mirror] : (row.sources ?? [])).map(originBadge));
}

/** @param {import("../lib/page.js").Page} page @param {Api.Station} station */
function partitionsCard(page, station) {
	const { partitions } = station;
	const mayAdd = station.is_station && mayManage(station);
	const actions = mayAdd && button("Add partitions", { icon: "plus", small: true, onclick: () => addPartitions(station) });
	const { offset, limit } = listQuery(page);
	return card(
		{ title: "Partitions", count: partitions.length, actions, flush: true },
		table({
			label: "Partitions",
			rows: partitions.slice(offset, offset + limit),
			key: (row) => row.stream,
			columns: [
				{ title: "Stream", grow: true, cell: (row) => h("span.row", h("code.truncate", row.stream), row.damage && badge("Damaged", "bad"), row.no_leader && badge("No leader", "bad")) },
				partitions.some((row) => row.replicas?.length) && { title: "Replicas", cell: replicasOf },
				partitions.some((row) => row.mirror || row.sources) && { title: "Copies from", cell: originsOf },
				{ title: "Messages", numeric: true, cell: (row) => (row.no_leader ? "–" : figure(row.messages)) },
				{ title: "Size", numeric: true, cell: (row) => (row.no_leader ? "–" : bytes(row.bytes)) },
				{ title: "Sequences", numeric: true, wide: true, cell: (row) => (row.messages ? `${row.first_seq} to ${row.last_seq}` : "–") },
				{ title: "Dead letters", numeric: true, wide: true, cell: (row) => (row.no_leader ? "–" : figure(row.dead_letters, "bad")) },
			],
		}),
		pager(page, partitions.length),
	);
}

/** @param {Api.Station} station */
function removalCard(station) {
	/** @param {string} title @param {string} text @param {import("../lib/dom.js").View} action */
	const line = (title, text, action) => h("div.spread", h("div", h("p.strong", title), h("p.muted.small", text)), action);
	const purge = button("Purge…", { onclick: () => purgeStation(station) });
	const purgeSome = button("Purge old…", { onclick: () => purgeOld(station) });
	const remove = button("Remove…", { kind: "danger", onclick: () => removeStation(station) });
	return card(
		{},
		isQueue(station)
			? line("Purge old jobs", "Keeps the newest jobs.", purgeSome)
			: line("Purge old messages", "Keeps the newest or the unread messages.", purgeSome),
		isQueue(station)
			? line("Purge jobs", "Removes all unfinished jobs. Dead letters and recurring jobs stay.", purge)
			: line("Purge messages", "Removes all messages. The station and its groups stay.", purge),
		isQueuePage()
			? line("Remove queue", "Removes its jobs and dead letters too.", remove)
			: line("Remove station", "Removes its messages, groups and dead letters too.", remove),
	);
}

/** @param {import("../lib/page.js").Page} page */
export default function stationSettingsPage(page) {
	return () => [
		stationHeader(page, "settings"),
		loaded(stationOf(page), (station) => [
			limitsCard(station, queueOf(page, station)),
			h("div.columns", settingsCard(station), checksCard(station)),
			partitionsCard(page, station),
			mayManage(station) && removalCard(station),
		]),
	];
}

// SPDX-License-Identifier: Apache-2.0
// The title, the actions and the tabs that all pages of a station share.

import { path } from "../../lib/api.js";
import { plural } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { button, menu } from "../../ui/controls.js";
import { badge, notice, pageHeader, tabs } from "../../ui/layout.js";
import { readOnlyBadge } from "../read-only.js";
import { tagBadges } from "../tag-badges.js";
import { changeStation, purgeStation, recoverStation, removeStation } from "./actions.js";
import { acksBadge, mayManage, mayWrite, partialNotice, retentionText, troubleBadge } from "./describe.js";
import { protectedBadge } from "./loss.js";
import { produce } from "./produce.js";
import { showCode } from "./snippets.js";

/** @typedef {import("../../lib/page.js").Page} Page */

/** @param {Page} page */
export const stationOf = (page) => page.get(path("stations/{station}", page.params.station));

/** @param {Api.Station} station */
function actions(station) {
	return [
		can("change") && button("Connect", { icon: "terminal", onclick: () => showCode(station) }),
		mayWrite(station) && button("Produce", { icon: "send", kind: "primary", onclick: () => produce(station) }),
		menu("More actions", mayManage(station) ? [
			{ label: "Change settings", icon: "edit", onclick: () => changeStation(station) },
			{ label: "Purge messages", icon: "close", onclick: () => purgeStation(station) },
			{ label: "Remove station", icon: "trash", danger: true, onclick: () => removeStation(station) },
		] : []),
	];
}

/** @param {Api.Station} station */
function summary({ is_station, partitions, settings }) {
	const retention = retentionText(settings);
	return [
		is_station ? plural(partitions.length, "partition") : "Plain stream",
		`${plural(settings.replicas, "replica")}${settings.auto_replicas ? " (auto)" : ""}`,
		settings.storage === "memory" && "in memory",
		`retention: ${retention[0].toLowerCase()}${retention.slice(1)}`,
	].filter(Boolean).join(" · ");
}

/** @param {Api.Station} station */
function damage(station) {
	const reason = station.partitions.find((partition) => partition.damage)?.damage;
	const remedy = station.rights.manage && button("Recover…", { small: true, onclick: () => recoverStation(station) });
	return station.status === "damaged" && notice("bad", "This station may have lost messages, and is read-only", reason, remedy);
}

/** @param {Api.Station} station */
function missingPartition({ missing_partition: number }) {
	const text = "The station accepts no messages here until it is restored or created again: thebes doctor names the commands.";
	return !!number && notice("bad", `Partition ${number} is missing`, text);
}

/** @param {Page} page @param {"overview" | "messages" | "jobs" | "dead-letters" | "schedules" | "settings"} current */
export function stationHeader(page, current) {
	const name = page.params.station;
	const station = stationOf(page).data;
	const base = href`/stations/${name}`;
	/** @param {string} id @param {string} label @param {number} [count] */
	const tab = (id, label, count) => ({ label, count, href: id === "overview" ? base : `${base}/${id}`, current: id === current });
	return [
		pageHeader({
			title: name,
			crumbs: [["Stations", "#/stations"]],
			badges: station && [troubleBadge(station.status), readOnlyBadge(station), protectedBadge(station), acksBadge(station), station.schema && badge(`Schema ${station.schema.name}`, "accent"), tagBadges(page, "stations", name)],
			description: station && summary(station),
			actions: station && actions(station),
		}),
		station && tabs("Station", [
			tab("overview", "Overview"),
			station.rights.read && tab("messages", "Messages", station.messages),
			(station.rights.read || station.rights.write || station.rights.manage) && tab("jobs", "Jobs"),
			(station.rights.read || station.rights.manage) && tab("dead-letters", "Dead letters", station.dead_letters),
			tab("schedules", "Scheduled"),
			tab("settings", "Settings"),
		]),
		station && damage(station),
		station && missingPartition(station),
		station && partialNotice(station, "The figures and lists here are partial: they have only the other partitions."),
	];
}

// SPDX-License-Identifier: Apache-2.0
// The title, the actions and the tabs that all pages of a station share, and those of a queue.

import { path } from "../../lib/api.js";
import { plural } from "../../lib/format.js";
import { go } from "../../lib/router.js";
import { can } from "../../lib/session.js";
import { button, menu } from "../../ui/controls.js";
import { badge, notice, pageHeader, tabs } from "../../ui/layout.js";
import { isQueuePage, queueHref, stationHref, tabHref } from "../common.js";
import { addJob } from "../jobs/add.js";
import { pauseButton, pausedBadge, pauseNotices, queueOf } from "../queue/parts.js";
import { readOnlyBadge } from "../read-only.js";
import { tagBadges } from "../tag-badges.js";
import { changeStation, purgeStation, recoverStation, removeStation } from "./actions.js";
import { acksBadge, isQueue, mayManage, mayWrite, partialNotice, retentionText, troubleBadge } from "./describe.js";
import { protectedBadge } from "./loss.js";
import { produce } from "./produce.js";
import { purgeOld } from "./purge-old.js";
import { showCode } from "./snippets.js";

/** @typedef {import("../../lib/page.js").Page} Page */
/** @typedef {"overview" | "messages" | "jobs" | "workers" | "dead-letters" | "schedules" | "settings"} Tab */

/** @param {Page} page */
export const stationOf = (page) => page.get(path("stations/{station}", page.params.station));

/** @param {Api.Station} station */
function actions(station) {
	return [
		isQueue(station) && button("Open as a queue", { icon: "queue", href: queueHref(station.station) }),
		can("change") && button("Connect", { icon: "terminal", onclick: () => showCode(station) }),
		mayWrite(station) && button("Produce", { icon: "send", kind: "primary", onclick: () => produce(station) }),
		menu("More actions", mayManage(station) ? [
			{ label: "Change settings", icon: "edit", onclick: () => changeStation(station) },
			{ label: "Purge old messages", icon: "close", onclick: () => purgeOld(station) },
			{ label: "Purge messages", icon: "close", onclick: () => purgeStation(station) },
			{ label: "Remove station", icon: "trash", danger: true, onclick: () => removeStation(station) },
		] : []),
	];
}

/** @param {Api.Station} station @param {Api.Queue | undefined} queue */
function queueActions(station, queue) {
	const asStation = stationHref(station.station);
	return [
		can("change") && button("Connect", { icon: "terminal", onclick: () => showCode(station) }),
		pauseButton(station, queue),
		mayWrite(station) && button("Add job", { icon: "plus", kind: "primary", onclick: () => addJob(station) }),
		!mayManage(station) && button("Open as a station", { icon: "station", href: asStation }),
		mayManage(station) && menu("More actions", [
			{ label: "Open as a station", icon: "station", onclick: () => go(asStation) },
			{ label: "Purge old jobs", icon: "close", onclick: () => purgeOld(station) },
			{ label: "Purge jobs", icon: "close", onclick: () => purgeStation(station) },
			{ label: "Remove queue", icon: "trash", danger: true, onclick: () => removeStation(station) },
		]),
	];
}

/** @param {Api.Station} station */
function summary({ is_station, partitions, settings }) {
	const retention = retentionText(settings);
	return [
		is_station ? plural(partitions.length, "partition") : "Plain stream",
		`${plural(settings.replicas, "replica")}${settings.auto_replicas ? " (auto)" : ""}`,
		settings.storage === "memory" && "in memory",
		!isQueuePage() && `retention: ${retention[0].toLowerCase()}${retention.slice(1)}`,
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

/** @param {Api.Station} station */
function notAQueue(station) {
	if (!isQueuePage() || isQueue(station)) return null;
	const open = button("Open the station", { small: true, href: stationHref(station.station) });
	return notice("info", "This station is not a queue", open);
}

/** @param {Api.Station} station @param {Tab} current */
function tabList({ station, rights, messages, dead_letters }, current) {
	const { read, write, manage } = rights;
	const ofQueue = isQueuePage();
	const home = ofQueue ? queueHref(station) : stationHref(station);
	/** @param {Tab} id @param {string} label @param {number} [count] */
	const tab = (id, label, count) => ({ label, count, href: id === "overview" ? home : tabHref(station, id), current: id === current });
	return tabs(ofQueue ? "Queue" : "Station", [
		tab("overview", "Overview"),
		!ofQueue && read && tab("messages", "Messages", messages),
		(read || write || manage) && tab("jobs", "Jobs"),
		ofQueue && (read || manage || !can("change")) && tab("workers", "Workers"),
		(read || manage) && tab("dead-letters", "Dead letters", dead_letters),
		tab("schedules", "Scheduled"),
		tab("settings", "Settings"),
	]);
}

/** @param {Page} page @param {Tab} current */
export function stationHeader(page, current) {
	const name = page.params.station;
	const station = stationOf(page).data;
	const queue = station && queueOf(page, station);
	const ofQueue = isQueuePage();
	return [
		pageHeader({
			title: name,
			crumbs: [ofQueue ? ["Queues", "#/queues"] : ["Stations", "#/stations"]],
			badges: station && [troubleBadge(station.status), pausedBadge(queue), readOnlyBadge(station), protectedBadge(station), acksBadge(station), station.schema && badge(`Schema ${station.schema.name}`, "accent"), tagBadges(page, "stations", name)],
			description: station && summary(station),
			actions: station && (ofQueue && isQueue(station) ? queueActions(station, queue) : actions(station)),
		}),
		station && [
			tabList(station, current),
			notAQueue(station),
			damage(station),
			missingPartition(station),
			partialNotice(station, "The figures and lists here are partial: they have only the other partitions."),
			pauseNotices(station, queue),
		],
	];
}

// SPDX-License-Identifier: Apache-2.0
// Words and links for stations, shared by the lists and the pages of one station.

import { h } from "../../lib/dom.js";
import { bytes, count, duration, plural } from "../../lib/format.js";
import { href, withQuery } from "../../lib/router.js";
import { button } from "../../ui/controls.js";
import { badge, notice } from "../../ui/layout.js";

/** @param {{ retention?: string, max_age?: number, max_msgs?: number, max_bytes?: number }} settings */
export function retentionText({ retention, max_age, max_msgs, max_bytes }) {
	if (retention === "ack") return "Until acknowledged";
	if (retention === "key") return "Last of each key";
	const amounts = [max_msgs && plural(max_msgs, "message"), max_bytes && bytes(max_bytes)].filter(Boolean).join(" or ");
	if (max_age) return amounts ? `${duration(max_age)}, at most ${amounts}` : duration(max_age);
	return amounts ? `Last ${amounts}` : "For ever";
}

/** Has a line for each of several limits, so that the column stays narrow. @param {Api.StationRow} row */
export function retentionCell(row) {
	const limits = [row.max_age && duration(row.max_age), row.max_msgs && plural(row.max_msgs, "message"), row.max_bytes && bytes(row.max_bytes)].filter(Boolean);
	const hasSeveral = limits.length > 1 && row.retention !== "ack" && row.retention !== "key";
	return hasSeveral ? h("div.muted.small", limits.map((limit) => h("div", limit))) : h("span.muted", retentionText(row));
}

/** @param {string} state */
export function troubleBadge(state) {
	return state !== "ok" && badge(state === "damaged" ? "Damaged" : "No leader", "bad");
}

/** Names the partitions that an answer lacks. @param {{ unavailable?: string[] }} answer @param {string} consequence */
export function partialNotice({ unavailable }, consequence) {
	if (!unavailable?.length) return null;
	const names = unavailable.map((stream) => stream.replace(/^(.*)\$(\d+)$/, (_, station, number) => `partition ${number} of ${station.replaceAll("#", ".")}`));
	const cluster = button("Cluster", { icon: "cluster", small: true, href: "#/cluster" });
	return notice("warn", `No leader: ${names.join(", ")}`, consequence, cluster);
}

/** @param {{ acks?: string }} station */
export const acksBadge = ({ acks }) => acks === "early" && badge("Early acks", "warn");

/** Describes the mode in effect, which the server's settings can make another than the requested one. @param {Api.Station} station */
export function acksText({ acks, settings }) {
	if (acks === "early") return "Early: a crash can lose the last acknowledged messages";
	return settings.acks === "early" ? "After the sync: the server does not allow early ones" : "After the sync";
}

/** @param {{ station: string, is_station: boolean, status: string, acks?: string }} row */
export function stationLink(row) {
	return h("span.row", h("a.name.truncate", { href: href`/stations/${row.station}` }, row.station), !row.is_station && badge("Stream"), acksBadge(row), troubleBadge(row.status));
}

/** A number in a table: pale if it is zero. @param {number} number @param {string} [tone] */
export function figure(number, tone) {
	return h("span", { class: number ? tone && `toned ${tone}` : "muted" }, count(number));
}

/** @param {Api.Station} station */
export const hasJobIds = ({ is_station, settings }) => is_station && settings.retention === "ack";

/** Has the server's rule for `thebes queue ls`. @param {Api.Station} station */
export const isQueue = (station) => hasJobIds(station) && Boolean(station.settings.needs_group);

/** @param {Api.Station} station */
export const mayWrite = ({ rights, read_only }) => rights.write && !read_only;

/** @param {Api.Station} station */
export const mayManage = ({ rights, read_only }) => rights.manage && !read_only;

/** Jobs and schedules. @param {Api.Station} station */
export const mayCancel = (station) => mayWrite(station) || mayManage(station);

/** Names a message as the commands do. @param {{ partition: number, seq: number }} message @param {Api.Station} station */
export const placeOf = ({ partition, seq }, station) => (station.partitions.length > 1 ? `${partition}:${seq}` : String(seq));

/** @param {string} name @param {{ partition: number, seq: number }} message */
export const messageLink = (name, { partition, seq }) => withQuery(href`/stations/${name}/messages`, { partition: partition || null, seq });

/** Returns a subject that the first partition stores, or "" if it stores none. @param {Api.Station} station @returns {string} */
export function subjectOf(station) {
	const [first] = station.partitions;
	return station.is_station ? `${first.stream}.final` : (first.subjects?.[0] ?? "").replace(/(?<=^|\.)[*>](?=\.|$)/g, "test");
}

/** The server merges the messages of so many partitions; of a larger station it reads one at a time. */
const MERGED_PARTITIONS_MAX = 256;

/** @param {Api.Station} station */
export const defaultPartition = (station) => (station.partitions.length > MERGED_PARTITIONS_MAX ? 1 : undefined);

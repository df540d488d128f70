// SPDX-License-Identifier: Apache-2.0
// One consumer group: its progress, its members, its unacknowledged messages, and why it is stuck.
import { path } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { count, duration, plural } from "../lib/format.js";
import { href } from "../lib/router.js";
import { record, recordRate } from "../lib/series.js";
import { can } from "../lib/session.js";
import { timeChart } from "../ui/chart.js";
import { commandLine } from "../ui/code.js";
import { button, menu } from "../ui/controls.js";
import { badge, card, facts, meter, notice, pageHeader, status, tile, tiles, timeAgo } from "../ui/layout.js";
import { loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { clientName, createCursorPager, deadLettersHref, journeyHref, messageHref, none, qualified, stationHref } from "./common.js";
import { FLOW_PREFIX, flowHref } from "./flow/describe.js";
import { acknowledgeMissed, changeGroup, groupPath, pauseGroup, removeGroup, resetGroup, resumeGroup } from "./group/dialogs.js";
import { findingList } from "./group/findings.js";
import { giveUpButton } from "./group/give-up.js";
import { jobState, jobTiles } from "./group/job-states.js";
import { memberCard } from "./group/members.js";
import { groupState } from "./group/state.js";
import { historySection } from "./history/charts.js";
import { PANELS } from "./history/panels.js";
import { readOnlyBadge } from "./read-only.js";
import { mayChangeGroup, mayConsume, mayManageGroup } from "./station/rights.js";

/** @param {Api.Group} group */
function partitions(group) {
	const lagMax = Math.max(1, ...group.partitions.map((row) => row.lag));
	/** @param {Api.GroupPartition} row */
	const oldest = ({ partition, oldest_unacknowledged: message }) =>
		message
			? [
					h("a.name", { href: messageHref({ station: group.station, partition, seq: message.seq }) }, message.seq),
					message.time && h("span.muted", ", ", timeAgo(message.time)),
				]
			: none();
	return card(
		{ title: "Partitions", count: group.partitions.length, flush: true },
		table({
			label: "Partitions",
			rows: group.partitions,
			key: (row) => row.stream,
			columns: [
				{ title: "Partition", cell: (row) => h("span.row", row.partition, row.no_leader && badge("No leader", "bad")) },
				{
					title: "Lag",
					numeric: true,
					cell: (row) =>
						row.no_leader ? none() : h("span.with-meter", count(row.lag), meter(row.lag / lagMax, `Lag of partition ${row.partition}`, "accent")),
				},
				{ title: "Unacknowledged", cell: (row) => (row.no_leader ? none() : count(row.unacknowledged)), numeric: true },
				{ title: "Delivered up to", cell: (row) => row.delivered_seq || none(), numeric: true, wide: true },
				{ title: "Dead letters", cell: (row) => (row.no_leader ? none() : count(row.dead_letters)), numeric: true, wide: true },
				{ title: "Oldest without an ack", cell: oldest, numeric: true, wide: true },
			],
		}),
	);
}

/** @param {Api.Group} group */
const settings = (group) =>
	card(
		{ title: "Settings" },
		h(
			"div.stack",
			facts([
				group.backoff.length ? ["Backoff", group.backoff.map(duration).join(", ")] : ["Ack wait", duration(group.ack_wait)],
				!!group.auto_renew && ["Job timeout", duration(group.auto_renew)],
				["Retry delays", group.retry_delay?.map(duration).join(", ") ?? "None"],
				["Maximum deliveries", group.max_deliveries > 0 ? count(group.max_deliveries) : "No limit"],
				["Filter", group.where ? h("code", group.where) : "All messages"],
				group.unevaluated && ["Not evaluated", `${plural(group.unevaluated, "message")} skipped: not JSON, of a wrong type, or beyond a limit`],
				group.local && ["Local", "Only this region has the group. Retention does not wait for it."],
				["Channel", h("code", group.channel)],
				["Ordered by", group.ordered_by?.replace("header:Thebes-Key", "key") ?? "Not ordered"],
				["Running jobs of one key", group.per_key ? `At most ${count(group.per_key)}` : "No limit"],
				group.waiting_for_key && ["Waiting for their key", count(group.waiting_for_key)],
				["Rate", group.rate ?? "No limit"],
			]),
			commandLine(command("group info", [group.station, group.group])),
		),
	);

/** @param {Api.Group} group @param {import("../lib/page.js").Resource<unknown>} info */
function measuredCharts(group, info) {
	const id = `group ${group.station} ${group.group}`;
	const backlog = [
		{ name: "Lag", points: record(`${id} lag`, group.lag, info), tone: "accent" },
		{ name: "Unacknowledged", points: record(`${id} unacknowledged`, group.unacknowledged, info), tone: "warn" },
	];
	const deliveries = [{ name: "Deliveries", points: recordRate(`${id} deliveries`, group.deliveries, info), tone: "good" }];
	return h(
		"div.columns",
		card({ title: "Backlog" }, timeChart({ label: "Backlog", format: count, series: backlog })),
		card({ title: "Deliveries a second" }, timeChart({ label: "Deliveries a second", series: deliveries })),
	);
}

/** @param {import("../lib/page.js").Page} page */
export default function groupPage(page) {
	const { station, group: name } = page.params;
	const pager = createCursorPager(page);

	/** @param {Api.Group} group */
	function unacknowledged(group) {
		/** @type {(message: Api.UnacknowledgedMessage) => import("./common.js").Place} */
		const place = ({ partition, seq }) => ({ station, partition, seq });
		/** @param {Api.UnacknowledgedMessage} message */
		const deliveries = ({ deliveries: times, blocks = 0 }) => [
			blocks > 0 && [badge(`holds back ${count(blocks)}`, "warn"), " "],
			times > 1 ? badge(count(times), "warn") : count(times),
		];
		return card(
			{ title: "Unacknowledged messages", count: group.unacknowledged, flush: true },
			loaded(page.get(path("stations/{station}/groups/{group}/unacknowledged", station, name), { cursor: page.query.after, limit: 25 }), (data) => [
				table({
					label: "Unacknowledged messages",
					rows: data.messages,
					key: (message) => qualified(message.partition, message.seq),
					columns: [
						{
							title: "Message",
							cell: (message) =>
								h(
									"a.name",
									{ href: messageHref(place(message)) },
									qualified(group.partitions.length > 1 ? message.partition : 0, message.seq),
								),
						},
						{
							title: "Member",
							cell: ({ member }) =>
								member ? h("span.row", clientName(member), h("span.muted.mono", member.address)) : none(),
							grow: true,
						},
						{ title: "State", cell: ({ state, due }) => (state ? [status(...jobState(state)), due && h("div.small.muted", timeAgo(due))] : none()) },
						{ title: "Deliveries", cell: deliveries, numeric: true },
						{
							title: "First delivery",
							cell: (message) => (message.first_delivery ? timeAgo(message.first_delivery) : none()),
							wide: true,
						},
						{
							title: "Last delivery",
							cell: (message) => (message.last_delivery ? timeAgo(message.last_delivery) : none()),
							wide: true,
						},
						{
							title: "",
							cell: (message) =>
								can("payloads") && button("Journey", { kind: "quiet", small: true, icon: "journey", href: journeyHref(place(message)) }),
							wide: true,
						},
						{ title: "", cell: (message) => !group.read_only && mayConsume(page) && giveUpButton(place(message), name), wide: true },
					],
					empty: h("p.all-clear", "Every delivered message is acknowledged."),
				}),
				pager(data.next),
			]),
		);
	}

	/** @type {(group: Api.Group, info: import("../lib/page.js").Resource<unknown>) => import("../lib/dom.js").View} */
	function content(group, info) {
		const oldest = group.oldest_unacknowledged;
		const consume = command("consume", [station], { group: name, follow: true });
		return [
			group.missing_partitions > 0 &&
				notice(
					"warn",
					`The group is missing on ${plural(group.missing_partitions, "partition")}`,
					"Create it again to complete it.",
				),
			!!group.missed_unacknowledged &&
				notice(
					"warn",
					`The group has missed ${group.missed_upper_bound ? "at most " : ""}${plural(group.missed_unacknowledged, "message")}`,
					"They were removed before its ack. Recover them from their source.",
					can("change") && !group.read_only && button("Acknowledge", { onclick: () => acknowledgeMissed(station, name) }),
				),
			findingList(page, group.findings ?? [], group),
			tiles([
				tile({ label: "Lag", value: count(group.lag), hint: "not delivered yet" }),
				tile({
					label: "Unacknowledged",
					value: count(group.unacknowledged),
					hint: `${count(group.redelivered)} delivered again`,
					tone: group.redelivered ? "warn" : undefined,
				}),
				tile({
					label: "Oldest without an ack",
					value: !oldest ? "None" : oldest.age === undefined ? "Unknown" : duration(Math.round(oldest.age / 1e9) * 1e9),
					hint: oldest ? `sequence ${oldest.seq}` : "all are acknowledged",
				}),
				tile({
					label: "Dead letters",
					value: count(group.dead_letters),
					hint: "failed in this group",
					tone: group.dead_letters ? "bad" : undefined,
					href: deadLettersHref(station, { group: name }),
				}),
				group.missed !== undefined &&
					tile({
						label: "Missed",
						value: `${group.missed_upper_bound ? "At most " : ""}${count(group.missed)}`,
						hint: "removed before their ack",
						tone: group.missed_unacknowledged ? "warn" : undefined,
					}),
			]),
			jobTiles(station, group.jobs, name),
			historySection(page, { station, group: name }, PANELS.group, measuredCharts(group, info)),
			group.partitions.length > 1 && partitions(group),
			unacknowledged(group),
			h("div.columns", memberCard(group, "Members", consume), settings(group)),
		];
	}

	return () => {
		const info = page.get(groupPath(station, name));
		const group = info.data;
		const isUnavailable = info.error?.status === 503 || info.error?.status === 504;
		return [
			pageHeader({
				title: name,
				crumbs: [
					["Stations", href`/stations`],
					[station, stationHref(station)],
				],
				badges: group && !isUnavailable && [badge(...groupState(group)), group.temporary && badge("Temporary"), group.local && badge("Local", "info"), readOnlyBadge(group)],
				actions: name.startsWith(FLOW_PREFIX) ? button("Open the flow", { icon: "flow", href: flowHref(name.slice(FLOW_PREFIX.length)) }) : group && mayChangeGroup(name, group) && [
					group.paused
						? button("Resume", { icon: "play", kind: "primary", onclick: () => resumeGroup(station, name) })
						: button("Pause", { icon: "pause", onclick: () => pauseGroup(station, name) }),
					mayManageGroup(page, group) && button("Reset", { icon: "history", onclick: () => resetGroup(station, group) }),
					button("Settings", { icon: "edit", onclick: () => changeGroup(station, group) }),
					mayManageGroup(page, group) && menu("More actions", [
						{ label: "Remove group", icon: "trash", danger: true, onclick: () => removeGroup(station, name) },
					]),
				],
			}),
			isUnavailable && findingList(page, page.get(path("stations/{station}/groups/{group}/findings", station, name)).data?.findings ?? []),
			loaded(info, (data) => content(data, info)),
			isUnavailable && !group && historySection(page, { station, group: name }, PANELS.group),
		];
	};
}

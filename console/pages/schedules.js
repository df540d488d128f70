// SPDX-License-Identifier: Apache-2.0
// The delayed messages and schedules of a station.
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes } from "../lib/format.js";
import { button } from "../ui/controls.js";
import { confirm } from "../ui/dialog.js";
import { card, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { createCursorPager, none } from "./common.js";
import { mayWrite } from "./station/describe.js";
import { stationHeader, stationOf } from "./station/header.js";

/** @param {string} station @param {Api.Schedule} entry */
function cancel(station, entry) {
	const isDelayed = entry.kind === "delayed";
	return confirm({
		title: `Cancel ${isDelayed ? "the delayed message" : "the schedule"} ${entry.ref}?`,
		text: isDelayed ? "It is removed, and no group receives it." : "It stores no further messages.",
		submit: isDelayed ? "Remove the message" : "Remove the schedule",
		danger: true,
		command: command("schedule rm", [station, entry.ref]),
		run: () => send("DELETE", path("stations/{station}/schedules/{ref}", station, entry.ref)),
		done: "Cancelled",
	});
}

/** @param {Api.Schedule} entry */
const repetition = ({ schedule, time_zone, target }) =>
	schedule ? h("span.truncate", `${schedule}${time_zone ? ` in ${time_zone}` : ""} to ${target}`) : "Once";

/** @param {import("../lib/page.js").Page} page */
export default function schedulesPage(page) {
	const { station } = page.params;
	const pager = createCursorPager(page);

	/** @param {Api.ScheduleList} data */
	function content(data) {
		const example = command("produce", [station, "hello"], { delay: "10m" });
		const text = "A delayed message waits here until it is due. Groups do not see it before.";
		if (!data.total) return card({}, empty({ icon: "send", title: "Nothing is scheduled", text, command: example }));
		const report = stationOf(page).data;
		const mayCancel = report && mayWrite(report);
		/** @type {import("../ui/table.js").Column<Api.Schedule>[]} */
		const columns = [
			{ title: "Id", cell: (entry) => entry.ref },
			{ title: "Due", cell: (entry) => (entry.due ? timeAgo(entry.due) : none()) },
			{ title: "Schedule", cell: repetition, grow: true },
			{ title: "Subject", cell: (entry) => h("span.truncate", entry.subject), wide: true },
			{ title: "Size", cell: (entry) => bytes(entry.bytes), numeric: true, wide: true },
			{ title: "Action", cell: (entry) => mayCancel && button("Cancel…", { small: true, onclick: () => cancel(station, entry) }) },
		];
		return card({ flush: true }, table({ label: "Scheduled", rows: data.schedules, key: (entry) => entry.ref, columns }), pager(data.next));
	}

	return () => [
		stationHeader(page, "schedules"),
		loaded(page.get(path("stations/{station}/schedules", station), { cursor: page.query.after, limit: 50 }), content),
	];
}

// SPDX-License-Identifier: Apache-2.0
// The dead letters of a station.
import { path } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { bytes, count, duration, plural } from "../lib/format.js";
import { commandLine } from "../ui/code.js";
import { button, menu, querySelect } from "../ui/controls.js";
import { badge, card, meter, notice, tile, tiles, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { createCursorPager, isQueuePage, noMatch, none } from "./common.js";
import { cancelJob, copy, drop, resend } from "./dead-letters/actions.js";
import { causeBadge, CAUSES, letterDetail } from "./dead-letters/detail.js";
import { letterRights } from "./dead-letters/rights.js";
import { filterOf, FILTERS, isSearch, searchForm } from "./dead-letters/search.js";
import { stationHeader, stationOf } from "./station/header.js";

const SEARCH_REFRESH_MS = 60 * 1000;
const JOB_SHOWN_MS = 15 * 60 * 1000;

/** @type {Record<string, [string, string]>} While it runs, and afterwards. */
const JOB_VERBS = {
	resend_to_group: ["Resending to the groups", "Resent"],
	resend_to_station: ["Resending to the station", "Resent"],
	drop: ["Dropping", "Dropped"],
};

/** @type {(letter: Api.DeadLetter) => string} Leaves out the beginning that all violations of a schema share. */
const shortReason = ({ cause, reason = "", reason_line }) =>
	cause === "schema" ? reason.replace(/^message does not match schema \S+ version \d+: /, "") : (reason_line ?? reason);

/** @param {import("../lib/page.js").Page} page */
export default function deadLettersPage(page) {
	const { station } = page.params;
	const pager = createCursorPager(page);
	/** @type {Set<string>} */
	const selection = new Set();
	let selectionFilter = "";
	let watchedJob = "";
	let dismissedJob = "";

	/** @param {NonNullable<Api.DeadLetterJob>} job */
	function jobProgress(job) {
		const [during, after] = JOB_VERBS[job.action];
		if (job.state === "running") {
			watchedJob = job.started;
			const cancel = letterRights(page, null).mayStop && button("Stop", { small: true, onclick: () => cancelJob(station) });
			const figures = h("span.muted", `${count(job.done + job.skipped)} of ${count(job.total)}`);
			const bar = meter((job.done + job.skipped) / (job.total || 1), during, "accent");
			return card({}, h("div.progress", h("div.spread", h("span.strong", during), h("span.row", figures, cancel)), bar));
		}
		if (job.started === dismissedJob || (job.started !== watchedJob && Date.now() - Date.parse(job.started) > JOB_SHOWN_MS))
			return null;
		const skipped = job.skipped > 0 && `${count(job.skipped)} could not be resent. Resend one by itself to see the reason. `;
		return notice(
			job.skipped || job.state === "cancelled" ? "warn" : "good",
			`${after} ${count(job.done)} of ${plural(job.total, "dead letter")}`,
			h(
				"div.spread",
				h(
					"span",
					skipped,
					job.state === "cancelled" ? "The operation was stopped. It began " : "The operation began ",
					timeAgo(job.started),
					".",
				),
				button("Dismiss", { small: true, kind: "quiet", onclick: () => (dismissedJob = job.started) }),
			),
		);
	}

	/** @type {(total: number, isBusy: boolean) => import("../lib/dom.js").View} */
	function toolbar(total, isBusy) {
		const { group, cause } = page.query;
		const groups = stationOf(page).data?.groups ?? [];
		/** @type {() => import("./dead-letters/actions.js").Choice} */
		const choice = () =>
			selection.size
				? {
						station,
						ids: [...selection],
						count: selection.size,
						hasNoGroup: cause === "schema",
						onDone: (ids) => ids.forEach((id) => selection.delete(id)),
					}
				: {
						station,
						filter: filterOf(page.query),
						count: total,
						hasNoGroup: cause === "schema",
					};
		const scope = selection.size ? `${count(selection.size)} selected` : isSearch(page.query) ? "all matching" : group || cause ? `${count(total)} matching` : "all";
		const { mayResend, mayProduce, mayCopy, mayDrop } = letterRights(page, group);
		const disabled = !selection.size && (!total || isBusy);
		return h(
			"div.toolbar",
			querySelect(page, "cause", "Cause", [["", "Any cause"], ...Object.entries(CAUSES).map(([value, { label }]) => [value, label])]),
			querySelect(page, "group", "Group", [["", "Any group"], ...groups.map((each) => [each.group, each.group])]),
			mayResend && h(
				"span.row.push",
				button(`Resend ${scope}`, {
					icon: "send",
					kind: selection.size ? "primary" : undefined,
					disabled,
					onclick: () => resend({ ...choice(), mayProduce }),
				}),
				!disabled &&
					menu("More actions on dead letters", [
						mayCopy && { label: `Copy ${scope}`, icon: "copy", onclick: () => copy(choice()) },
						selection.size > 0 && { label: "Clear the selection", icon: "close", onclick: () => selection.clear() },
						mayDrop && { label: `Drop ${scope}`, icon: "trash", danger: true, onclick: () => drop(choice()) },
					]),
			),
		);
	}

	/** @param {Api.DeadLetterInfo} info */
	function list(info) {
		const { after } = page.query;
		const filter = filterOf(page.query);
		const refresh = isSearch(filter) ? { every: SEARCH_REFRESH_MS } : {};
		// An action must not reach selected rows that a new filter hides.
		if (selectionFilter !== JSON.stringify(filter)) selection.clear();
		selectionFilter = JSON.stringify(filter);
		const letters = page.get(path("stations/{station}/dead-letters", station), { ...filter, cursor: after, limit: 50 }, refresh);
		const link = (/** @type {Api.DeadLetter} */ letter) => page.link({ id: letter.ref });
		const hasGroups = !isQueuePage() || (stationOf(page).data?.groups.length ?? 0) > 1;
		const hasIds = Boolean(letters.data?.dead_letters.some((letter) => letter.job_id));
		/** @type {(import("../ui/table.js").Column<Api.DeadLetter> | false)[]} */
		const columns = [
			{ title: "Id", cell: (letter) => h("a.name", { href: link(letter) }, letter.ref) },
			hasIds && { title: "Job", cell: ({ job_id }) => (job_id ? h("span.job-name", job_id) : none()) },
			{ title: "Cause", cell: (letter) => [causeBadge(letter.cause), letter.resent && [" ", badge("Resent", "good")]] },
			{
				title: "Reason",
				cell: (letter) => (letter.reason ? h("span.truncate", { title: letter.reason }, shortReason(letter)) : none()),
				grow: true,
			},
			hasGroups && { title: "Group", cell: (letter) => letter.group ?? none(), wide: true },
			{ title: isQueuePage() ? "Attempts" : "Deliveries", cell: (letter) => count(letter.deliveries), numeric: true, wide: true },
			{ title: "Failed", cell: (letter) => timeAgo(letter.time), wide: true },
		];
		return card(
			{ flush: true },
			searchForm(page),
			toolbar(letters.data?.total ?? 0, info.job?.state === "running"),
			loaded(letters, (data) => [
				table({
					label: "Dead letters",
					rows: data.dead_letters,
					key: (letter) => letter.ref,
					href: link,
					current: (letter) => letter.ref === page.query.id,
					selection: letterRights(page, page.query.group).mayResend ? selection : undefined,
					columns: page.query.id ? columns.slice(0, 4) : columns,
					empty: data.next
						? h("p.all-clear", "None among these; there may be more on the next page.")
						: noMatch(page, "dead letter", FILTERS),
				}),
				!!data.unevaluated && h("p.all-clear", `The condition leaves out ${plural(data.unevaluated, "dead letter")}: not JSON, or of a wrong type.`),
				isSearch(filter) && data.next && h("p.all-clear", `This page has searched ${count(data.examined)} of ${plural(data.total, "dead letter")}.`),
				pager(data.next),
			]),
		);
	}

	/** @param {Api.DeadLetterInfo} info */
	function content(info) {
		const turnOn = command("station set", [station], { "dead-letters": "failed" });
		const kept = info.max_age ? `Kept for ${duration(info.max_age)}` : "Kept until they are removed";
		const held = info.holds ? " Beyond that, failed messages are held in their group." : "";
		const limits = `${kept}, up to ${count(info.max_count)} and ${bytes(info.max_bytes)} for each partition.${held}`;
		const discarded = info.discarded > 0 && ` These limits have discarded ${count(info.discarded)}.`;
		const cause = isQueuePage()
			? "A job appears here when it has used up its attempts, or a worker rejects it. "
			: "A message appears here when a group refuses it or gives it up. ";
		const nothing = info.enabled
			? { title: "No dead letters", text: [cause, limits, discarded] }
			: { title: "Dead letters are off", text: "A message that a group refuses or gives up is not kept.", command: turnOn };
		if (!info.count) return [info.job && jobProgress(info.job), card({}, empty({ icon: "dead-letter", ...nothing }))];
		return [
			!info.enabled && notice("info", "Failed messages no longer become dead letters", commandLine(turnOn)),
			tiles(
				Object.entries(CAUSES).map(([cause, { label, hint }]) =>
					tile({ label, hint, value: count(info.causes[/** @type {Api.DeadLetter["cause"]} */ (cause)]), href: page.link({ cause, after: null }) }),
				),
			),
			info.job && jobProgress(info.job),
			h(
				"div",
				{ key: "letters", class: page.query.id ? "split" : undefined },
				list(info),
				page.query.id && letterDetail(page, page.query.id),
			),
			h("p.muted.small", limits, discarded),
		];
	}

	return () => [stationHeader(page, "dead-letters"), loaded(page.get(path("stations/{station}/dead-letters/info", station)), content)];
}

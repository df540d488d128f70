// SPDX-License-Identifier: Apache-2.0
// The list of work queues, with their jobs in each state.
import { h } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { isCopy, isWholeCopy, mayCreate } from "../lib/session.js";
import { commandLine } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { card, pageHeader, status } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { none, queueHref } from "./common.js";
import { JOB_STATES } from "./group/job-states.js";
import { figure, partialNotice } from "./station/describe.js";
import { createQueue } from "./station/queue.js";

/** @typedef {import("../ui/table.js").Column<Api.Queue>} Column */

/**
 * The state is not known without the group, which a writer does not see, or among the queues of a partial copy.
 * @param {Api.Queue} queue
 */
function stateCell({ damaged, partial, paused, group }) {
	if (damaged || partial) return status(damaged ? "Damaged" : "No leader", "bad");
	if (paused) return status("Paused", "warn");
	if (isWholeCopy()) return status("Standby", "info");
	if (group === undefined || isCopy()) return none();
	return group ? status("Active", "good") : status("No group", "warn");
}

/** @param {keyof Api.JobCounts} state @param {{ tone?: string, wide?: boolean }} [looks] @returns {Column} */
function jobColumn(state, { tone, wide } = {}) {
	const cell = (/** @type {Api.Queue} */ { jobs }) => (jobs[state] === undefined ? none() : figure(jobs[state], tone));
	return { title: JOB_STATES[state][0], numeric: true, wide, cell };
}

/** @type {Column[]} */
const COLUMNS = [
	{ title: "Queue", grow: true, cell: ({ queue }) => h("a.name.truncate", { href: queueHref(queue) }, queue) },
	{ title: "State", cell: stateCell },
	jobColumn("waiting"),
	jobColumn("running", { wide: true }),
	jobColumn("retrying", { tone: "warn", wide: true }),
	jobColumn("delayed", { wide: true }),
	jobColumn("dead", { tone: "bad" }),
];

function noQueues() {
	if (!mayCreate("queues")) return empty({ icon: "queue", title: "No queues", text: "There is no queue that you may use." });
	return empty({
		icon: "queue",
		title: "No queues yet",
		text: "A queue keeps each job until a worker has done it, and retries a failed one with backoff.",
		actions: button("Get started", { href: "#/start" }),
		command: "thebes queue add jobs",
	});
}

/** @param {import("../lib/page.js").Page} page */
export default function queuesPage(page) {
	/** @param {Api.QueueList} list */
	const content = ({ queues, total }) => [
		table({
			label: "Queues",
			columns: COLUMNS,
			rows: queues,
			key: ({ queue }) => queue,
			href: ({ queue }) => queueHref(queue),
			empty: !total && noQueues(),
		}),
		pager(page, total),
	];

	return () => {
		const { offset, limit } = listQuery(page);
		const list = page.get("queues", { offset, limit });
		return [
			pageHeader({
				title: "Queues",
				badges: list.data && h("span.counter", count(list.data.total)),
				description: "Background jobs, which workers share.",
				actions: mayCreate("queues") && button("Create queue", { icon: "plus", kind: "primary", onclick: createQueue }),
			}),
			list.data && partialNotice(list.data, "Their jobs are not counted, and queues may be missing here."),
			card({ flush: true }, loaded(list, content)),
			Boolean(list.data?.total) && commandLine("thebes queue ls"),
		];
	};
}

// SPDX-License-Identifier: Apache-2.0
// The retained messages of MQTT clients. The URL has the filter, and the selected topic.
import { send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { dateTime, plural } from "../lib/format.js";
import { href } from "../lib/router.js";
import { isWholeCopy } from "../lib/session.js";
import { commandLine } from "../ui/code.js";
import { button, searchBox } from "../ui/controls.js";
import { confirm } from "../ui/dialog.js";
import { card, facts, pageHeader } from "../ui/layout.js";
import { headerList, payloadViewer, SHOWN_BYTES } from "../ui/payload.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager, table } from "../ui/table.js";
import { act } from "../ui/toast.js";
import { messagePane } from "./common.js";
import { clipped, mqttTabs, PAYLOAD_COLUMNS } from "./mqtt/parts.js";

/** @typedef {import("../lib/page.js").Page} Page */

/** @type {(filter: string) => boolean} The server would refuse a filter that is only half typed. */
const isFilter = (filter) => !filter.startsWith("$share/") && filter.split("/").every((level, index, all) => level === "+" || (level === "#" && index === all.length - 1) || !/[+#]/.test(level));

/** @param {Page} page @param {string} filter */
function clear(page, filter) {
	const query = { filter, dry_run: true };
	return act(async () => confirmClear(page, filter, await send("DELETE", "mqtt/retained", { query })));
}

/** @param {Page} page @param {string} filter @param {{ deleted: number, plan?: string }} preview */
function confirmClear(page, filter, { deleted: total, plan }) {
	return confirm({
		title: `Delete ${plural(total, "retained message")}?`,
		text: ["New subscribers of ", h("code", filter), ` no longer get ${total === 1 ? "it" : "them"}. Present subscribers are not notified.`],
		submit: "Delete",
		danger: true,
		command: command("mqtt clear", [filter]),
		run() {
			page.setQuery({ topic: null, offset: null });
			return send("DELETE", "mqtt/retained", { query: { filter, accept_loss: true, expected_plan: plan } });
		},
		done: total === 1 ? "Deleted the message" : "Deleted the messages",
	});
}

/** @param {Page} page @param {string} topic */
function detail(page, topic) {
	const actions = [
		!isWholeCopy() && button("Delete", { icon: "trash", small: true, onclick: () => clear(page, topic) }),
		button("Close the message", { icon: "close", iconOnly: true, small: true, kind: "quiet", href: page.link({ topic: null }) }),
	];
	/** @param {Api.MqttRetained} message */
	const view = (message) => [
		facts([["Topic", h("code", topic)], ["QoS", String(message.qos)], message.expires && ["Expires", dateTime(message.expires)]]),
		payloadViewer(topic, message),
		Object.keys(message.headers).length > 0 && [h("h3", "Properties"), headerList(message.headers)],
		commandLine(command("mqtt get", [topic])),
	];
	return messagePane(topic, card({ title: "Retained message", actions }, loaded(page.get("mqtt/retained/message", { topic, payload_bytes: SHOWN_BYTES }), view)));
}

/** @param {Page} page */
export default function mqttRetainedPage(page) {
	/** @param {Api.MqttMessage} message */
	const link = (message) => page.link({ topic: message.topic });
	/** @param {string} title */
	const noTopic = (title) => empty({ icon: "search", title, text: "Write a whole topic, with + for one level and # for all further ones: plant/+/status or plant/#." });

	/** @param {Api.MqttRetainedList} list */
	const content = ({ messages, total }) => [
		table({
			label: "Retained messages",
			rows: messages,
			key: (message) => message.topic ?? "",
			href: link,
			current: (message) => message.topic === page.query.topic,
			columns: [
				{ title: "Topic", cell: (message) => h("a.strong", { href: link(message) }, clipped(message.topic ?? "")) },
				...PAYLOAD_COLUMNS.filter((column) => !(column.wide && page.query.topic)),
			],
			empty: page.query.filter
				? noTopic("No topic matches")
				: empty({ icon: "message", title: "No retained messages", text: "A client leaves one by publishing with the retain flag." }),
		}),
		pager(page, total),
	];

	return () => {
		const { filter, topic } = page.query;
		const { offset, limit } = listQuery(page);
		const list = isFilter(filter ?? "") ? page.get("mqtt/retained", { filter, offset, limit }) : undefined;
		const total = list?.data?.total ?? 0;
		const toolbar = h(
			"div.toolbar",
			searchBox(page, "Topic filter, such as plant/#", "filter"),
			list?.data && h("span.muted.push", plural(total, "message")),
			filter && total > 0 && !isWholeCopy() && button("Delete these", { icon: "trash", onclick: () => clear(page, filter) }),
		);
		return [
			pageHeader({
				title: "Retained messages",
				crumbs: [["Clients", href`/clients`]],
				description: "Each new subscriber first gets the last retained message of its topics.",
			}),
			mqttTabs("retained"),
			h("div.split", card({ flush: true }, toolbar, list ? loaded(list, content) : noTopic("This is not a filter")), topic && detail(page, topic)),
			commandLine(command("mqtt retained", [filter])),
		];
	};
}

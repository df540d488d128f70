// SPDX-License-Identifier: Apache-2.0
import { path, send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { count, duration, plural, sentence } from "../lib/format.js";
import { button, menu } from "../ui/controls.js";
import { confirm } from "../ui/dialog.js";
import { badge, card, notice, pageHeader, timeAgo } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { listQuery, pager } from "../ui/table.js";
import { act } from "../ui/toast.js";
import { editAlert, TARGETS, TRIGGERS } from "./alerts/form.js";
import { capitalised } from "./common.js";
import { ownerNotice } from "./owners.js";
import { isChangeable } from "./read-only.js";

const ALERTS_A_PAGE = 100;

/** @type {Record<string, [string, import("../ui/layout.js").Tone]>} */
const STATES = { ok: ["Quiet", "good"], firing: ["Firing", "bad"] };

/** @param {string} name */
const removeAlert = (name) =>
	confirm({
		title: `Remove alert ${name}?`,
		text: "Its conditions are no longer watched, and its secrets are deleted.",
		submit: "Remove",
		danger: true,
		command: command("alert rm", [name]),
		run: () => send("DELETE", path("alerts/{alert}", name)),
		done: `Removed ${name}`,
	});

/** @type {(trigger: string, fields: Api.AlertSettings) => string} */
function triggerText(trigger, fields) {
	if (trigger === "lag") return `A group is ${count(fields.lag ?? 1000)} behind`;
	if (trigger === "disk") return `A disk is ${fields.disk_percent ?? 85}% full`;
	if (trigger === "memory") return `Memory is ${fields.memory_percent ?? 90}% full`;
	return trigger === "doctor" && fields.severity === "critical" ? "The doctor finds a critical problem" : (TRIGGERS[trigger] ?? trigger);
}

/** @param {import("../lib/page.js").Page} page */
export default function alertsPage(page) {
	/** @type {Set<string>} */
	const testing = new Set();

	/** @param {string} name */
	async function test(name) {
		if (testing.has(name)) return;
		testing.add(name);
		await act(() => send("POST", path("alerts/{alert}/test", name)), {
			done: "The target has accepted a test message",
			command: command("alert test", [name]),
		});
		testing.delete(name);
	}

	/** @param {Api.Alert} alert */
	function alertCard(alert) {
		const { name, fields, conditions = [], trouble, waiting } = alert;
		const scope = [fields.group && `group ${fields.group}`, fields.station && `station ${fields.station}`].filter(Boolean).join(" of ");
		/** @type {(label: string, ...content: import("../lib/dom.js").View[]) => import("../lib/dom.js").View} */
		const part = (label, ...content) => h("div", h("dt", label), h("dd", content));
		/** @param {Api.AlertCondition} condition */
		const firing = (condition) =>
			h(
				"li",
				h("span", sentence(condition.text)),
				h("span.muted.small", "began ", timeAgo(condition.since), " · checked ", timeAgo(condition.checked ?? condition.since)),
			);
		return card(
			{
				title: [name, " ", alert.standby ? badge("Standby", "info") : badge(...(STATES[alert.state] ?? [capitalised(alert.state), "warn"]))],
				class: "alert-card",
				actions: [
					button("Send a test", { icon: "send", small: true, "aria-busy": testing.has(name), onclick: () => test(name) }),
					menu(`Actions for ${name}`, [
						(!alert.standby || isChangeable(page, "alert", name, { secrets: true })) && { label: "Change", icon: "edit", onclick: () => editAlert(alert) },
						!alert.standby && { label: "Remove", icon: "trash", danger: true, onclick: () => removeAlert(name) },
					]),
				],
			},
			h(
				"div.stack",
				conditions.length > 0 && h("ul.conditions", { "aria-label": "Conditions that hold now" }, conditions.map(firing)),
				ownerNotice(alert),
				trouble &&
					notice("warn", waiting > 0 ? "Messages are not sent" : "This alert has a problem", sentence(trouble), waiting > 0 && `Waiting: ${plural(waiting, "change")}.`),
				h(
					"dl.summary",
					part(
						"Reports when",
						fields.triggers.map((trigger) => h("div", triggerText(trigger, fields))),
					),
					part(
						"Watches",
						capitalised(scope || "everything"),
						Boolean(fields.for) && h("div.muted.small", `after ${duration(fields.for)}`),
					),
					part("Sends to", TARGETS[fields.target], h("div.muted.small", fields.to?.join(", ") ?? (alert.host && `${alert.host}:${alert.port}`))),
					part(
						"Sent",
						plural(alert.sent ?? 0, "message"),
						h("div.muted.small", "changed ", timeAgo(alert.changed), fields.run_as ? `, runs as ${fields.run_as}` : alert.changed_by && ` by ${alert.changed_by}`),
					),
				),
			),
		);
	}

	const nothing = empty({
		icon: "alert",
		title: "No alerts yet",
		text: "Learn of lag, dead letters or a full disk in Slack, Teams or PagerDuty, through a webhook, or by e-mail.",
		command: command("alert add", ["backlog"], { on: "lag,dead-letters", slack: "@url.txt" }),
	});

	return () => {
		const alerts = page.get("alerts", { offset: listQuery(page, { limit: ALERTS_A_PAGE }).offset });
		return [
			pageHeader({
				title: "Alerts",
				description: "An alert sends a message when a condition begins, gets worse, and ends.",
				actions: alerts.data && button("New alert", { icon: "plus", kind: "primary", onclick: () => editAlert() }),
			}),
			loaded(alerts, (data) => [
				data.total
					? data.alerts.map((alert) => h("div", { key: alert.name }, alertCard(alert)))
					: card({}, nothing),
				pager(page, data.total),
			]),
		];
	};
}

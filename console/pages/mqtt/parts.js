// SPDX-License-Identifier: Apache-2.0
// What the pages about MQTT share.
import { send } from "../../lib/api.js";
import { command } from "../../lib/command.js";
import { h } from "../../lib/dom.js";
import { bytes, plural } from "../../lib/format.js";
import { href, withQuery } from "../../lib/router.js";
import { confirm } from "../../ui/dialog.js";
import { status, tabs } from "../../ui/layout.js";
import { payloadPreview } from "../../ui/payload.js";
import { none } from "../common.js";

/** @typedef {{ client_id: string, user?: string, role?: string }} Address */

/** @param {"sessions" | "retained"} current */
export const mqttTabs = (current) =>
	tabs("MQTT", [
		{ label: "Sessions", href: href`/mqtt`, current: current === "sessions" },
		{ label: "Retained messages", href: href`/mqtt/retained`, current: current === "retained" },
	]);

/** @type {(session: Address) => Address} */
export const addressOf = ({ client_id, user, role }) => ({ client_id, user: user || undefined, role });

/** @type {(session: Address) => (string | undefined)[]} The arguments of a command about the session. */
export const sessionWords = ({ client_id, user, role }) => [client_id, role ? (user ?? "") : user || undefined, role];

/** @param {Address} session */
export const sessionHref = (session) => withQuery(href`/mqtt/session`, addressOf(session));

/** @param {Api.MqttSession} session */
export const sessionState = ({ state }) => (state === "connected" ? status("Connected", "good") : status(state === "shared" ? "Shared" : "Offline"));

/** @param {Api.MqttSession} session */
export const endSession = (session) =>
	confirm({
		title: `End the session of ${session.client_id}?`,
		text: `Its subscriptions and ${plural(session.queued, "queued message")} are discarded, and its will is published.`,
		submit: "End session",
		danger: true,
		command: command("mqtt rm", sessionWords(session)),
		run: () => send("DELETE", "mqtt/sessions", { query: { ...addressOf(session), accept_loss: true } }),
		done: "Ended the session",
	});

/** @type {(text: string) => import("../../lib/dom.js").View} A topic or a client id in a table, which may be very long. */
export const clipped = (text) => h("span.clipped", { title: text }, text);

/** @type {import("../../ui/table.js").Column<Api.MqttMessage>[]} */
export const PAYLOAD_COLUMNS = [
	{ title: "Payload", grow: true, cell: (message) => (message.topic === undefined ? none() : payloadPreview(message)) },
	{ title: "QoS", numeric: true, wide: true, cell: (message) => String(message.qos) },
	{ title: "Size", numeric: true, wide: true, cell: (message) => (message.size === undefined ? none() : bytes(message.size)) },
];

// SPDX-License-Identifier: Apache-2.0
// The role of the account in this region, the lag of a copy, and the switch.
import { send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { count, dateTime, duration } from "../lib/format.js";
import { button } from "../ui/controls.js";
import { confirm, formDialog } from "../ui/dialog.js";
import { badge, card, facts, notice, pageHeader, tile, tiles } from "../ui/layout.js";
import { empty, loaded } from "../ui/states.js";
import { table } from "../ui/table.js";
import { optional } from "./common.js";
import { ownerNotice, runAsField } from "./owners.js";

/** @type {Record<string, string>} */
const ROLES = { primary: "Writable", following: "Read-only copy", promoting: "Taking over", fenced: "Fenced" };

/** @param {number} [seconds] */
const lagTime = (seconds) => (seconds ? duration(Math.ceil(seconds) * 1e9) : "0 s");

/** @param {number} messages @param {boolean} [isUnknown] true if that is only a lower bound */
function lagCount(messages, isUnknown) {
	if (!isUnknown) return count(messages);
	return messages ? `at least ${count(messages)}` : "unknown";
}

/** @param {Api.Region} region */
const follow = (region) =>
	formDialog({
		title: "Follow another region",
		description: "The stations become read-only here. Schemas and stored users become those of the other region.",
		submit: "Follow",
		fields: [
			{ name: "url", label: "Its leaf port", value: region.url, required: true, mono: true, placeholder: "tls://east.example.com:7422" },
			{ name: "user", label: "Management user there", half: true },
			{ name: "password", label: "Password", type: "password", autocomplete: "new-password", half: true },
			{ name: "credentials", label: "Or its credentials", type: "textarea", rows: 3, mono: true, advanced: true, hint: "The JWT and seed of a user, for the account of an operator." },
			{ name: "stations", label: "Stations", placeholder: "orders*, payments", hint: "Without names, all of them." },
			runAsField(),
		],
		command: (values) =>
			command("region follow", [values.url || "URL"], { login: values.user, "secret-file": values.password && "password.txt", "login-creds": values.credentials && "user.creds", stations: values.stations, "run-as": values.run_as }),
		run: (values) => {
			const stations = values.stations ? values.stations.split(",").map((name) => name.trim()) : undefined;
			return send("POST", "region/follow", { body: { url: values.url, user: optional(values.user), password: optional(values.password), credentials: optional(values.credentials), stations, run_as: optional(values.run_as) } });
		},
		done: "The server connects to the other region",
	});

/** Returns the sentence on what a forced promotion gives up. @param {Api.Region} region */
function lossText(region) {
	if (region.lag_messages === undefined) return "Whatever the other region has accepted since it took over is missing here.";
	const known = `${count(region.lag_messages)} ${region.lag_messages === 1 ? "message" : "messages"}`;
	if (region.origin_fenced && !region.lag_unknown) return `It gives up ${known} that only the old side has.`;
	const since = `whatever the old side has accepted since ${region.last_contact ? dateTime(region.last_contact) : "the last contact"}`;
	return region.lag_messages ? `It gives up ${known} that the copy is known to lack, and ${since}.` : `It gives up ${since}.`;
}

/** @param {Api.Region} region @param {boolean} force */
const promote = (region, force) =>
	confirm({
		title: force ? "Take over without the old side?" : "Switch to this region?",
		text: force
			? `This region becomes writable at once. ${lossText(region)}`
			: "The old side becomes read-only. This region becomes writable when it has everything.",
		submit: force ? "Take over" : "Switch",
		danger: force,
		command: command("region promote", [], { force, planned: !force }),
		run: () => send("POST", "region/promote", { body: force ? { force } : { planned: true } }),
		done: "The switch has begun",
	});

/** @param {Api.Region} region */
function actions(region) {
	const copies = region.role === "following" || region.role === "promoting";
	return [
		button("Follow", { onclick: () => follow(region) }),
		!region.writable && button("Take over now", { onclick: () => promote(region, true) }),
		copies && button("Switch to this region", { kind: "primary", onclick: () => promote(region, false) }),
	];
}

/** @param {Api.Region} region */
const streamsCard = (region) =>
	card(
		{ title: region.unplanned ? "Messages behind these sequences may be missing" : "Copies", count: region.stream_count, flush: true },
		table({
			label: "Copied streams",
			rows: region.streams ?? [],
			key: (row) => row.stream,
			columns: [
				{ title: "Stream", cell: (row) => [h("span.name", row.stream), (row.trouble || row.mixed) && h("div.small", row.trouble ?? "between two states of the origin")] },
				{ title: "Copied up to", cell: (row) => count(row.copied_seq), numeric: true },
				{ title: "Messages behind", cell: (row) => lagCount(row.lag_messages ?? row.origin_seq - row.copied_seq, row.lag_unknown), numeric: true },
				!region.unplanned && { title: "Lag", cell: (row) => lagTime(row.lag_seconds), numeric: true },
				!region.unplanned && { title: "Local groups", cell: (row) => count(row.local_groups ?? 0), numeric: true, wide: true },
				!region.unplanned && { title: "They missed", cell: (row) => count(row.missed ?? 0), numeric: true, wide: true },
			],
		}),
	);

/** @typedef {{ name: string, role: string, isHere?: boolean, contact?: string, lag_messages?: number, lag_unknown?: boolean, lag_seconds?: number }} Side */

/** The writable side comes first. @param {Api.Region} region */
function sidesCard(region) {
	/** @type {Side[]} */
	const sides = [{ name: region.name ?? "", role: ROLES[region.role] ?? "Connecting", isHere: true, lag_messages: region.lag_messages, lag_unknown: region.lag_unknown, lag_seconds: region.lag_seconds }];
	if (region.url && !region.writable) {
		const role = !region.connected ? "Not reached" : region.origin_fenced ? ROLES.fenced : ROLES.primary;
		sides.unshift({ name: region.origin_name ?? region.url, role, contact: region.last_contact });
	}
	for (const copy of region.copies ?? []) {
		sides.push({ ...copy, name: copy.name ?? "Without a name", role: copy.connected ? ROLES.following : "Not reached", contact: copy.last_contact });
	}
	for (const old of region.former_origins ?? []) {
		if (old.role !== "following") sides.push({ name: old.url, role: ROLES[old.role ?? ""] ?? "Not reached" });
	}
	return card(
		{ title: "Regions", flush: true },
		table({
			label: "Regions",
			rows: sides,
			key: (side) => sides.indexOf(side),
			columns: [
				{ title: "Region", cell: (side) => h("span.row", h("span.name", side.name), side.isHere && badge("This one")) },
				{ title: "Role", cell: (side) => side.role },
				{ title: "Messages behind", cell: (side) => side.lag_messages !== undefined && lagCount(side.lag_messages, side.lag_unknown), numeric: true },
				{ title: "Lag", cell: (side) => side.lag_seconds !== undefined && lagTime(side.lag_seconds), numeric: true },
				{ title: "Last contact", cell: (side) => side.contact && dateTime(side.contact), numeric: true, wide: true },
			],
		}),
	);
}

/** @type {Record<string, string>} */
const DEFINITION_STATES = { copied: "Copied", own: "Only in this region", lacks_secrets: "Lacks its secrets", outdated: "Outdated", missing: "Not copied" };

/** @param {Api.Region} region */
const definitionsCard = (region) =>
	card(
		{ title: "Flows, connectors, alerts and other definitions", flush: true },
		table({
			label: "Definitions",
			rows: region.definitions ?? [],
			key: (row) => `${row.kind} ${row.name}`,
			columns: [
				{ title: "Name", cell: (row) => h("span.name", row.name) },
				{ title: "Kind", cell: (row) => row.kind },
				{ title: "State", cell: (row) => [badge(DEFINITION_STATES[row.state], row.trouble && "warn"), row.trouble && h("div.small", row.trouble)] },
			],
		}),
	);

/** @param {Api.Region} region */
function details(region) {
	if (region.role === "none" && !region.joining) {
		const text = "A second region keeps a read-only copy of an account, and takes over when the first one is lost.";
		return card({}, empty({ icon: "cluster", title: "No second region", text, command: command("region follow", ["tls://east.example.com:7422"]) }));
	}
	return [
		region.url && ownerNotice(region),
		region.trouble && notice("warn", region.fence_pending ? "The old side is not fenced yet" : "The other region is not followed", region.trouble),
		region.switch_refusal && notice("warn", "A planned switch is refused", region.switch_refusal),
		tiles([
			tile({ label: "Role", value: ROLES[region.role] ?? "Connecting", hint: `epoch ${region.epoch}` }),
			region.lag_messages !== undefined && tile({ label: "Messages behind", value: lagCount(region.lag_messages, region.lag_unknown), hint: region.up_to_date ? "up to date" : "at the last contact" }),
			region.lag_seconds !== undefined && tile({ label: "Lag", value: lagTime(region.lag_seconds) }),
		]),
		sidesCard(region),
		(region.url || region.last_contact) &&
			card(
				{ title: "The other region" },
				facts([
					region.url && ["Address", h("span.mono.wraps", region.url)],
					region.last_contact && ["Last contact", dateTime(region.last_contact)],
					["Stations", region.stations.join(", ")],
				]),
			),
		Boolean(region.streams?.length) && streamsCard(region),
		Boolean(region.definitions?.length) && definitionsCard(region),
		region.saved.length > 0 &&
			card(
				{ title: "Messages that only this region had" },
				facts(region.saved.map((row) => [row.from, h("span.mono.wraps", row.stream)])),
			),
	];
}

/** @param {import("../lib/page.js").Page} page */
export default function regionPage(page) {
	return () => {
		const region = page.get("region");
		return [
			pageHeader({ title: "Region", description: "One region of an account is writable. Others follow it.", actions: region.data && actions(region.data) }),
			loaded(region, details),
		];
	};
}

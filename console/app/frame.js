// SPDX-License-Identifier: Apache-2.0
// What surrounds every page: the navigation, and the banners about the state of the server.

import { h } from "../lib/dom.js";
import { plural } from "../lib/format.js";
import { lacksMajority } from "../lib/health.js";
import { isOffered, ROUTES } from "../lib/routes.js";
import { can, session } from "../lib/session.js";
import { button } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { icon, logo } from "../ui/icons.js";
import { age } from "../ui/states.js";
import { act } from "../ui/toast.js";
import { connection, logOut } from "./connection.js";
import { openJump } from "./jump.js";
import { applyTheme, currentTheme, THEMES } from "./theme.js";

/** @typedef {import("../lib/routes.js").Route} Route */

const JUMP_KEYS = /Mac|iPhone|iPad/.test(navigator.userAgent) ? "⌘K" : "Ctrl K";

const READ_ONLY_TEXTS = {
	following: { title: "Read-only copy.", text: "Produce and make changes in the writable region. Its newest messages may not be here yet." },
	promoting: { title: "Read-only copy.", text: "This region is taking over, and is writable when the switch has ended." },
	fenced: { title: "Read-only: this region is fenced.", text: "Another region has taken over, and its changes do not arrive here." },
};

const brand = () => h("a.brand", { href: "#/" }, logo(), "Thebes");

/** @param {Route | undefined} current */
function navigation(current) {
	const entries = ROUTES.filter((route) => route.section !== undefined && isOffered(route, can));
	/** @param {Route} route */
	const link = (route) =>
		h("a", { href: `#${route.path}`, "aria-current": route.path === (current?.under ?? current?.path) && "page" }, icon(route.icon ?? ""), route.title);
	const section = (/** @type {string | undefined} */ name) =>
		h("div", name && h("p.section-name", name), entries.filter((route) => route.section === name).map(link));
	return h("nav.navigation", { "aria-label": "Main" }, [...new Set(entries.map((route) => route.section))].map(section));
}

function account() {
	const isAnonymous = session.login === "anonymous";
	const name = session.user || (isAnonymous ? "No login" : "Token");
	const place = [session.account !== "$G" && session.account, session.cluster && session.node].filter(Boolean).join(" · ");
	const theme = (/** @type {typeof THEMES[0]} */ { name, label, icon }) =>
		button(label, { icon, iconOnly: true, kind: "quiet", small: true, "aria-pressed": String(currentTheme() === name), onclick: () => applyTheme(name) });
	return h(
		"div.account",
		h("div.spread", h("div.themes", { role: "group", "aria-label": "Theme" }, THEMES.map(theme)), h("span.version.truncate", `v${session.version}`)),
		h(
			"div.person",
			h("span.avatar", { "aria-hidden": true }, session.user ? [...session.user][0].toUpperCase() : icon("user")),
			h("div", h("p.truncate", name), h("p.truncate", place || (isAnonymous ? "This server has no users" : can("management") ? "Management" : can("change") ? "Application" : "Viewer"))),
			!isAnonymous && button("Log out", { icon: "logout", iconOnly: true, kind: "quiet", onclick: () => act(logOut) }),
		),
	);
}

/** @param {Route | undefined} current */
function sidebar(current) {
	const jump = h("button.jump-button", { type: "button", onclick: openJump }, icon("search"), "Jump to…", h("kbd", JUMP_KEYS));
	return [jump, navigation(current), account()];
}

/** @param {Route | undefined} current */
function openDrawer(current) {
	return openDialog({ title: "Navigation", bare: "drawer" }, (close) =>
		h(
			"div.sidebar",
			{ onclick: (/** @type {{ target: Element }} */ { target }) => target.closest("a") && close() },
			h("div.spread", brand(), button("Close", { icon: "close", iconOnly: true, kind: "quiet", onclick: close })),
			sidebar(current),
		),
	);
}

/** @param {string} tone @param {string} name @param {string} title @param {import("../lib/dom.js").View} text @param {boolean} [hasLink] */
function banner(tone, name, title, text, hasLink) {
	const link = hasLink && h("a", { href: "#/cluster" }, "Show the nodes");
	return h("div.banner", { class: tone }, icon(name), h("p", h("strong", title), " ", text, " ", link));
}

function readOnlyBanner() {
	if (!session.read_only) return null;
	const { role, partial } = session.read_only;
	const { title, text } = READ_ONLY_TEXTS[role];
	const link = can("management") && h("a", { href: "#/region" }, "Show the region");
	return h("div.banner.info", icon("lock"), h("p", h("strong", title), " ", text, partial && " Stations that are not copied stay writable.", " ", link));
}

/** @param {number | undefined} staleSince */
function banners(staleSince) {
	const { health, isLost } = connection;
	if (isLost) return banner("bad", "warning", "The server does not answer.", ["The console keeps trying. ", age(staleSince ?? connection.healthTime)]);
	const healthAge = connection.isHealthStale && [" ", age(connection.healthTime)];
	const nodes = health?.nodes ?? [];
	const down = nodes.filter((node) => !node.online).map((node) => node.name);
	const full = health?.is_cluster ? nodes.filter((node) => node.disk_full).map((node) => node.name) : [];
	const cause = down.length ? `${plural(down.length, "node")} of ${nodes.length} ${down.length > 1 ? "are" : "is"} down: ${down.join(", ")}.` : "";
	const remedy = "New messages are refused. Lower a station's limits, purge old messages, or add space.";
	return [
		health?.disk_full && banner("bad", "disk", full.length ? `The disk is full on ${full.join(", ")}.` : "The disk is full.", [remedy, healthAge]),
		health?.degraded &&
			(lacksMajority(health)
				? banner("bad", "warning", "The cluster has no majority.", [cause, " Stations without a leader neither store nor deliver messages.", healthAge], true)
				: banner("warn", "warning", "The cluster is degraded.", [cause || "Some stations have no leader.", healthAge], true)),
		staleSince !== undefined && banner("warn", "clock", "Figures on this page are out of date.", age(staleSince)),
	];
}

/** @param {Route | undefined} route @param {import("../lib/dom.js").View} content @param {number | undefined} staleSince */
export function frameView(route, content, staleSince) {
	const skip = (/** @type {Event} */ event) => (event.preventDefault(), document.querySelector("main")?.focus());
	return h(
		"div.frame",
		h("a.skip.button", { href: "#content", onclick: skip }, "Skip to the content"),
		h("aside.sidebar", { "aria-label": "Sidebar" }, brand(), sidebar(route)),
		h(
			"header.top-bar",
			button("Menu", { icon: "menu", iconOnly: true, kind: "quiet", onclick: () => openDrawer(route) }),
			brand(),
			button("Jump to an object or page", { icon: "search", iconOnly: true, kind: "quiet", onclick: openJump }),
		),
		h("main", { id: "content", tabindex: -1 }, h("div.banners", { role: "status" }, readOnlyBanner(), banners(staleSince)), content),
	);
}

addEventListener("keydown", (event) => {
	if (connection.state !== "ready" || document.querySelector("dialog[open]")) return;
	const isTyping = event.target instanceof Element && event.target.closest("input, textarea, select");
	const search = /** @type {HTMLElement | null} */ (document.querySelector("main input[type=search]"));
	const isSlash = event.key === "/" && !isTyping;
	if (!isSlash && !(event.key === "k" && (event.ctrlKey || event.metaKey))) return;
	event.preventDefault();
	if (isSlash && search) search.focus();
	else void openJump();
});

/** Scrolls the navigation to the link of the current page. scrollIntoView would also move the place at which Tab begins. */
export function revealCurrentLink() {
	const list = document.querySelector(".navigation");
	const link = list?.querySelector("[aria-current]")?.getBoundingClientRect();
	if (!list || !link) return;
	const box = list.getBoundingClientRect();
	list.scrollTop += Math.max(0, link.bottom - box.bottom) + Math.min(0, link.top - box.top);
}

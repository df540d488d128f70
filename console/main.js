// SPDX-License-Identifier: Apache-2.0
// Starts the console: finds out who is logged in, and shows the page that the URL names.

import { frameView, revealCurrentLink } from "./app/frame.js";
import { loginView } from "./app/login.js";
import { connect, connection, onLoginChange } from "./app/connection.js";
import { applyTheme } from "./app/theme.js";
import { activity } from "./lib/api.js";
import { h, mount, redraw, whenDrawn } from "./lib/dom.js";
import { Page } from "./lib/page.js";
import { currentLocation, match } from "./lib/router.js";
import { isOffered, needsStorage, ROUTES } from "./lib/routes.js";
import { can, isCopy, isWholeCopy, session } from "./lib/session.js";
import { button } from "./ui/controls.js";
import { closeDialogs, dialogsView } from "./ui/dialog.js";
import { pageHeader } from "./ui/layout.js";
import { empty, failure, noRight, payloadsHidden, skeleton } from "./ui/states.js";
import { toastsView } from "./ui/toast.js";

/** @typedef {import("./lib/dom.js").View} View */
/** @typedef {{ page: Page, route?: import("./lib/routes.js").Route, view: () => View, id: number }} Shown */

/** @type {Shown | undefined} */
let shown;
let lastId = 0;

/** @param {string} title @param {View} content */
const plainPage = (title, content) => [pageHeader({ title }), h("div.card", content)];

/** @param {import("./lib/routes.js").Route | undefined} route @param {Page} page @returns {Promise<() => View>} */
async function viewOf(route, page) {
	if (!route) {
		const actions = button("Go to the overview", { href: "#/" });
		return () => plainPage("Not found", empty({ title: "The console has no such page", actions }));
	}
	if (!route.core && !session.jetstream) {
		const text = "This page needs JetStream: start the server with -js, and enable it for your account.";
		return () => plainPage(route.title, empty({ icon: "station", title: "This server stores no messages", text }));
	}
	if (can("system") && needsStorage(route)) {
		const text = "Log in as a user of another account.";
		return () => plainPage(route.title, empty({ icon: "lock", title: "The system account stores nothing", text }));
	}
	if (!isOffered(route, can)) {
		const lacksPayloads = !can("payloads") && route.rights?.some((right) => right === "payloads" || right === "read");
		return () => plainPage(route.title, lacksPayloads ? payloadsHidden() : noRight("open this page"));
	}
	try {
		const module = await import(`./pages/${route.module}.js`);
		return page.signal.aborted ? () => null : module.default(page);
	} catch (error) {
		// A browser does not fetch a module again that has failed once.
		console.error(error);
		return () => plainPage(route.title, failure({ message: "the page could not be fetched" }, () => location.reload()));
	}
}

function leave() {
	shown?.page.leave();
	shown = undefined;
	closeDialogs();
}

async function navigate() {
	const { path, query } = currentLocation();
	redraw();
	if (connection.state !== "ready") return;
	if (shown?.page.path === path) {
		shown.page.query = query;
		return;
	}
	const isFirst = !shown;
	leave();
	const route = ROUTES.find((each) => match(each.path, path));
	const page = new Page(path, (route && match(route.path, path)) ?? {}, query);
	/** @type {Shown} */
	const next = (shown = { page, route, view: () => skeleton(), id: ++lastId });
	next.view = await viewOf(route, page);
	whenDrawn(() => {
		revealCurrentLink();
		if (isFirst || shown !== next || document.querySelector("dialog[open]")) return;
		scrollTo(0, 0);
		if (!document.activeElement?.closest("main > *")) document.querySelector("main")?.focus({ preventScroll: true });
	});
}

/** Keeps the navigation usable if the view of a page has a fault. @param {Shown} current */
function pageView(current) {
	const { route } = current;
	if (route?.writes && (route.writes === "stations" ? isWholeCopy() : isCopy())) {
		return plainPage(route.title, empty({ icon: "lock", title: "This region is read-only", text: "Use this page in the console of the writable region." }));
	}
	try {
		return current.view();
	} catch (error) {
		console.error(error);
		current.view = () => plainPage("Error", failure({ message: `the console has a fault: ${error}` }, () => location.reload()));
		return current.view();
	}
}

function rootView() {
	if (connection.state === "starting") return connection.isLost && h("main.entrance", h("div.card", failure({ message: connection.problem })));
	if (connection.state === "login" || !shown) return loginView();
	const { page, route, id } = shown;
	// Widgets ask for data while the document is patched, so the sweep comes after that.
	queueMicrotask(() => page.sweep());
	return [frameView(route, h("div.page", { key: id }, pageView(shown)), page.staleSince()), dialogsView(), toastsView()];
}

activity.onChange = redraw;
activity.onRemoval = () => shown?.page.cancelRequests();
onLoginChange(() => (leave(), navigate()));
addEventListener("hashchange", navigate);
document.addEventListener("visibilitychange", redraw);
applyTheme();
mount(/** @type {Element} */ (document.getElementById("console")), rootView);
void connect();

// SPDX-License-Identifier: Apache-2.0
// The login, and the health of the server. Both are checked every few seconds while the tab is visible.

import { activity, ApiError, get, send } from "../lib/api.js";
import { redraw } from "../lib/dom.js";
import { discardDrafts } from "../lib/draft.js";
import { session } from "../lib/session.js";
import { errorText } from "../ui/toast.js";
import { askAtNextSignIn, finishSignIn } from "./sign-in.js";

const CHECK_MS = 4000;
const CHECK_TIMEOUT_MS = 15_000;
const NO_COOKIE = "The browser did not keep the cookie of the login.";

export const connection = {
	/** @type {"starting" | "login" | "ready"} */
	state: "starting",
	/** How users log in: "password", "token" or "none". */
	method: "password",
	/** @type {Api.SignInProvider[]} */
	providers: [],
	/** Why the last attempt to log in has failed. */
	loginProblem: "",
	hasExpired: false,
	isLost: false,
	problem: "",
	/** @type {Api.Cluster | undefined} */
	health: undefined,
	/** When `health` arrived, in milliseconds. */
	healthTime: 0,
	isHealthStale: false,
};

let onChange = () => {};
let timer = 0;
let lastCheck = 0;

/** @param {() => void} handler runs when the login begins or ends */
export function onLoginChange(handler) {
	onChange = handler;
}

/** @param {"starting" | "login" | "ready"} state */
function enter(state) {
	if (connection.state === state) return;
	connection.hasExpired = connection.state === "ready";
	connection.state = state;
	onChange();
}

/** @param {Api.Session} answer */
function begin(answer) {
	// Nothing that was loaded for one user may stay for the next.
	if (session.node && (session.user !== answer.user || session.account !== answer.account)) {
		discardDrafts();
		return location.reload();
	}
	Object.assign(session, { read_only: undefined }, answer);
	connection.loginProblem = "";
	return enter("ready");
}

/** An answer with an error means that the server is there; the pages report it. @param {AbortSignal} signal */
async function checkHealth(signal) {
	const health = await get("cluster", {}, signal).catch(() => undefined);
	Object.assign(connection, { isHealthStale: !health }, health && { health, healthTime: Date.now() });
}

export async function checkLogin() {
	const check = ++lastCheck;
	const signal = AbortSignal.timeout(CHECK_TIMEOUT_MS);
	clearTimeout(timer);
	try {
		const login = await get("login", {}, signal);
		const answer = (login.logged_in || (login.method === "none" && !login.providers)) && (await get("session", {}, signal));
		if (check !== lastCheck) return;
		Object.assign(connection, { method: login.method, providers: login.providers?.filter((each) => each.console) ?? [], isLost: false });
		if (answer) begin(answer);
		else enter("login");
		if (answer && answer.jetstream) await checkHealth(signal);
	} catch (error) {
		if (!(error instanceof ApiError)) throw error;
		if (error.status !== 401) Object.assign(connection, { isLost: true, problem: error.message });
	}
	if (check === lastCheck) timer = setTimeout(() => document.hidden || checkLogin(), CHECK_MS);
	redraw();
}

/** The first check, after the end of a sign-in if the browser comes from a provider. */
export async function connect() {
	// A working login clears the problem before it is shown.
	connection.loginProblem = await finishSignIn().then((isSignedIn) => (isSignedIn ? NO_COOKIE : ""), errorText);
	await checkLogin();
}

/** @param {string} user @param {string} password */
export async function logIn(user, password) {
	await send("POST", "login", { body: { ...(connection.method === "password" && { user }), password, cookie: true } });
	await checkLogin();
	if (connection.state === "login") throw new Error(NO_COOKIE);
}

export async function logOut() {
	lastCheck++;
	enter("starting");
	try {
		await send("POST", "logout");
		if (connection.providers.length) askAtNextSignIn();
		discardDrafts();
		location.replace(location.pathname);
	} catch (error) {
		await checkLogin();
		throw error;
	}
}

activity.onUnauthorized = () => enter("login");
document.addEventListener("visibilitychange", () => document.hidden || checkLogin());

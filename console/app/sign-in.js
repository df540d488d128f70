// SPDX-License-Identifier: Apache-2.0
// The way to an identity provider and back. The tab keeps the ticket and the linked page, so neither is in a URL.

import { send } from "../lib/api.js";

/** @typedef {{ provider: string, redirect_uri: string, ticket: string, page: string }} Pending */

const PENDING = "thebes.sign-in";
const ASKS_AGAIN = "thebes.sign-in.ask";

/** Else the provider's own session would sign the same person in again, without a question. */
export function askAtNextSignIn() {
	localStorage.setItem(ASKS_AGAIN, "1");
}

/** @param {string} provider */
export async function startSignIn(provider) {
	const redirect_uri = new URL(".", location.href).href;
	const ask_again = localStorage.getItem(ASKS_AGAIN) !== null;
	const { url, ticket } = await send("POST", "login-start", { body: { provider, redirect_uri, ask_again } });
	sessionStorage.setItem(PENDING, JSON.stringify({ provider, redirect_uri, ticket, page: location.hash.slice(1) }));
	location.assign(url);
}

/** Returns false unless the provider has just sent the browser back. Throws if the sign-in has failed. */
export async function finishSignIn() {
	const answer = Object.fromEntries(new URLSearchParams(location.search));
	if (!answer.state || !(answer.code || answer.error)) return false;
	/** @type {Pending | null} */
	const pending = JSON.parse(sessionStorage.getItem(PENDING) ?? "null");
	sessionStorage.removeItem(PENDING);
	history.replaceState(null, "", `./#${pending?.page || "/"}`);
	if (!pending) throw new Error("This tab has not begun a sign-in. Sign in again.");
	askAtNextSignIn();
	if (answer.error) throw new Error(`The provider has not signed you in: ${answer.error_description ?? answer.error}`);
	const { provider, redirect_uri, ticket } = pending;
	await send("POST", "login-finish", { body: { provider, redirect_uri, ticket, state: answer.state, code: answer.code, iss: answer.iss } });
	localStorage.removeItem(ASKS_AGAIN);
	return true;
}

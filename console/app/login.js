// SPDX-License-Identifier: Apache-2.0
// The login page. The URL stays as it is, so the user arrives at the page that a link named.

import { h, widget } from "../lib/dom.js";
import { button } from "../ui/controls.js";
import { createForm } from "../ui/form.js";
import { logo } from "../ui/icons.js";
import { notice } from "../ui/layout.js";
import { errorText } from "../ui/toast.js";
import { connection, logIn } from "./connection.js";
import { startSignIn } from "./sign-in.js";

export const loginView = () => widget(`login ${connection.method}`, createLogin);

function createLogin() {
	const hasName = connection.method === "password";
	const form = createForm([
		hasName && { name: "user", label: "User", required: true, autocomplete: "username" },
		{ name: "password", label: hasName ? "Password" : "Token", type: "password", required: true, autocomplete: "current-password" },
	]);
	let isRunning = false;
	document.title = "Log in · Thebes";

	/** @param {Event} event */
	async function onsubmit(event) {
		event.preventDefault();
		if (isRunning || !form.isValid()) return;
		isRunning = true;
		connection.loginProblem = await logIn(form.values.user, form.values.password).then(() => "", errorText);
		isRunning = false;
	}

	/** @param {Api.SignInProvider} provider */
	const providerButton = ({ name, title }) =>
		button(`Sign in with ${title}`, {
			kind: "primary",
			onclick: async () => (connection.loginProblem = await startSignIn(name).then(() => "", errorText)),
		});
	const hasProviders = () => connection.providers.length > 0;
	const own = `your ${hasName ? "user" : "token"} of the broker.`;

	return () =>
		h(
			"main.entrance",
			h("div.brand", logo(), "Thebes"),
			h(
				"form.card.stack",
				{ novalidate: true, onsubmit, mounted: (/** @type {Element} */ element) => element.querySelector("input")?.focus() },
				h("div", h("h1", "Log in"), h("p.muted", hasProviders() ? "Use the account of your organization." : `Use ${own}`)),
				connection.hasExpired && !connection.loginProblem && notice("info", "", "Your login has ended. Log in to continue where you were."),
				connection.loginProblem && h("div", { role: "alert" }, notice("bad", "", connection.loginProblem)),
				connection.providers.map(providerButton),
				(connection.method !== "none" || !hasProviders()) && [
					hasProviders() && h("p.muted", `Or use ${own}`),
					form.view(),
					button("Log in", { type: "submit", kind: hasProviders() ? undefined : "primary", "aria-busy": isRunning }),
				],
			),
			h("p.entrance-host", location.host),
		);
}

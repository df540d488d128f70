// SPDX-License-Identifier: Apache-2.0
// The dialog that checks the token of an identity provider.
import { send } from "../lib/api.js";
import { command } from "../lib/command.js";
import { h } from "../lib/dom.js";
import { session } from "../lib/session.js";
import { codeBlock } from "../ui/code.js";
import { button } from "../ui/controls.js";
import { formDialog, openDialog } from "../ui/dialog.js";
import { badge, notice } from "../ui/layout.js";

/** @param {Api.OidcResult} result */
const showResult = ({ accepted, user, role, account, reason, provider, roles, claims }) =>
	openDialog({ title: "Result of the test" }, () =>
		h(
			"div.dialog-content",
			accepted ? notice("good", "Accepted", `${user} gets the role ${role} in the account ${account}.`) : notice("bad", "Refused", reason),
			provider?.problem && notice("warn", `Provider ${provider.name}`, provider.problem),
			roles?.map(({ name, when, matches }) =>
				h("div.row", badge(matches ? "Matches" : "No match", matches ? "accent" : undefined), h("span.strong", name), h("code", when)),
			),
			claims && codeBlock(JSON.stringify(claims, null, 2), { label: "Claims" }),
		),
	);

async function testToken() {
	/** @type {Api.OidcResult | undefined} */
	let result;
	await formDialog({
		title: "Test a token",
		description: "Shows the role that the token of an identity provider gets, or why it is refused.",
		submit: "Test",
		fields: [{ name: "token", label: "Token", type: "textarea", mono: true, required: true }],
		command: command("oidc test", ["token.txt"]),
		run: async ({ token }) => (result = await send("POST", "oidc/test", { body: { token: token.trim() } })),
	});
	if (result) await showResult(result);
}

export const tokenTestButton = () => session.oidc && session.rights.management && button("Test a token", { icon: "key", onclick: testToken });

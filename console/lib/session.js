// SPDX-License-Identifier: Apache-2.0
// Who is logged in, and with which rights. The server checks every request; the console uses the rights to decide what it offers.

export const session = /** @type {Api.Session} */ ({ user: "", rights: {} });

/** @typedef {keyof Api.Session["rights"] | "jetstream" | "change" | "payloads"} Right only viewers lack the last two */

/** @param {Right} right */
export function can(right) {
	if (right === "change") return !session.viewer;
	if (right === "payloads") return session.viewer?.payloads ?? true;
	return right === "jetstream" ? session.jetstream : !session.viewer && Boolean(session.rights[right]);
}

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

/** Returns true if another region is the writable one. Schemas and stored users are then changed there. */
export const isCopy = () => Boolean(session.read_only);

/** Returns true if that also holds for all stations and buckets, so that none can be created here. */
export const isWholeCopy = () => session.read_only?.partial === false;

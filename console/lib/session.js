// SPDX-License-Identifier: Apache-2.0
// Who is logged in, and with which rights. The server checks every request; the console uses the rights to decide what it offers.

export const session = /** @type {Api.Session} */ ({ user: "", rights: {} });

/** @typedef {keyof Api.Session["may_create"]} Creatable */
/** @typedef {keyof Api.Session["rights"] | `create:${Creatable}` | "jetstream" | "read" | "change" | "payloads"} Right only viewers lack the last two */

/** @param {Right} right @returns {boolean} */
export function can(right) {
	if (right === "change") return !session.viewer;
	if (right === "payloads") return session.viewer?.payloads ?? true;
	// Who may create stations but no groups has only the permission to write.
	if (right === "read") return can("payloads") && (can("create:groups") || !can("create:stations"));
	if (right === "jetstream") return session.jetstream;
	if (!right.startsWith("create:")) return !session.viewer && Boolean(Reflect.get(session.rights, right));
	return Boolean(Reflect.get(session.may_create, right.slice("create:".length)));
}

/** Returns true if the user may create such an object, and the region accepts new stations. @param {Creatable} kind */
export const mayCreate = (kind) => can(`create:${kind}`) && !isWholeCopy();

/** Returns true if another region is the writable one. Schemas and stored users are then changed there. */
export const isCopy = () => Boolean(session.read_only);

/** Returns true if that also holds for all stations and buckets, so that none can be created here. */
export const isWholeCopy = () => session.read_only?.partial === false;

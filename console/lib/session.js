// SPDX-License-Identifier: Apache-2.0
// Who is logged in, and with which rights. The server checks every request; the console uses the rights to decide what it offers.

/**
 * @typedef {object} Session
 * @property {string} user empty on a server without users
 * @property {string} account
 * @property {string} login "anonymous" on a server without users
 * @property {string | null} expires
 * @property {Record<string, boolean>} rights
 * @property {string} node
 * @property {string | null} cluster
 * @property {string} version
 * @property {boolean} jetstream
 * @property {string[]} client_urls
 * @property {number} max_payload
 */

export const session = /** @type {Session} */ ({ user: "", rights: {} });

/** @param {string} right a member of the session's `rights`, or "jetstream" */
export function can(right) {
	return right === "jetstream" ? session.jetstream : Boolean(session.rights[right]);
}

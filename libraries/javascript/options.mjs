// SPDX-License-Identifier: Apache-2.0
// The options of nats.js. As in the command line, arguments take precedence over the URL, and then the environment.

/** @typedef {import("@nats-io/transport-node").NodeConnectionOptions} Options */

const DEFAULTS = { reconnectTimeWait: 500, timeout: 5000, maxReconnectAttempts: -1, pingInterval: 5000, maxPingOut: 2 };

/** @param {string} name */
const variable = (name) => process.env[`THEBES_${name}`] || process.env[`NATS_${name}`];

/** @param {Options} options @returns {Options & typeof DEFAULTS} */
export function clientOptions(options) {
	/** @type {Options} */
	const given = Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
	const servers = given.servers || (given.port ? `127.0.0.1:${given.port}` : variable("URL")) || "127.0.0.1:4222";
	const urls = [servers].flat().flatMap((text) => text.split(",")).map((url) => url.trim());
	const tls = urls.some((url) => url.startsWith("tls://")) ? { tls: given.tls || {} } : {};

	return {
		...DEFAULTS, ...given, ...login(given, urls[0]), ...tls,
		port: undefined, servers: urls.map((url) => url.replace(/^(\w+:\/\/)?(.*@)?/, "")),
	};
}

/** nats.js ignores the credentials in a URL. @param {Options} given @param {string} url @returns {Options} */
function login(given, url) {
	if (given.token || given.authenticator) return {};

	const [, urlUser, urlPass = ""] = /^(?:\w+:\/\/)?([^:]*)(?::(.*))?@/.exec(url) ?? [];
	let [user, pass, token] = [variable("USER"), variable("PASSWORD"), variable("TOKEN")];
	if (given.user) [user, token] = [given.user, undefined];
	else if (urlUser) [user, pass, token] = [decodeURIComponent(urlUser), decodeURIComponent(urlPass), undefined];
	pass = given.pass || pass;

	return user && pass && !token ? { user, pass } : { token: token || user, user: undefined, pass: undefined };
}

/** An option of another library, such as `attempts`, must not be ignored. @param {object} unknown */
export function refuseOptions(unknown) {
	for (const name in unknown) throw new TypeError(`there is no option "${name}"`);
}

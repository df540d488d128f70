// SPDX-License-Identifier: Apache-2.0
// One socket to a server, and the check that it is alive. Only this file uses the internals of nats.js.
import { Condition } from "./waiting.mjs";

/**
 * @typedef {import("@nats-io/transport-node").NatsConnection} Client
 * @typedef {import("@nats-io/transport-node").Msg} Msg
 */

const TICK_MS = 100;
const BYTES_PER_MS_MIN = 50; // a slower upload of one large job looks like a dead link

export const CLIENT_OPTIONS = { pingInterval: 2 ** 31 - 1 }; // Link sends the pings

/** Lasts from a connect to the next disconnect. It is given up after `silenceMax` milliseconds without progress. */
export class Link {
	isLost = false;
	#client;
	#socket;
	#changed = new Condition();
	#largestBytes = 0; // of the messages since the last PING
	/** @type {(() => void)[]} the waiters for the next round trip */
	#waiters = [];

	/** @param {Client} client @param {number} pingInterval @param {number} silenceMax */
	constructor(client, pingInterval, silenceMax) {
		this.#client = client;
		const internals = /** @type {{ protocol?: { transport?: { socket?: import("node:net").Socket } } }} */ (client);
		this.#socket = internals.protocol?.transport?.socket;
		void this.#watch(pingInterval, silenceMax);
	}

	/** nats.js discards what is published now, although it may not have reported the disconnect yet. */
	get isBroken() {
		return this.#client.isClosed() || Boolean(this.#socket?.destroyed);
	}

	/** @param {string} subject @param {Uint8Array} data @param {Parameters<Client["publish"]>[2]} how */
	publish(subject, data, how) {
		this.#client.publish(subject, data, how);
		this.#largestBytes = Math.max(this.#largestBytes, data.length);
	}

	/** Calls back when the server has read all that was sent, and all its earlier output has arrived. */
	roundTrip(/** @type {() => void} */ onDone) {
		this.#waiters.push(onDone);
		this.#changed.notify();
	}

	/** Drops the socket at once. nats.js would first flush it, which takes 15 minutes if the host has vanished. */
	end() {
		this.isLost = true;
		this.#socket?.destroy();
		this.#changed.notify();
	}

	/** @param {number} pingInterval @param {number} silenceMax */
	async #watch(pingInterval, silenceMax) {
		for (;;) {
			await this.#changed.until(() => this.#waiters.length || this.isLost, pingInterval);
			if (this.isLost) return;
			const waiters = this.#waiters.splice(0);
			if (!(await this.#isPingAnswered(silenceMax))) break;
			for (const onDone of waiters) onDone();
		}
		if (this.isLost) return;
		if (this.#socket) this.#socket.destroy();
		else await this.#client.reconnect().catch(() => {});
	}

	/** Counts ticks, because time in which this process was blocked is no silence of the server. */
	async #isPingAnswered(/** @type {number} */ silenceMax) {
		const ticksMax = (silenceMax + this.#largestBytes / BYTES_PER_MS_MIN) / TICK_MS;
		const readPosition = () => this.#socket?.bytesRead ?? this.#client.stats().inBytes;
		let isAnswered = false;
		this.#largestBytes = 0;
		this.#client.flush().then(() => {
			isAnswered = true;
			this.#changed.notify();
		}, () => {}); // the disconnect ends the link

		for (let silentTicks = 0; silentTicks < ticksMax; ) {
			const position = readPosition();
			if (await this.#changed.until(() => isAnswered || this.isLost, TICK_MS)) break;
			silentTicks = position === readPosition() ? silentTicks + 1 : 0;
		}
		return isAnswered;
	}
}

/**
 * Returns the first value of each header. nats.js throws for a name that is not ASCII, or a line feed in a value.
 * @param {Msg} message @returns {Record<string, string | undefined>}
 */
export function headersOf(message) {
	try {
		return Object.fromEntries([...(message.headers ?? [])].map(([name, values]) => [name, values[0]]));
	} catch {
		const { _rdata: bytes = new Uint8Array() } = /** @type {{ _rdata?: Uint8Array }} */ (message);
		const lines = new TextDecoder().decode(bytes.subarray(0, bytes.length - message.data.length)).split("\r\n");
		const fields = lines.slice(1).map((line) => /^([^:]+):(.*)$/s.exec(line)).reverse();
		return Object.fromEntries(fields.flatMap((field) => (field ? [[field[1], field[2].trim()]] : [])));
	}
}

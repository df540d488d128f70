// SPDX-License-Identifier: Apache-2.0
// One socket to a server, and the check that it is alive. Only this file uses the internals of nats.js.
import { Condition } from "./waiting.mjs";

/**
 * @typedef {import("@nats-io/transport-node").NatsConnection} Client
 * @typedef {import("@nats-io/transport-node").Msg} Msg
 * @typedef {{ transport?: { socket?: import("node:net").Socket }, sendCommand(command: Uint8Array): void }} Protocol
 */

const CRLF = 0x0d0a;
const FRAMING_BYTES_MAX = 48; // of a command: its verb, three numbers, spaces and line ends
const TICK_MS = 100;
const BYTES_PER_MS_MIN = 50; // a slower upload of one large job looks like a dead link

export const CLIENT_OPTIONS = { pingInterval: 2 ** 31 - 1 }; // Link sends the pings

/** A class, because V8 would allocate object literals in the old generation once a batch of them has survived. */
export class Message {
	/** @param {Uint8Array} bytes The encoded headers, and then the payload. @param {number} headerSize */
	constructor(bytes, headerSize) {
		this.bytes = bytes;
		this.headerSize = headerSize;
	}
}

/**
 * Copies the payload, which the caller may reuse. The caller has checked the names, and that no value has a line break.
 * @param {string | Uint8Array} payload @param {Record<string, string>} [fields] @returns {Message}
 */
export function messageOf(payload, fields = {}) {
	const lines = Object.entries(fields).map(([name, value]) => `${name}: ${value.trim()}`);
	const headers = lines.length ? ["NATS/1.0", ...lines, "\r\n"].join("\r\n") : "";
	const bytes =
		typeof payload === "string" ? Buffer.from(headers + payload) : Buffer.concat([Buffer.from(headers), payload]);
	return new Message(bytes, Buffer.byteLength(headers));
}

/** Lasts from a connect to the next disconnect. It is given up after `silenceMax` milliseconds without progress. */
export class Link {
	isLost = false;
	#client;
	#protocol;
	#socket;
	#changed = new Condition();
	#largestBytes = 0; // of the messages since the last PING
	/** @type {(() => void)[]} the waiters for the next round trip */
	#waiters = [];

	/** @param {Client} client @param {number} pingInterval @param {number} silenceMax */
	constructor(client, pingInterval, silenceMax) {
		this.#client = client;
		this.#protocol = /** @type {Client & { protocol: Protocol }} */ (client).protocol;
		this.#socket = this.#protocol.transport?.socket;
		void this.#watch(pingInterval, silenceMax);
	}

	/** nats.js discards what is published now, although it may not have reported the disconnect yet. */
	get isBroken() {
		return this.#client.isClosed() || Boolean(this.#socket?.destroyed);
	}

	get maxPayload() {
		return this.#client.info?.max_payload ?? Infinity;
	}

	/**
	 * The reply subject of a message is the inbox and its number. One buffer is much faster than one for each.
	 * @param {string} subject @param {string} inbox @param {Map<number, Message>} messages
	 */
	publish(subject, inbox, messages) {
		const subjects = `${subject} ${inbox}`;
		let size = messages.size * (Buffer.byteLength(subjects) + FRAMING_BYTES_MAX);
		for (const { bytes } of messages.values()) size += bytes.length;

		const commands = Buffer.allocUnsafe(size);
		let end = 0;
		for (const [number, { bytes, headerSize }] of messages) {
			this.#largestBytes = Math.max(this.#largestBytes, bytes.length);
			const start = headerSize ? `HPUB ${subjects}${number} ${headerSize}` : `PUB ${subjects}${number}`;
			end += commands.write(`${start} ${bytes.length}\r\n`, end);
			commands.set(bytes, end);
			end = commands.writeUInt16BE(CRLF, end + bytes.length);
		}
		if (end) this.#protocol.sendCommand(commands.subarray(0, end));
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
		return decodeHeaders(bytes.subarray(0, bytes.length - message.data.length));
	}
}

/** @param {Uint8Array} bytes @returns {Record<string, string | undefined>} */
export function decodeHeaders(bytes) {
	const lines = new TextDecoder().decode(bytes).split("\r\n");
	const fields = lines.slice(1).map((line) => /^([^:]+):(.*)$/s.exec(line)).reverse();
	return Object.fromEntries(fields.flatMap((field) => (field ? [[field[1], field[2].trim()]] : [])));
}

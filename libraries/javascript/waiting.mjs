// SPDX-License-Identifier: Apache-2.0
// Waiting with a timeout, and back-pressure for producers.

const REQUESTS_MAX = 512;
export const BYTES_MAX = 1024 * 1024; // a larger request is sent alone

export class Condition {
	/** @type {Set<() => void>} */
	#waiters = new Set();

	notify() {
		for (const check of this.#waiters) check();
	}

	/** Returns false after the timeout. @param {() => unknown} isDone @returns {Promise<boolean>} */
	async until(isDone, timeout = Infinity) {
		if (isDone()) return true;
		return new Promise((resolve) => {
			const end = () => {
				clearTimeout(timer);
				this.#waiters.delete(check);
				resolve(Boolean(isDone()));
			};
			const check = () => isDone() && end();
			const ms = Math.max(Math.ceil(timeout), 0) + 1; // a timer can be up to a millisecond early
			const timer = ms < 2 ** 31 ? setTimeout(end, ms) : undefined; // Node fires a longer one at once
			this.#waiters.add(check);
		});
	}
}

/**
 * Returns the promise's value, or undefined after the timeout.
 * @template T @param {number} timeout @param {Promise<T>} promise
 */
export async function within(timeout, promise) {
	const changed = new Condition();
	let isSettled = false;
	const onSettled = () => {
		isSettled = true;
		changed.notify();
	};
	promise.then(onSettled, onSettled);
	return (await changed.until(() => isSettled, timeout)) ? promise : undefined;
}

/** Bounds the requests in flight. The others wait in the order of their arrival. */
export class Window {
	#count = 0;
	#bytes = 0;
	/** @typedef {{ size: number, state: "waiting" | "admitted" | "gone", changed: Condition, next?: Turn }} Turn */
	/** @type {Turn | undefined} */
	#first;
	/** @type {Turn | undefined} */
	#last;

	/**
	 * Runs `use` in a slot. Returns undefined if none is free within the timeout.
	 * @template T @param {number} size @param {number} timeout @param {() => Promise<T>} use
	 */
	async inSlot(size, timeout, use) {
		/** @type {Turn} */
		const turn = { size, state: "waiting", changed: new Condition() };
		if (this.#first && this.#last) this.#last = this.#last.next = turn;
		else this.#first = this.#last = turn;
		this.#admit();
		try {
			await turn.changed.until(() => turn.state === "admitted", timeout);
			return turn.state === "admitted" ? await use() : undefined;
		} finally {
			if (turn.state === "admitted") [this.#count, this.#bytes] = [this.#count - 1, this.#bytes - size];
			turn.state = "gone";
			this.#admit();
		}
	}

	#admit() {
		for (let turn; (turn = this.#first); this.#first = turn.next) {
			if (turn.state === "gone") continue;
			if (this.#count >= REQUESTS_MAX || (this.#count && this.#bytes + turn.size > BYTES_MAX)) return;
			[this.#count, this.#bytes] = [this.#count + 1, this.#bytes + turn.size];
			turn.state = "admitted";
			turn.changed.notify();
		}
	}
}

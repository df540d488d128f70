// SPDX-License-Identifier: Apache-2.0
// Numbers, sizes and times as people read them, and as the command line takes them. Durations are nanoseconds, as in the API.

const SECOND = 1e9;
/** @type {Record<string, number>} */
const TIME_UNITS = { w: 604_800 * SECOND, d: 86_400 * SECOND, h: 3600 * SECOND, m: 60 * SECOND, s: SECOND, ms: 1e6, us: 1e3, ns: 1 };
const SIZE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const NONE = "–";

/** @typedef {number | null | undefined} Amount */
/** @typedef {string | number | null | undefined} Time RFC 3339, or milliseconds */

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

/** @param {Amount} number */
export const count = (number) => (typeof number === "number" ? whole.format(number) : NONE);

/** @param {Amount} number */
export const compact = (number) => (typeof number === "number" ? short.format(number).replace("K", "k") : NONE);

/** @param {number} number @param {string} one @param {string} [many] */
export const plural = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;

/** Starts a message of the server with a capital, and ends it with a full stop. @param {string} text */
export function sentence(text) {
	return text.replace(/^[a-z]+(?= )/, (word) => word[0].toUpperCase() + word.slice(1)) + (/[.!?]$/.test(text) ? "" : ".");
}

/** @param {Amount} size */
export function bytes(size) {
	if (typeof size !== "number") return NONE;
	let unit = 0;
	for (; size >= 1024 && unit < SIZE_UNITS.length - 1; unit++) size /= 1024;
	return `${Number(size.toFixed(size < 100 ? 1 : 0))} ${SIZE_UNITS[unit]}`;
}

/** @param {number} ns */
function durationParts(ns) {
	const parts = [];
	for (const [unit, length] of Object.entries(TIME_UNITS).slice(1)) {
		if (ns >= length) parts.push(`${Math.floor(ns / length)}${unit}`);
		ns %= length;
	}
	return parts.length ? parts : ["0s"];
}

/** @param {Amount} ns */
export function duration(ns) {
	if (typeof ns !== "number") return NONE;
	if (ns >= SECOND && ns < 10 * SECOND) return `${Number((ns / SECOND).toFixed(1))}s`;
	const rounding = [TIME_UNITS.h, TIME_UNITS.m, SECOND][[TIME_UNITS.d, TIME_UNITS.h, SECOND].findIndex((least) => ns >= least)];
	return rounding ? durationParts(ns - (ns % rounding)).join(" ") : durationParts(ns)[0];
}

/** @param {number} ns */
export const durationOption = (ns) => durationParts(ns).join("");

/** Returns NaN unless the text is a duration such as "1h30m" or "1h 30m". @param {string} text */
export function parseDuration(text) {
	if (text.trim() === "0") return 0;
	const part = /(\d+(?:\.\d+)?)(ns|us|ms|[smhdw])/g;
	if (!text.trim() || text.replace(part, "").trim()) return NaN;
	const parts = [...text.matchAll(part)].map(([, number, unit]) => [Number(number), TIME_UNITS[unit]]);
	// "10s 1m" is a list without its comma.
	if (/\s/.test(text.trim()) && parts.some(([, unit], index) => index > 0 && unit >= parts[index - 1][1])) return NaN;
	return Math.round(parts.reduce((sum, [number, unit]) => sum + number * unit, 0));
}

/** Returns NaN unless the text is a size such as "1.5G" or "64KiB". @param {string} text */
export function parseSize(text) {
	const [, number, prefix, binary] = /^(\d+(?:\.\d+)?) ?(?:([kmgt])(i)?)?b?$/i.exec(text.trim()) ?? [];
	return Math.round(Number(number) * (binary ? 1024 : 1000) ** (prefix ? "kmgt".indexOf(prefix.toLowerCase()) + 1 : 0));
}

/** @param {number} size */
export function sizeOption(size) {
	for (let power = 4; power > 0 && size > 0; power--) {
		if (size % 1000 ** power === 0) return `${size / 1000 ** power}${SIZE_UNITS[power][0]}B`;
		if (size % 1024 ** power === 0) return `${size / 1024 ** power}${SIZE_UNITS[power]}`;
	}
	return String(size);
}

/** Returns NaN for no time; JetStream writes that as the year 1. @param {Time} time */
export function milliseconds(time) {
	const ms = new Date(time ?? NaN).getTime();
	return ms > 0 ? ms : NaN;
}

/** @param {Time} time */
export function ago(time) {
	const passed = Date.now() - milliseconds(time);
	if (Number.isNaN(passed)) return NONE;
	if (Math.abs(passed) < 2000) return "just now";
	if (passed > 0) return `${durationParts(passed * 1e6)[0]} ago`;
	return `in ${duration(Math.floor(-passed / 1000) * SECOND)}`; // with one unit, a delay of 2h would at once read "in 1h"
}

/** Returns the local time as "2026-03-01 14:30:05". @param {Time} time @param {boolean} [withMilliseconds] */
export function dateTime(time, withMilliseconds = false) {
	const ms = milliseconds(time);
	if (Number.isNaN(ms)) return NONE;
	const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
	return local.toISOString().slice(0, withMilliseconds ? 23 : 19).replace("T", " ");
}

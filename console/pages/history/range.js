// SPDX-License-Identifier: Apache-2.0
// The time that charts and events cover. The URL has its length as `range`, and its end as `until` unless it ends now.

import { h } from "../../lib/dom.js";
import { dateTime, duration, durationOption, milliseconds, parseDuration } from "../../lib/format.js";
import { button, segmented } from "../../ui/controls.js";

/** @typedef {import("../../lib/page.js").Page} Page */

const PRESETS = ["5m", "1h", "6h", "24h", "7d"];
const LENGTH_MS_MIN = 10_000;
const LENGTH_MS_MAX = 7 * 86_400_000;

/** @param {number} time */
const timeText = (time) => new Date(time).toISOString().replace(/\.\d+/, "");

export class TimeRange {
	/** Ignores invalid values in the URL. @param {Page} page @param {string} [preset] the default length */
	constructor(page, preset = "1h") {
		const { range = "", until } = page.query;
		const given = parseDuration(range) / 1e6;
		this.page = page;
		this.name = given >= LENGTH_MS_MIN && given <= LENGTH_MS_MAX ? range : preset;
		this.length = parseDuration(this.name) / 1e6;
		this.end = milliseconds(until) > LENGTH_MS_MAX && milliseconds(until) < Date.now() + LENGTH_MS_MAX ? milliseconds(until) : undefined;
		const end = this.end === undefined ? undefined : timeText(this.end);
		/** For requests and commands. */
		this.query = { since: this.end ? timeText(this.end - this.length) : durationOption(this.length * 1e6), until: end };
		/** For links to other pages. */
		this.linkQuery = { range: this.name, until: end };
		this.refresh = { every: this.length > 3_600_000 ? 15_000 : 5000 };
	}

	/** Returns the parameters of the URL for a time. @param {number} from @param {number} to */
	static between(from, to) {
		const seconds = Math.round(Math.min(Math.max(to - from, LENGTH_MS_MIN), LENGTH_MS_MAX) / 1000);
		return { range: durationOption(seconds * 1e9), until: to < Date.now() ? timeText(to) : null, after: null };
	}

	picker() {
		const { page, name, length, end } = this;
		const choices = [...PRESETS.map((preset) => [preset, preset]), ...(PRESETS.includes(name) ? [] : [[name, duration(length * 1e6)]])];
		const endAt = (/** @type {number} */ time) => page.setQuery({ until: time < Date.now() ? timeText(time) : null, after: null });
		/** @param {string} label @param {string} icon @param {number} distance */
		const shift = (label, icon, distance) =>
			button(label, { icon, iconOnly: true, small: true, kind: "quiet", disabled: distance > 0 && !end, onclick: () => endAt((end ?? Date.now()) + distance) });
		return h(
			"div.row.range-picker",
			end && [h("span.muted.small", `Until ${dateTime(end)}`), button("Now", { small: true, onclick: () => endAt(Infinity) })],
			shift("Earlier", "chevron-left", -length / 2),
			segmented("Range of time", choices, name, (range) => page.setQuery({ range, after: null })),
			shift("Later", "chevron-right", length / 2),
		);
	}
}

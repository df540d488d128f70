// SPDX-License-Identifier: Apache-2.0
// The selected message, with its payload and headers.

import { path, url } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { dateTime } from "../../lib/format.js";
import { href, withQuery } from "../../lib/router.js";
import { button } from "../../ui/controls.js";
import { card, facts } from "../../ui/layout.js";
import { headerList, payloadViewer, SHOWN_BYTES } from "../../ui/payload.js";
import { loaded } from "../../ui/states.js";
import { messagePane } from "../common.js";
import { holdingGroups } from "../group/give-up.js";
import { mayWrite, placeOf } from "../station/describe.js";
import { republish } from "./republish.js";

/** @param {import("../../lib/page.js").Page} page @param {Api.Station} station */
export function messageDetail(page, station) {
	const name = station.station;
	const { seq, partition, format } = page.query;
	const route = path("stations/{station}/messages/{seq}", name, seq);
	const place = placeOf({ partition: Number(partition ?? 1), seq: Number(seq) }, station);
	const resource = page.get(route, { partition, payload_bytes: SHOWN_BYTES, decode: true }, { every: 0 });
	const actions = [
		button("Journey", { icon: "journey", small: true, href: withQuery(href`/stations/${name}/messages/${seq}/journey`, { partition }) }),
		button("Close the message", { icon: "close", iconOnly: true, small: true, kind: "quiet", href: page.link({ seq: null, partition: null, format: null }) }),
	];
	/** @param {Api.Message} message */
	const view = (message) => [
		facts([
			["Stored", dateTime(message.time, true)],
			["Subject", h("code", message.subject)],
			message.key && ["Key", h("code", message.key)],
			message.id && ["Id", h("code", message.id)],
			message.schema && ["Schema", `${message.schema.name}, version ${message.schema.version}`],
		]),
		mayWrite(station) && h("div.row", button("Publish again", { icon: "send", small: true, onclick: () => republish(station, message) })),
		holdingGroups(page, station, { station: name, partition: message.partition, seq: message.seq }),
		payloadViewer(place, message, {
			download: url(`${route}/payload`, { partition }),
			format,
			onFormat: (chosen) => page.setQuery({ format: chosen }, { replace: true }),
		}),
		h("h3", "Headers"),
		headerList(message.headers),
	];
	return messagePane(place, card({ title: `Message ${place}`, actions }, loaded(resource, view)));
}

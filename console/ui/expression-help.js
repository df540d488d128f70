// SPDX-License-Identifier: Apache-2.0
// A folded list of examples, for the forms that take expressions.

import { h } from "../lib/dom.js";
import { icon } from "./icons.js";
import { facts } from "./layout.js";

const EXAMPLES = [
	["JSON, protobuf, Avro", "payload.items[0].price > 100"],
	["Subject, headers", "token(subject, 2) = 'eu' AND header['Type'] LIKE 'order%'"],
	["Station", "source IN ('orders', 'refunds')"],
	["Arrays", "'gift' = ANY(payload.tags)"],
	["Missing fields", "payload.note IS NULL"],
	["Types", "CAST(payload.count AS INTEGER) > 5"],
	["Arithmetic", "sqrt(power(payload.x, 2) + power(payload.y, 2)) < 10"],
	["Times", "stored_time - payload.sent::timestamp > INTERVAL '1 minute'"],
	["Dates", "format_time(truncate_time(stored_time, 'week'), '%Y-%m-%d') = '2026-03-02'"],
	["Time zones", "format_time(stored_time, '%H', 'Europe/Berlin') BETWEEN 9 AND 17"],
	["Patterns", "regexp_like(payload.sku, '^A-[0-9]+$')"],
	["Hashes", "hash(payload.user) % 100 < 5"],
];
const OF_FLOWS = [["Buckets", "lookup('customers', payload.id).tier = 'gold'"]];

/** @param {{ inFlow?: boolean }} [options] */
export function expressionHelp({ inFlow = false } = {}) {
	const rows = inFlow ? [...EXAMPLES, ...OF_FLOWS] : EXAMPLES;
	return h("details.more", h("summary", icon("chevron-right"), "Examples of expressions"), facts(rows.map(([name, text]) => [name, h("code", text)])));
}

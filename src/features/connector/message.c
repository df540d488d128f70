/* SPDX-License-Identifier: Apache-2.0 */
/* What the kinds share about a message: its computed resource, and its headers. */
#include "kind.h"
#include "thebes/http.h"
#include "thebes/own_headers.h"
#include "thebes/wire.h"

/* ---- computed resources ---- */

static bool literal_append(struct buf *to, struct slice literal, bool is_escaped)
{
	struct buf plain = { 0 }; /* http_unescape replaces its result */
	const bool is_valid = !is_escaped || http_unescape(&plain, literal, false);
	buf_append_slice(to, is_escaped ? buf_slice(&plain) : literal);
	buf_deinit(&plain);
	return is_valid;
}

static bool parts_join(
	const struct flow_parts *parts, const char *forbidden, bool is_escaped, struct buf *to, struct buf *why)
{
	for (size_t i = 0; i <= parts->count; i++) {
		if (!literal_append(to, parts->literals[i], is_escaped)) {
			buf_append_str(why, "the option has an invalid % escape");
			return false;
		}
		if (i == parts->count) break;
		for (const char *c = forbidden; *c; c++)
			if (slice_find(parts->values[i], (uint8_t)*c) >= 0) {
				buf_printf(why, "a value has the character %c", *c);
				return false;
			}
		buf_append_slice(to, parts->values[i]);
	}
	return true;
}

bool connector_parts_join(const struct flow_parts *parts, const char *forbidden, struct buf *to, struct buf *why)
{
	return parts_join(parts, forbidden, false, to, why);
}

bool connector_option_join(const struct flow_parts *parts, const char *forbidden, struct buf *to, struct buf *why)
{
	return parts_join(parts, forbidden, true, to, why);
}

/* ---- headers ---- */

/* `value` is NULL for a header without one. */
static void header_add_encoded(struct buf *block, struct slice name, const struct slice *value)
{
	struct buf text = { 0 }, whole = { 0 };
	if (slice_eq_nocase(slice_first(name, strlen("Nats-")), SLICE("Nats-"))) {
		buf_append_str(&whole, "Origin-");
		buf_append_slice(&whole, name);
		name = buf_slice(&whole);
	}
	flow_bytes_encode(&text, header_name_normal(name), true);
	size_t name_bytes = text.n;
	if (value)
		flow_bytes_encode(&text, *value, false);
	else
		buf_append_str(&text, FLOW_NULL_VALUE);
	bool is_added = header_append(
		block, slice_first(buf_slice(&text), name_bytes), slice_from(buf_slice(&text), name_bytes));
	ASSERT(is_added);
	buf_deinit(&text);
	buf_deinit(&whole);
}

void connector_header_add(struct buf *block, struct slice name, struct slice value)
{
	header_add_encoded(block, name, &value);
}

void connector_header_add_null(struct buf *block, struct slice name) { header_add_encoded(block, name, NULL); }

/* The rest begins with the line end before the next header, which header_next takes for the first line. */
bool connector_header_next(struct slice *left, struct slice *name, struct slice *value)
{
	size_t at = 0;
	if (!header_next(*left, &at, name, value)) return false;
	*left = slice_from(*left, at - 2);
	return true;
}

bool connector_header_next_bytes(struct slice *left, struct slice *name, struct slice *value, struct buf scratch[2])
{
	if (!connector_header_next(left, name, value)) return false;
	*name = flow_bytes_decode(*name, &scratch[0]);
	if (slice_eq(*value, SLICE(FLOW_NULL_VALUE)))
		*value = SLICE_NULL;
	else
		*value = value->n ? flow_bytes_decode(*value, &scratch[1]) : SLICE("");
	return true;
}

struct slice connector_header_find(struct slice block, const char *name)
{
	return header_get_in_any_case(block, slice_of_str(name));
}

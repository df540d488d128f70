/* SPDX-License-Identifier: Apache-2.0 */
/* The header that names the cause of a message. */
#include "thebes/lineage_cause.h"

#include "thebes/base/text.h"
#include "thebes/wire.h"

enum { CAUSE_BYTES_MAX = 300 };

void cause_print(struct buf *to, struct slice stream, uint64_t seq)
{
	buf_printf(to, "%.*s:%llu", SLICE_FMT(stream), (unsigned long long)seq);
}

/* The name of a stream may have colons. */
static bool cause_parse_value(struct slice value, struct cause *out)
{
	size_t digits = value.n;
	if (value.n > CAUSE_BYTES_MAX || !utf8_is_valid(value) || slice_find(value, 0) >= 0) return false;
	while (digits > 0 && value.p[digits - 1] != ':') digits--;
	if (digits < 2) return false;
	out->name = slice_first(value, digits - 1);
	return slice_to_u64(slice_from(value, digits), &out->seq) == OK && out->seq > 0 && out->seq <= INT64_MAX;
}

bool cause_parse(struct slice header, struct cause *out)
{
	struct slice key, value;
	for (size_t at = 0; header_next(header, &at, &key, &value);)
		if (slice_eq_nocase(key, SLICE(CAUSE_HEADER))) return cause_parse_value(value, out);
	return false;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/own_headers.h"

#include "thebes/lease_header.h"
#include "thebes/wire.h"

const struct own_header own_headers[] = {
	{ .name = KEY_HEADER, .field = "key", .is_for_one_only = true },
	{ .name = DELAY_HEADER, .field = "delay", .is_timing = true },
	{ .name = DELIVER_AT_HEADER, .field = "at", .is_timing = true },
	{ .name = PRIORITY_HEADER, .field = "priority" },
	{ .name = JOB_ID_HEADER, .field = "job_id", .is_for_one_only = true },
	{ .name = JOB_NAME_HEADER, .field = "job_name" },
	{ .name = IF_EXISTS_HEADER, .field = "if_exists" },
	{ .name = CAUSE_HEADER },
	{ 0 },
};

static bool name_has_own_prefix(struct slice name)
{
	const struct slice prefix = SLICE("Thebes-");
	return name.n > prefix.n && (name.p[0] | 0x20) == 't' && slice_eq_nocase(slice_first(name, prefix.n), prefix);
}

const struct own_header *own_header_find(struct slice name)
{
	if (!name_has_own_prefix(name)) return NULL;
	for (const struct own_header *h = own_headers; h->name; h++)
		if (slice_eq_nocase(name, slice_of_str(h->name))) return h;
	return NULL;
}

struct slice header_name_normal(struct slice name)
{
	const struct own_header *h = own_header_find(name);
	return h ? slice_of_str(h->name) : name;
}

/* Copies all other bytes as they are, because a block need not be well-formed. */
struct slice header_normalize(struct slice block, struct buf *out)
{
	struct slice name, value;
	size_t copied = 0;
	ASSERT(out->n == 0);
	for (size_t at = 0; header_next(block, &at, &name, &value);) {
		if (!name_has_own_prefix(name)) continue;
		const struct slice normal = header_name_normal(name);
		const bool is_left_out =
			slice_eq_nocase(name, SLICE(DELAYED_HEADER)) || slice_eq_nocase(name, SLICE(LEASE_HEADER));
		if (!is_left_out && slice_eq(name, normal)) continue;

		const size_t name_at = (size_t)(name.p - block.p);
		buf_append(out, block.p + copied, name_at - copied);
		if (!is_left_out) buf_append_slice(out, normal);
		copied = is_left_out ? at : name_at + name.n;
	}
	if (copied == 0) return block;
	buf_append_slice(out, slice_from(block, copied));
	return buf_slice(out);
}

struct slice header_get_stored(struct slice block, struct slice name)
{
	const struct slice value = header_get(block, name);
	const struct own_header *h = value.p ? NULL : own_header_find(name);
	return h ? header_get(block, slice_of_str(h->name)) : value;
}

struct slice header_get_in_any_case(struct slice block, struct slice name)
{
	struct slice key, value;
	for (size_t at = 0; header_next(block, &at, &key, &value);)
		if (slice_eq_nocase(key, name)) return value;
	return SLICE_NULL;
}

struct slice header_job_id(struct slice block)
{
	return block.n ? header_get(block, SLICE(JOB_ID_HEADER)) : SLICE_NULL;
}

const char *job_id_problem(struct slice id)
{
	if (id.n == 0 || id.n > JOB_ID_BYTES_MAX) return "must have 1 to 256 bytes";
	if (id.p[0] == '@') return "must not begin with @, which marks a sequence";
	if (id.p[0] == ' ' || id.p[id.n - 1] == ' ') return "must not begin or end with a blank";
	for (size_t i = 0; i < id.n; i++)
		if (id.p[i] < ' ' || id.p[i] == 0x7f) return "must not contain control characters";
	return utf8_is_valid(id) ? NULL : "must be UTF-8 text";
}

struct slice header_job_name(struct slice block)
{
	const struct slice name = block.n ? header_get(block, SLICE(JOB_NAME_HEADER)) : SLICE_NULL;
	return name.n <= JOB_NAME_BYTES_MAX ? name : SLICE_NULL;
}

enum if_exists if_exists_parse(struct slice value)
{
	if (value.n == 0 || slice_eq(value, SLICE("fail"))) return IF_EXISTS_FAIL;
	if (slice_eq(value, SLICE("keep"))) return IF_EXISTS_KEEP;
	return slice_eq(value, SLICE("replace")) ? IF_EXISTS_REPLACE : IF_EXISTS_INVALID;
}

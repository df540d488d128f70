/* SPDX-License-Identifier: Apache-2.0 */
/* The key and the subject with which a client produces to a partition, and references to its messages. */
#include "thebes/station_messages.h"

#include "thebes/station_dead_letters.h"
#include "thebes/station_requests.h"
#include "thebes/wire.h"

static bool is_blank(uint8_t c) { return c == ' ' || c == '\t'; }

bool message_key_is_valid(struct slice key) { return key.n && !is_blank(key.p[0]) && !is_blank(key.p[key.n - 1]); }

const char *partition_produce_problem(bool is_mirror, size_t subject_count)
{
	if (subject_count > 0) return NULL;
	return is_mirror ? "is a mirror: produce to its origin, or promote it with `thebes station set --promote`"
			 : "has no subjects, and only copies its sources: produce to one of those";
}

bool partition_subject_print(struct buf *to, const char *stream, const char *first_subject)
{
	struct slice name = slice_of_str(stream), first = slice_of_str(first_subject);
	if (slice_has_prefix(first, name) && slice_eq(slice_from(first, name.n), SLICE(".>"))) {
		buf_append_slice(to, name);
		buf_append_str(to, ".final");
		return true;
	}
	if (!subject_is_literal(first)) return false;
	buf_append_slice(to, first);
	return true;
}

bool station_ref_parse(json_t *infos, const char *text, struct station_ref *out)
{
	struct slice id = slice_of_str(text);
	ptrdiff_t colon = slice_find(id, ':');
	uint64_t partition = 0;
	bool is_valid = colon < 0 ? json_array_size(infos) == 1
				  : slice_to_u64(slice_first(id, (size_t)colon), &partition) == OK;
	if (!is_valid || slice_to_u64(slice_from(id, (size_t)(colon + 1)), &out->id) != OK || out->id == 0 ||
		out->id > INT64_MAX)
		return false;
	/* Partition n is at index n - 1, or before it if one is missing. */
	for (out->part = (unsigned)u64_min(u64_max(partition, 1), json_array_size(infos)); out->part-- > 0;)
		if (colon < 0 || stream_partition_number(
					 json_get_text(json_array_get(infos, out->part), "config.name")) == partition)
			return true;
	return false;
}

void stream_print_subject(struct buf *to, json_t *info)
{
	struct slice first = slice_of_str(
			     json_string_value(json_array_get(json_get_field(info, "config.subjects"), 0))),
		     token;
	size_t before = to->n;
	for (size_t at = 0; subject_next(first, &at, &token);) {
		bool is_wildcard = slice_eq(token, SLICE("*")) || slice_eq(token, SLICE(">"));
		buf_printf(to, "%s%.*s", to->n > before ? "." : "", SLICE_FMT(is_wildcard ? SLICE("final") : token));
	}
}

bool stream_keeps_nothing(json_t *info)
{
	return json_field_is(info, "config.retention", "interest") &&
	       json_get_number(info, "state.consumer_count") <= json_get_number(info, "thebes_local_consumers");
}

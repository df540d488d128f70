/* SPDX-License-Identifier: Apache-2.0 */
#include "load.h"

#include "../survey_answer.h"

enum { PROFILE_HEAD_BYTES = 48, LOAD_REPORT_BYTES = 24 };
constexpr uint64_t PROFILE_REFUSES_MEMORY_STREAMS = 1;

void node_profile_encode(struct buf *out, const struct node_profile *p)
{
	const uint64_t numbers[] = { p->run, p->capacity_bytes, p->free_bytes[0], p->free_bytes[1], p->limit_bytes[0],
		p->limit_bytes[1] };
	for (size_t i = 0; i < COUNT_OF(numbers); i++) buf_append_le64(out, numbers[i]);
	survey_text_encode(out, p->tags);
	buf_append_le64(out, p->disk_free_bytes);
	buf_append_le64(out, p->refuses_memory_streams ? PROFILE_REFUSES_MEMORY_STREAMS : 0);
}

bool node_profile_decode(struct slice in, struct node_profile *out)
{
	if (in.n < PROFILE_HEAD_BYTES) return false;
	*out = (struct node_profile) { .run = le64_get(in.p),
		.capacity_bytes = le64_get(in.p + 8),
		.free_bytes = { le64_get(in.p + 16), le64_get(in.p + 24) },
		.limit_bytes = { le64_get(in.p + 32), le64_get(in.p + 40) } };
	in = slice_from(in, PROFILE_HEAD_BYTES);
	if (!survey_text_decode(&in, &out->tags) || (out->tags.n && out->tags.p[out->tags.n - 1] != '\0')) return false;

	/* Until level 11: the previous release sends no tail. */
	const bool has_tail = in.n >= PROFILE_TAIL_BYTES;
	out->disk_free_bytes = has_tail ? le64_get(in.p) : out->free_bytes[STREAM_FILE];
	out->refuses_memory_streams = has_tail && le64_get(in.p + 8) & PROFILE_REFUSES_MEMORY_STREAMS;
	return true;
}

void load_report_encode(struct buf *out, const struct group_load_report *r)
{
	buf_append_le64(out, r->group);
	buf_append_le64(out, r->stored_bytes);
	buf_append_le64(
		out, r->members | (uint64_t)r->voters << 16 | (uint64_t)r->sound << 32 | (uint64_t)r->copied_kib << 48);
}

bool load_report_decode(struct slice *in, struct group_load_report *out)
{
	if (in->n < LOAD_REPORT_BYTES) return false;
	*out = (struct group_load_report) { .group = le64_get(in->p),
		.stored_bytes = le64_get(in->p + 8),
		.members = le16_get(in->p + 16),
		.voters = le16_get(in->p + 18),
		.sound = le16_get(in->p + 20),
		.copied_kib = le16_get(in->p + 22),
		.leader = PLAN_NO_NODE };
	*in = slice_from(*in, LOAD_REPORT_BYTES);
	return out->members >> PLAN_NODES_MAX == 0 && ((out->voters | out->sound) & ~out->members) == 0;
}

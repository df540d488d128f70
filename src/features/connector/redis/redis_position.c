/* SPDX-License-Identifier: Apache-2.0 */
#include "redis_position.h"

#include "resp.h"
#include "thebes/http.h"

#define CLOCK_MS_MIN UINT64_C(1000000000000) /* 2001: an id from here on is taken for one that Redis has chosen */

bool redis_id_parse(struct slice text, struct redis_id *out)
{
	return slice_to_u64(http_split(&text, '-'), &out->ms) == OK && slice_to_u64(text, &out->seq) == OK;
}

void redis_id_print(struct buf *to, struct redis_id id)
{
	buf_printf(to, "%llu-%llu", (unsigned long long)id.ms, (unsigned long long)id.seq);
}

static bool redis_id_is_before(struct redis_id a, struct redis_id b)
{
	return a.ms != b.ms ? a.ms < b.ms : a.seq < b.seq;
}

bool redis_position_parse(struct slice text, struct redis_position *out)
{
	*out = (struct redis_position) { 0 };
	if (text.n == 0) return true;
	if (!redis_id_parse(http_split(&text, ' '), &out->id)) return false;
	const struct slice count = http_split(&text, ' ');
	uint64_t checksum = 0;
	out->has_count = count.n > 0 && !slice_eq(count, SLICE("-"));
	out->has_checksum = text.n > 0;
	if (out->has_checksum && (slice_to_u64(text, &checksum) != OK || checksum > UINT32_MAX)) return false;
	out->checksum = (uint32_t)checksum;
	return !out->has_count || slice_to_u64(count, &out->count) == OK;
}

void redis_position_print(struct buf *to, const struct redis_position *p)
{
	redis_id_print(to, p->id);
	if (p->has_count) buf_printf(to, " %llu", (unsigned long long)p->count);
	if (p->has_checksum) buf_printf(to, "%s %lu", p->has_count ? "" : " -", (unsigned long)p->checksum);
}

/* ---- XINFO STREAM ---- */

bool redis_stream_info_parse(struct slice reply, struct redis_stream_info *out)
{
	struct resp_value head;
	struct slice name, text;
	bool has_length = false, has_generated = false, has_first = false, has_last = false;
	*out = (struct redis_stream_info) { 0 };
	if (resp_take(&reply, &head) != OK) return false;
	if (head.type == RESP_ERROR) return slice_has_prefix(head.text, SLICE("ERR no such key"));
	out->exists = true;
	while (resp_take_whole(&reply, &name) && resp_take_whole(&reply, &text)) {
		if (slice_eq(name, SLICE("length"))) has_length = slice_to_u64(text, &out->length) == OK;
		if (slice_eq(name, SLICE("entries-added"))) out->has_added = slice_to_u64(text, &out->added) == OK;
		if (slice_eq(name, SLICE("last-generated-id"))) has_generated = redis_id_parse(text, &out->generated);
		if (slice_eq(name, SLICE("first-entry"))) has_first = redis_id_parse(text, &out->first);
		if (slice_eq(name, SLICE("last-entry"))) has_last = redis_id_parse(text, &out->last);
	}
	out->has_added &= out->added >= out->length;
	return has_length && has_generated && (out->length == 0 || (has_first && has_last));
}

/* ---- gaps and lag ---- */

/* Returns false if the stream has entries on both sides of the position. */
static bool position_count_ahead(const struct redis_position *p, const struct redis_stream_info *info, uint64_t *count)
{
	const bool has_any = info->length && redis_id_is_before(p->id, info->last);
	*count = has_any ? info->length : 0;
	return !has_any || redis_id_is_before(p->id, info->first);
}

static void gap_describe_replacement(struct redis_gap *gap, const struct redis_position *p)
{
	buf_append_str(&gap->text, "it was removed, created again or restored after it was read up to ");
	redis_id_print(&gap->text, p->id);
}

void redis_position_rewind(struct redis_position *p, struct redis_gap *gap)
{
	gap_describe_replacement(gap, p);
	buf_append_str(&gap->text, ", so it is read from its beginning");
	*p = (struct redis_position) { 0 };
}

/* A stream has no identity. With ids from the clock, a new stream sorts after the position, and a lower end means that Redis
 * has lost its last writes. With other ids, only reading from the beginning misses nothing. */
static void position_go_back(struct redis_position *p, const struct redis_stream_info *info, struct redis_gap *gap)
{
	if (p->id.ms < CLOCK_MS_MIN || info->generated.ms < CLOCK_MS_MIN) {
		redis_position_rewind(p, gap);
		return;
	}
	gap_describe_replacement(gap, p);
	*p = (struct redis_position) { .id = redis_id_is_before(info->generated, p->id) ? info->generated : p->id };
	buf_append_str(&gap->text, "; reading continues after ");
	redis_id_print(&gap->text, p->id);
}

/* `passed` entries of those ever added are not behind the position. */
static void position_raise_count(struct redis_position *p, uint64_t passed, struct redis_gap *gap)
{
	if (p->has_count && passed > p->count) {
		gap->count = passed - p->count;
		buf_printf(&gap->text,
			"%llu of its entries are missing: they were trimmed, deleted or replaced before they were read",
			(unsigned long long)gap->count);
	}
	p->count = p->has_count ? u64_max(p->count, passed) : passed;
	p->has_count = true;
	p->has_checkpoint = false;
}

static bool position_is_of_other_stream(const struct redis_position *p, const struct redis_stream_info *info)
{
	uint64_t ahead;
	if (redis_id_is_before(info->generated, p->id)) return true;
	if (!position_count_ahead(p, info, &ahead)) ahead = 0;
	return info->has_added && p->has_count && info->added - ahead < p->count;
}

/* A source that keeps up with a busy stream always has entries on both sides, so only a checkpoint shows its gaps. */
void redis_position_check(struct redis_position *p, const struct redis_stream_info *info, struct redis_gap *gap)
{
	uint64_t ahead;
	if (!info->exists && p->id.ms >= CLOCK_MS_MIN) return; /* it may come back from a backup */
	if (position_is_of_other_stream(p, info)) position_go_back(p, info, gap);
	if (!info->exists) *p = (struct redis_position) { .has_count = true };
	const bool is_counted = position_count_ahead(p, info, &ahead);
	if (ahead && is_counted && !(p->has_count && info->has_added) && (p->id.ms || p->id.seq) && gap->text.n == 0) {
		buf_append_str(&gap->text, "entries may be missing, because it was trimmed beyond ");
		redis_id_print(&gap->text, p->id);
	}
	if (!info->has_added) return;
	if (is_counted) position_raise_count(p, info->added - ahead, gap);
	if (p->has_checkpoint) return;
	p->has_checkpoint = true;
	p->checkpoint = info->generated;
	p->checkpoint_count = info->added;
}

void redis_position_advance(struct redis_position *p, struct redis_id id, uint32_t checksum, struct redis_gap *gap)
{
	if (p->has_checkpoint && redis_id_is_before(p->checkpoint, id))
		position_raise_count(p, p->checkpoint_count, gap);
	p->id = id;
	p->count++;
	p->checksum = checksum;
	p->has_checksum = id.ms < CLOCK_MS_MIN;
}

int64_t redis_position_lag(const struct redis_position *p, const struct redis_stream_info *info)
{
	uint64_t ahead;
	if (position_count_ahead(p, info, &ahead)) return (int64_t)u64_min(ahead, INT64_MAX);
	if (!info->has_added || !p->has_count) return -1;
	return (int64_t)u64_min(u64_min(info->added - u64_min(info->added, p->count), info->length), INT64_MAX);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The gaps of a source outside, as JSON in a message of the inbox. */
#include "source_watch.h"

#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/json_writer.h"

static uint64_t gaps_number(json_t *object, const char *key, uint64_t most)
{
	const long long value = json_get_number(object, key);
	return value > 0 ? u64_min((uint64_t)value, most) : 0;
}

void source_gaps_init(struct source_gaps *g, struct slice text)
{
	json_t *root = text.n ? js_json_load_reply(text) : NULL, *list = json_object_get(root, "gaps");
	*g = (struct source_gaps) { .missed_count = gaps_number(root, "missed", SOURCE_STAT_MAX),
		.list = json_array() };
	for (size_t i = 0; i < size_min(json_array_size(list), SOURCE_GAPS_MAX); i++)
		(void)json_array_append(g->list, json_array_get(list, i));
	g->open_missed_count = gaps_number(root, "open_missed", g->missed_count);
	g->open_count = gaps_number(root, "open", json_array_size(g->list));
	json_decref(root);
}

void source_gaps_deinit(struct source_gaps *g)
{
	json_decref(g->list);
	json_decref(g->replaced);
	*g = (struct source_gaps) { 0 };
}

void source_gaps_print(struct buf *b, const struct source_gaps *g)
{
	json_begin(b);
	json_put_u64(b, "missed", g->missed_count);
	json_put_u64(b, "open_missed", g->open_missed_count);
	json_put_u64(b, "open", g->open_count);
	json_begin_array(b, "gaps");
	for (size_t i = 0; i < json_array_size(g->list); i++) {
		json_t *gap = json_array_get(g->list, i);
		json_begin_object(b, NULL);
		json_put_i64(b, "time_ns", json_get_number(gap, "time_ns"));
		json_put_i64(b, "count", json_get_number(gap, "count"));
		json_put_text(b, "reason", json_get_slice(gap, "reason"));
		json_end_object(b);
	}
	json_end_array(b);
	json_end_object(b);
}

void source_gaps_close(struct source_gaps *g)
{
	g->open_missed_count = g->open_count = 0;
	json_decref(g->replaced);
	g->replaced = NULL;
}

static void gaps_withdraw_open(struct source_gaps *g)
{
	const size_t first = json_array_size(g->list) - g->open_count;
	g->missed_count -= g->open_missed_count;
	source_gaps_close(g);
	g->replaced = json_array();
	while (json_array_size(g->list) > first) {
		(void)json_array_append(g->replaced, json_array_get(g->list, first));
		(void)json_array_remove(g->list, first);
	}
}

/* Returns the replaced gap with this count and reason, which the caller owns, or NULL. */
static json_t *gaps_take_replaced(struct source_gaps *g, uint64_t count, struct slice reason)
{
	for (size_t i = 0; i < json_array_size(g->replaced); i++) {
		json_t *gap = json_array_get(g->replaced, i);
		if ((uint64_t)json_get_number(gap, "count") != count ||
			!slice_eq(json_get_slice(gap, "reason"), reason))
			continue;
		json_incref(gap);
		(void)json_array_remove(g->replaced, i);
		return gap;
	}
	return NULL;
}

bool source_gaps_add(struct source_gaps *g, uint64_t count, struct slice reason, bool is_first, int64_t now_ns)
{
	if (is_first) gaps_withdraw_open(g);
	count = u64_min(count, SOURCE_STAT_MAX);
	const uint64_t added = u64_min(u64_max(count, 1), SOURCE_STAT_MAX - g->missed_count);
	json_t *gap = gaps_take_replaced(g, count, reason);
	const bool is_new = !gap;
	if (is_new)
		gap = json_pack("{s:I,s:I,s:o}", "time_ns", (json_int_t)now_ns, "count", (json_int_t)count, "reason",
			json_stringn_nocheck(reason.n ? (const char *)reason.p : "", reason.n));
	if (json_array_size(g->list) == SOURCE_GAPS_MAX) (void)json_array_remove(g->list, 0);
	(void)json_array_append_new(g->list, gap);
	g->open_count = size_min(g->open_count + 1, SOURCE_GAPS_MAX);
	g->missed_count += added;
	g->open_missed_count += added;
	return is_new;
}

int64_t source_gaps_last_ns(const struct source_gaps *g)
{
	int64_t last_ns = 0;
	for (size_t i = 0; i < json_array_size(g->list); i++) {
		const int64_t time_ns = json_get_number(json_array_get(g->list, i), "time_ns");
		if (time_ns > last_ns) last_ns = time_ns;
	}
	return last_ns;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A new subscription gets all retained messages that its filter matches, and an account may have very many. So they
 * are kept in a tree of the levels of their subjects, in which a filter visits only the levels that it matches. */
#include "leader.h"

enum { LEVEL_COST_BYTES = 160, RETAINED_SWEPT_PER_TICK = 1024 };

struct mqtt_level {
	struct list link, children;
	struct list link_by_sweep;    /* in leader.retained while it has a message */
	struct mqtt_message *message; /* shared (ref); may be NULL */
	size_t token_bytes;
	struct mqtt_level *parent; /* borrowed. With `token` the key */
	uint8_t token[];
};

static struct slice level_key(const void *item)
{
	const struct mqtt_level *v = item;
	return slice_of(&v->parent, sizeof(struct mqtt_level *) + v->token_bytes);
}

static struct mqtt_level *level_find(struct mqtt_leader *l, const struct mqtt_level *parent, struct slice token)
{
	buf_clear(&l->scratch);
	buf_append(&l->scratch, &parent, sizeof(struct mqtt_level *));
	buf_append_slice(&l->scratch, token);
	return map_get(&l->levels, buf_slice(&l->scratch));
}

static struct mqtt_level *level_new(struct mqtt_leader *l, struct mqtt_level *parent, struct slice token)
{
	struct mqtt_level *v = mem_zalloc(sizeof *v + token.n);
	list_init(&v->children);
	if (!parent) return v;
	v->parent = parent;
	v->token_bytes = token.n;
	memcpy(v->token, token.p, token.n);
	list_push_back(&parent->children, &v->link);
	map_put(&l->levels, v);
	l->totals.memory_bytes += LEVEL_COST_BYTES + token.n;
	return v;
}

static void level_prune(struct mqtt_leader *l, struct mqtt_level *v)
{
	while (v->parent && !v->message && list_is_empty(&v->children)) {
		struct mqtt_level *parent = v->parent;
		(void)map_del(&l->levels, level_key(v));
		list_remove(&v->link);
		l->totals.memory_bytes -= LEVEL_COST_BYTES + v->token_bytes;
		mem_free(v);
		v = parent;
	}
}

static void level_drop_message(struct mqtt_leader *l, struct mqtt_level *v)
{
	if (!v->message) return;
	list_remove(&v->link_by_sweep);
	l->totals.retained--;
	v->message->level = NULL;
	mqtt_message_unref(l, v->message);
	v->message = NULL;
}

void mqtt_retained_remove(struct mqtt_leader *l, struct mqtt_message *m)
{
	struct mqtt_level *v = m->level;
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_UNRETAIN, .message = m->id });
	level_drop_message(l, v);
	level_prune(l, v);
}

struct mqtt_message *mqtt_retained_get(struct mqtt_leader *l, struct slice subject)
{
	const struct mqtt_level *v = l->root;
	struct slice token = { 0 };
	for (size_t at = 0; v && subject_next(subject, &at, &token);) v = level_find(l, v, token);
	return v ? v->message : NULL;
}

void mqtt_retained_set(struct mqtt_leader *l, struct slice subject, struct mqtt_message *m)
{
	struct mqtt_level *v = l->root;
	struct slice token;
	if (m && m->level) return; /* the record of a compaction */
	for (size_t at = 0; v && subject_next(subject, &at, &token);) {
		struct mqtt_level *child = level_find(l, v, token);
		v = child || !m ? child : level_new(l, v, token);
	}
	if (!m && v && v->message) mqtt_retained_remove(l, v->message);
	if (!m || !v) return;
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_RETAIN, .message = m->id, .subject = subject });
	level_drop_message(l, v);
	v->message = m;
	m->level = v;
	m->refs++;
	list_push_back(&l->retained, &v->link_by_sweep);
	l->totals.retained++;
}

/* ---- searches ---- */

static void level_add_message(const struct mqtt_leader *l, const struct mqtt_level *v, struct buf *found)
{
	if (v->message && !mqtt_message_is_expired(l, v->message))
		buf_append(found, &v->message, sizeof(struct mqtt_message *));
}

/* `pattern` is the rest of the filter below this level, and may be empty. The depth is at most that of a subject. */
static void level_search(struct mqtt_leader *l, const struct mqtt_level *v, struct slice pattern, struct buf *found)
{
	const ptrdiff_t dot = slice_find(pattern, '.');
	const struct slice token = dot < 0 ? pattern : slice_first(pattern, (size_t)dot);
	const struct slice rest = dot < 0 ? SLICE_NULL : slice_from(pattern, (size_t)dot + 1);
	const bool is_all = slice_eq(token, SLICE(">"));
	l->stores->clients->net->work++;
	if (pattern.n == 0 || is_all) level_add_message(l, v, found);
	if (pattern.n == 0) return;
	if (!is_all && !slice_eq(token, SLICE("*"))) {
		const struct mqtt_level *child = level_find(l, v, token);
		if (child) level_search(l, child, rest, found);
		return;
	}
	LIST_EACH (at, &v->children) {
		const struct mqtt_level *child = CONTAINER_OF(at, struct mqtt_level, link);
		if (v->parent || child->token[0] != '$') level_search(l, child, is_all ? pattern : rest, found);
	}
}

void mqtt_retained_find(struct mqtt_leader *l, struct slice pattern, struct buf *found)
{
	if (pattern.n) {
		level_search(l, l->root, pattern, found);
		return;
	}
	LIST_EACH (at, &l->retained) level_add_message(l, CONTAINER_OF(at, struct mqtt_level, link_by_sweep), found);
}

static void level_print_subject(struct buf *to, const struct mqtt_level *v)
{
	if (v->parent->parent) {
		level_print_subject(to, v->parent);
		buf_append_byte(to, '.');
	}
	buf_append(to, v->token, v->token_bytes);
}

void mqtt_retained_print_subject(struct buf *to, const struct mqtt_message *m)
{
	ASSERT(m->level);
	level_print_subject(to, m->level);
}

void mqtt_retained_enqueue(struct mqtt_leader *l, const struct mqtt_subscription *u)
{
	struct buf found = { 0 };
	mqtt_retained_find(l, u->filter->subs[0].subject, &found);
	for (size_t at = 0; at < found.n; at += sizeof(struct mqtt_message *))
		mqtt_queue_add_for(l, u, *(struct mqtt_message **)(void *)(found.p + at),
			(struct mqtt_item) { .flags = ITEM_RETAINED }, mqtt_store_batch(l)->number);
	buf_deinit(&found);
	mqtt_broker_topics_enqueue(l, u);
}

void mqtt_retained_sweep(struct mqtt_leader *l)
{
	for (uint64_t left = u64_min(l->totals.retained, RETAINED_SWEPT_PER_TICK); left > 0; left--) {
		struct list *at = list_pop_front(&l->retained);
		struct mqtt_message *m = CONTAINER_OF(at, struct mqtt_level, link_by_sweep)->message;
		list_push_back(&l->retained, at);
		if (!mqtt_message_is_expired(l, m)) continue;
		diag_count(l->stores->diag, COUNTER_mqtt_expired);
		mqtt_retained_remove(l, m);
	}
}

void mqtt_retained_init(struct mqtt_leader *l)
{
	list_init(&l->retained);
	map_init(&l->levels, l->stores->seed, level_key);
	l->root = level_new(l, NULL, SLICE_NULL);
}

void mqtt_retained_deinit(struct mqtt_leader *l)
{
	while (!list_is_empty(&l->retained))
		mqtt_retained_remove(l, CONTAINER_OF(l->retained.next, struct mqtt_level, link_by_sweep)->message);
	map_deinit(&l->levels);
	mem_free(l->root);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* watch — notifications of interest. Watches are in buckets by their subject. Concerned watches are first collected in a
 * list and then called one by one, so that a callback may remove watches, also those in the list. */
#include "router_internal.h"

#include "thebes/router_guards.h"
#include "thebes/router_interest.h"

enum { BUCKETS = 256 };

static struct list *watch_bucket(const struct router *r, struct slice subject)
{
	return &r->watch_buckets[hash_bytes(subject.p, subject.n, r->seed) % BUCKETS];
}

/* Returns NULL if there are none. */
static const struct members *members_find(const struct router *r, struct slice subject, struct slice queue)
{
	const struct topic *t = map_get(&r->topics, subject);
	const struct queue_group *g = t && queue.n ? map_get(&t->groups, queue) : NULL;
	return g ? &g->members : t && queue.n == 0 ? &t->plain : NULL;
}

static bool watch_has_interest(const struct router_watch *w)
{
	const struct members *members = members_find(w->router, w->subject, w->queue);
	for (uint32_t i = 0; members && i < members->count; i++) {
		const struct sub *s = w->router->slots[members_slots(members)[i]];
		if (s->role == SUB_PASSIVE) continue;
		if (s->role != SUB_RECEIVER || !w->delivery || sub_has_interest(s, w->delivery)) return true;
	}
	return false;
}

bool router_watch_add(struct router *r, struct router_watch *w, struct slice literal, struct slice queue)
{
	ASSERT(!w->router && w->on_change);
	if (!r->watch_buckets) {
		r->watch_buckets = mem_alloc(BUCKETS * sizeof *r->watch_buckets);
		for (size_t i = 0; i < BUCKETS; i++) list_init(&r->watch_buckets[i]);
	}
	uint8_t *text = mem_alloc(literal.n + queue.n + 1);
	memcpy(text, literal.p, literal.n);
	if (queue.n) memcpy(text + literal.n, queue.p, queue.n);
	w->text = text;
	w->subject = slice_of(text, literal.n);
	w->queue = slice_of(text + literal.n, queue.n);
	w->router = r;
	w->interested = watch_has_interest(w);
	list_push_back(watch_bucket(r, w->subject), &w->link_by_bucket);
	r->watch_count++;
	return w->interested;
}

void router_watch_remove(struct router_watch *w)
{
	if (!w->router) return;
	list_remove(&w->link_by_bucket);
	list_remove_if_linked(&w->link_by_due);
	w->router->watch_count--;
	w->router = NULL;
	mem_free(w->text);
	w->text = NULL;
}

void watch_notify(struct router *r)
{
	if (r->watches_running) return;
	r->watches_running = true;
	for (struct list *node; (node = list_pop_front(&r->watches_due)) != NULL;) {
		struct router_watch *w = CONTAINER_OF(node, struct router_watch, link_by_due);
		bool interested = watch_has_interest(w);
		if (interested == w->interested) continue;
		w->interested = interested;
		w->on_change(w, interested);
	}
	r->watches_running = false;
}

void watch_mark_due(struct router *r, struct slice pattern)
{
	if (r->watch_count == 0) return;
	LIST_EACH (node, watch_bucket(r, pattern)) {
		struct router_watch *w = CONTAINER_OF(node, struct router_watch, link_by_bucket);
		if (!list_is_linked(&w->link_by_due) && slice_eq(pattern, w->subject))
			list_push_back(&r->watches_due, &w->link_by_due);
	}
}

/* ---- rights of subscribers ---- */

void router_rights_changed(struct sub *s)
{
	struct router *r = s->router;
	if (!r || s->topic->is_wildcard) return;
	if (!s->is_remote && !s->is_private && sub_may_have_guard(s)) interest_changed(r, s->topic, s->group);
	if (sub_may_have_guard(s)) interest_sub_changed(r, s, sub_members_count(s), sub_members_count(s));
	watch_mark_due(r, s->subject);
	watch_notify(r);
}

/* A larger group counts as unguarded, because each change of it repeats this walk. */
enum { GUARDED_MEMBERS_MAX = 256 };

void router_guards_print_selected(struct router *r, struct slice subject, struct slice queue, sub_filter_fn *selects,
	const void *arg, struct buf *to)
{
	const struct members *members = members_find(r, subject, queue);
	const size_t start = to->n;
	size_t last = start;
	for (uint32_t i = 0; members && members->count <= GUARDED_MEMBERS_MAX && i < members->count; i++) {
		const struct sub *s = r->slots[members_slots(members)[i]];
		const size_t before = to->n;
		if (!selects(arg, s)) continue;
		if (sub_may_have_guard(s) && s->sink->ops->print_guard) s->sink->ops->print_guard(s->sink, s, to);
		if (to->n == before) {
			to->n = start;
			return;
		}
		if (slice_eq(slice_of(to->p + last, before - last), slice_of(to->p + before, to->n - before)))
			to->n = before;
		else
			last = before;
	}
}

static bool sub_is_local_and_public(const void *arg, const struct sub *s)
{
	(void)arg;
	return !s->is_remote && !s->is_private;
}

void router_guards_print(struct router *r, struct slice subject, struct slice queue, struct buf *to)
{
	router_guards_print_selected(r, subject, queue, sub_is_local_and_public, NULL, to);
}

/* ---- all interest ---- */

void router_interest_watch_add(struct router *r, struct interest_watch *w)
{
	list_push_back(&r->interest_watches, &w->link);
}

void router_interest_watch_remove(struct interest_watch *w) { list_remove_if_linked(&w->link); }

static uint32_t local_interest(const struct topic *t, const struct queue_group *g)
{
	return g ? g->local_count : t->plain_local_count > 0;
}

void interest_changed(struct router *r, const struct topic *t, const struct queue_group *g)
{
	LIST_EACH (node, &r->interest_watches) {
		struct interest_watch *w = CONTAINER_OF(node, struct interest_watch, link);
		if (w->on_interest) w->on_interest(w, t->pattern, g ? g->name : SLICE_NULL, local_interest(t, g));
	}
}

void interest_sub_changed(struct router *r, const struct sub *s, uint32_t before, uint32_t now)
{
	LIST_EACH (node, &r->interest_watches) {
		struct interest_watch *w = CONTAINER_OF(node, struct interest_watch, link);
		if (w->on_sub) w->on_sub(w, s, before, now);
	}
}

void router_interest_replay(struct router *r, struct interest_watch *w)
{
	const struct topic *t;
	const struct queue_group *g;
	for (uint32_t i = 0; w->on_sub && i < r->slot_count; i++)
		if (r->slots[i]) w->on_sub(w, r->slots[i], 0, sub_members_count(r->slots[i]));
	for (size_t i = 0; w->on_interest && (t = map_next(&r->topics, &i)) != NULL;) {
		if (t->plain_local_count > 0) w->on_interest(w, t->pattern, SLICE_NULL, 1);
		for (size_t k = 0; (g = map_next(&t->groups, &k)) != NULL;)
			if (g->local_count > 0) w->on_interest(w, t->pattern, g->name, g->local_count);
	}
}

void router_scan_advance(struct router_scan *scan, struct router *r, struct interest_watch *w, size_t count)
{
	for (; count && scan->at < r->slot_count; count--) {
		const struct sub *s = r->slots[scan->at++];
		if (s) w->on_sub(w, s, 0, sub_members_count(s));
	}
	scan->is_complete = scan->at == r->slot_count;
}

void router_interest_each(struct router *r, struct slice subject, router_interest_fn *each, void *arg)
{
	if (!subject_is_literal(subject)) return;
	struct topic *literal = map_get(&r->topics, subject);
	r->found_count = 0;
	if (literal) found_add(r, literal);
	(void)trie_find(r, subject);

	for (size_t i = 0; i < r->found_count; i++) {
		const struct topic *t = r->found[i];
		const struct queue_group *g;
		if (t->plain.count) each(arg, t->pattern, SLICE_NULL);
		for (size_t k = 0; (g = map_next(&t->groups, &k)) != NULL;) each(arg, t->pattern, g->name);
	}
}

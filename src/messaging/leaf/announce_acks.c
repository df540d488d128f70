/* SPDX-License-Identifier: Apache-2.0 */
/* announce_acks — interest in the acks of a consumer belongs to the connections over which it has delivered, not to the
 * account. It is written at once, because it has to precede the delivery. */
#include "leaf_internal.h"

#include "thebes/auth_by_name.h"

#define ACK_NOTE_NS SECONDS(2) /* a route in use is noted again, for nodes that have started since */

struct ack_interest {
	struct list link_by_use;
	struct leaf_entry *entry; /* shared (ref) */
	uint64_t note_due_ns;     /* the next delivery from then on calls ack_routes_note */
	bool has_named_route;     /* announce_named_acks has announced one */
};

static struct slice ack_interest_key(const void *item)
{
	return leaf_entry_key(((const struct ack_interest *)item)->entry);
}

void ack_interests_init(struct ack_interests *all, uint64_t seed)
{
	map_init(&all->by_key, seed, ack_interest_key);
	list_init(&all->by_use);
}

void ack_interests_deinit(struct ack_interests *all, struct leaf_table *table)
{
	LIST_EACH_SAFE (at, &all->by_use) {
		struct ack_interest *a = CONTAINER_OF(at, struct ack_interest, link_by_use);
		leaf_table_unref(table, a->entry);
		mem_free(a);
	}
	map_deinit(&all->by_key);
	ack_interests_init(all, 0);
}

bool ack_interests_have(const struct ack_interests *all, const struct leaf_entry *e)
{
	return all->by_key.count && e->key[0] == '$' && map_get(&all->by_key, leaf_entry_key(e));
}

static struct slice leaf_stream_queue(const struct leaf *l)
{
	return l->shares_streams ? buf_slice(&l->leafs->stream_queue) : SLICE_NULL;
}

/* Most messages in a row belong to one consumer. Returns NULL if the last used interest is for another. */
static struct ack_interest *ack_last_used(const struct leaf *l, struct slice prefix)
{
	const struct list *by_use = &l->announced.acks.by_use;
	if (list_is_empty(by_use)) return NULL;
	struct ack_interest *last = CONTAINER_OF(by_use->prev, struct ack_interest, link_by_use);
	return last->entry->key_bytes > prefix.n && slice_has_prefix(ack_interest_key(last), prefix) ? last : NULL;
}

static struct slice ack_pattern(struct leaf *l, struct slice prefix)
{
	struct buf *pattern = &l->leafs->queues;
	buf_clear(pattern);
	buf_append_slice(pattern, prefix);
	buf_append_byte(pattern, '>');
	return buf_slice(pattern);
}

static void ack_withdraw_oldest(struct leaf *l)
{
	struct ack_interests *all = &l->announced.acks;
	struct ack_interest *a = CONTAINER_OF(list_pop_front(&all->by_use), struct ack_interest, link_by_use);
	diag_warn_seldom(l->leafs->diag,
		"More than %d consumers have delivered over the leaf connection to %s: acks for the least recent one "
		"are dropped until it delivers again",
		LEAF_ACK_SUBJECTS_MAX, buf_str(&l->other.name));

	map_del(&all->by_key, ack_interest_key(a));
	announce_entry(l, a->entry, true);
	leaf_table_unref(&l->home->table, a->entry);
	mem_free(a);
}

void announce_ack_route(struct leaf *l, struct slice prefix)
{
	struct ack_interests *all = &l->announced.acks;
	const struct slice pattern = ack_pattern(l, prefix), queue = leaf_stream_queue(l);
	if (!subject_is_valid(pattern) || !leaf_can_announce(l, pattern, queue)) return;

	const struct leaf_entry *known = leaf_table_find(&l->home->table, pattern, queue);
	struct ack_interest *a = known ? map_get(&all->by_key, leaf_entry_key(known)) : NULL;
	if (!a) {
		a = NEW(struct ack_interest);
		a->entry = leaf_table_ref(&l->home->table, pattern, queue);
		map_put(&all->by_key, a);
		announce_entry(l, a->entry, true);
	}

	list_remove_if_linked(&a->link_by_use);
	list_push_back(&all->by_use, &a->link_by_use);
	if (all->by_key.count > LEAF_ACK_SUBJECTS_MAX) ack_withdraw_oldest(l);
}

void announce_acks(struct leaf *l, struct slice reply)
{
	struct slice prefix = leaf_ack_prefix(reply);
	if (prefix.n == 0) return;
	if (!ack_last_used(l, prefix)) announce_ack_route(l, prefix);
	struct ack_interest *a = ack_last_used(l, prefix);
	uint64_t now = io_now_ns(l->leafs->io);
	if (!a) return;
	const bool has_got_name =
		!a->has_named_route && account_has_named_partition(l->home->account, ack_short_stream(prefix));
	if (now < a->note_due_ns && !has_got_name) return;
	a->note_due_ns = now + ACK_NOTE_NS;
	ack_routes_note(l, prefix);
	a->has_named_route = announce_named_acks(l, reply); /* the two last used routes are never the oldest */
}

bool announce_has_acks(struct leaf *l, struct slice subject)
{
	struct slice prefix = leaf_ack_prefix(subject);
	if (prefix.n == 0 || ack_last_used(l, prefix)) return prefix.n > 0;
	const struct leaf_entry *e = leaf_table_find(&l->home->table, ack_pattern(l, prefix), leaf_stream_queue(l));
	return e && ack_interests_have(&l->announced.acks, e);
}

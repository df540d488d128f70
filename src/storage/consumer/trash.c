/* SPDX-License-Identifier: Apache-2.0 */
/* Ends all pending messages of a consumer without visiting them, and frees them later. */
#include "thebes/consumer_trash.h"

#include "scheduling/scheduling.h"
#include "state/parts.h"

enum { TURN_PENDINGS = 8192 };
#ifdef __SANITIZE_ADDRESS__
enum { SPARE_PENDINGS_MAX = 0 }; /* so that a use after the end of one is found */
#else
enum { SPARE_PENDINGS_MAX = 4096 };
#endif

/* Their consumer may be freed. Only link_by_seq, and link_by_key with a key, are still valid. */
static void trash_free_some(struct consumer_trash *t, struct list *pendings, size_t count)
{
	for (struct list *node; count && (node = list_pop_front(pendings)) != NULL; count--) {
		struct pending *p = CONTAINER_OF(node, struct pending, link_by_seq);
		order_release_key(p);
		pending_free_unlinked(p, t);
	}
}

static void trash_fire(struct io_timer *timer)
{
	struct consumer_trash *t = CONTAINER_OF(timer, struct consumer_trash, timer);
	trash_free_some(t, &t->pendings, TURN_PENDINGS);
	if (!list_is_empty(&t->pendings)) io_timer_start(t->io, timer, MILLIS(1));
}

void consumer_trash_init(struct consumer_trash *t, struct io *io)
{
	*t = (struct consumer_trash) { .io = io, .timer.fire = trash_fire };
	list_init(&t->pendings);
	pool_init(&t->spare, sizeof(struct pending), SPARE_PENDINGS_MAX);
}

void consumer_trash_deinit(struct consumer_trash *t)
{
	io_timer_stop(t->io, &t->timer);
	trash_free_some(t, &t->pendings, SIZE_MAX);
	pool_deinit(&t->spare);
}

void consumers_set_trash(struct consumers *consumers, struct consumer_trash *t) { consumers->trash = t; }

void consumers_free_one_discarded(struct consumers *consumers)
{
	if (consumers->trash) trash_free_some(consumers->trash, &consumers->trash->pendings, 1);
}

void consumer_discard_pending(struct consumer *c)
{
	struct consumer_trash *t = c->set->trash;
	if (list_is_empty(&c->pending.by_seq)) return;
	consumer_note_all_changed(c);
	if (t) list_splice_back(&t->pendings, &c->pending.by_seq);
	if (t && !io_timer_is_armed(&t->timer)) io_timer_start(t->io, &t->timer, 0);
	if (!t) trash_free_some(NULL, &c->pending.by_seq, SIZE_MAX);

	consumer_release(c, c->pending.bytes);
	consumer_resize_rows(c, c->pending.row_bytes, 0);
	pending_map_clear(&c->pending.map);
	list_init(&c->log.unlogged);
	list_init(&c->leader.silent);
	memset(c->pending.by_state, 0, sizeof c->pending.by_state);
	c->pending.first_run_count = 0;
	list_init(&c->log.awaiting_meta);
	list_remove_if_linked(&c->link_by_off_filter);
	memset(c->leader.due, 0, sizeof c->leader.due);
	c->leader.deadlines = c->leader.parked = (struct heap) { 0 };
	c->set->failing_count -= c->pending.failing_count;
	c->pending.failing_count = 0;
	seq_set_deinit(&c->pending.index);
	c->pending.ending_count = c->pending.redelivered_count = c->pending.resent_count = 0;
	order_forget_keys(c);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A key has a queue only while its entries wait, so the list of queues is short. */
#include "thebes/lifo.h"

struct lifo_queue {
	struct list link;    /* in lifo.turns */
	struct list entries; /* of struct lifo_entry.link, newest first; never empty */
	struct lifo *lifo;   /* borrowed */
	const void *key;
	size_t count;
};

static struct lifo_queue *lifo_queue_at(struct list *link) { return CONTAINER_OF(link, struct lifo_queue, link); }
static struct lifo_entry *lifo_entry_at(struct list *link) { return CONTAINER_OF(link, struct lifo_entry, link); }

static struct lifo_queue *lifo_find_queue(const struct lifo *l, const void *key)
{
	LIST_EACH (at, &l->turns)
		if (lifo_queue_at(at)->key == key) return lifo_queue_at(at);
	return NULL;
}

void lifo_init(struct lifo *l)
{
	list_init(&l->turns);
	l->count = 0;
}

void lifo_add(struct lifo *l, struct lifo_entry *entry, const void *key)
{
	ASSERT(!entry->queue);
	struct lifo_queue *q = lifo_find_queue(l, key);
	if (!q) {
		q = NEW(struct lifo_queue);
		q->lifo = l;
		q->key = key;
		list_init(&q->entries);
		list_push_back(&l->turns, &q->link);
	}

	struct list *before = q->entries.next;
	while (before != &q->entries && lifo_entry_at(before)->number > entry->number) before = before->next;
	list_insert_before(before, &entry->link);
	entry->queue = q;
	q->count++;
	l->count++;
}

void lifo_remove(struct lifo_entry *entry)
{
	struct lifo_queue *q = entry->queue;
	if (!q) return;
	list_remove(&entry->link);
	entry->queue = NULL;
	q->lifo->count--;
	if (--q->count > 0) return;

	list_remove(&q->link);
	mem_free(q);
}

struct lifo_entry *lifo_next(const struct lifo *l)
{
	return l->count ? lifo_entry_at(lifo_queue_at(l->turns.next)->entries.next) : NULL;
}

struct lifo_entry *lifo_take(struct lifo *l)
{
	struct lifo_entry *entry = lifo_next(l);
	ASSERT(entry);
	list_remove(&entry->queue->link);
	list_push_back(&l->turns, &entry->queue->link);
	lifo_remove(entry);
	return entry;
}

struct lifo_entry *lifo_newest(const struct lifo *l, const void *key)
{
	const struct lifo_queue *q = lifo_find_queue(l, key);
	return q ? lifo_entry_at(q->entries.next) : NULL;
}

struct lifo_entry *lifo_older(const struct lifo_entry *entry)
{
	return entry->link.next == &entry->queue->entries ? NULL : lifo_entry_at(entry->link.next);
}

struct lifo_entry *lifo_oldest_of_longest(const struct lifo *l, size_t *count)
{
	struct lifo_entry *oldest = NULL;
	*count = 0;
	LIST_EACH (at, &l->turns) {
		const struct lifo_queue *q = lifo_queue_at(at);
		if (q->count <= *count) continue;
		*count = q->count;
		oldest = lifo_entry_at(q->entries.prev);
	}
	return oldest;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* lifo — the order of expensive work for clients that time out and retry, such as logins and TLS handshakes. In the order
 * of arrival, an overloaded server would reach each client just as it gives up, and the overload would never end. So the
 * newest entry is next. Entries with the same key form a queue, and the queues take turns. Part of the module base. */
#ifndef THEBES_LIFO_H
#define THEBES_LIFO_H

#include "thebes/base.h"

struct lifo {
	struct list turns; /* the queues that have entries, the next one first */
	size_t count;      /* of entries */
};
/* The caller's memory, zeroed before first use. */
struct lifo_entry {
	struct list link;
	struct lifo_queue *queue; /* borrowed; NULL: it does not wait */
	uint64_t number;          /* set by the caller: rises in the order of arrival */
};

void lifo_init(struct lifo *l); /* an empty lifo holds no memory */
/* Inserts the entry at the place of its number. The key is only compared. */
void lifo_add(struct lifo *l, struct lifo_entry *entry, const void *key);
void lifo_remove(struct lifo_entry *entry); /* does nothing if it does not wait */
static inline bool lifo_is_waiting(const struct lifo_entry *entry) { return entry->queue != NULL; }

/* Returns the newest entry of the queue whose turn it is, or NULL. */
struct lifo_entry *lifo_next(const struct lifo *l);
/* Removes that entry, which must exist, and passes the turn to the next queue. */
struct lifo_entry *lifo_take(struct lifo *l);

/* Walk one queue. Both return NULL at its end. */
struct lifo_entry *lifo_newest(const struct lifo *l, const void *key);
struct lifo_entry *lifo_older(const struct lifo_entry *entry);
/* Returns the entry to give up when too many wait, or NULL. Sets *count to the length of its queue. */
struct lifo_entry *lifo_oldest_of_longest(const struct lifo *l, size_t *count);

#endif

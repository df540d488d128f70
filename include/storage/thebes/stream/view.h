/* SPDX-License-Identifier: Apache-2.0 */
/* stream/view — the messages and dead letters that a stream had at one point of its log, for a reader that takes long.
 *
 * A view pins its messages: this replica keeps them readable, on its disk or in its tier, after the stream has removed
 * them. Only a secure delete takes a message out of a view. Views are neither stored nor replicated. */
#ifndef THEBES_STREAM_VIEW_H
#define THEBES_STREAM_VIEW_H

#include "thebes/dead_letters.h"

struct stream_view;

/* Opens a view of the applied state. Returns NULL if the memory budget has no room for it. */
struct stream_view *stream_view_open(struct stream *s);
void stream_view_close(struct stream_view *v); /* also after its stream has closed; v may be NULL */
/* Returns NULL after the stream has closed, or another replica's state has replaced its own. */
struct stream *stream_view_stream(const struct stream_view *v);

/* Returns the lowest sequence >= from of a message that was live, delayed, or kept by a dead letter; 0: none. */
uint64_t stream_view_next(const struct stream_view *v, uint64_t from);
bool stream_view_is_live(const struct stream_view *v, uint64_t seq);
bool stream_view_is_delayed(const struct stream_view *v, uint64_t seq);
bool stream_view_is_finished(const struct stream_view *v, uint64_t seq); /* thebes/stream/finished.h */
bool stream_view_is_erased(const struct stream_view *v, uint64_t seq);   /* since it was opened: it cannot be read */
/* Passes each dead letter that the message had to `each`, without its subject. Needs the stream. */
void stream_view_each_dead_letter(const struct stream_view *v, uint64_t seq, dead_backup_fn *each, void *arg);
/* Returns about the size of the messages that only views keep on the disk, of those that this one pins. */
uint64_t stream_view_removed_bytes(const struct stream_view *v);
/* Unpins the messages below `seq`, and forgets their dead letters. */
void stream_view_advance(struct stream_view *v, uint64_t seq);

/* As stream_next_stored, and includes the messages that any view pins. */
uint64_t stream_next_retained(const struct stream *s, uint64_t from);
/* As stream_read_start for a read `with_dead`, and includes the messages that any view pins. */
void stream_read_retained_start(struct stream *s, struct stream_read *r);

#endif

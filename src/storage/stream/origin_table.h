/* SPDX-License-Identifier: Apache-2.0 */
/* origin_table — the positions of a stream's origins as plain data. The payload of a RECORD_ORIGIN is one row, and the
 * value 'o' of the state store is all rows in order:
 *
 *   source u64 | generation u64 | position u64 | [255 | epochs, or 254] | [zero u8 | note] | name bytes u8 | name
 *
 * Generation 0 removes the origin. With 254, which only records have, it keeps its epochs. */
#ifndef THEBES_STREAM_ORIGIN_TABLE_H
#define THEBES_STREAM_ORIGIN_TABLE_H

#include "thebes/origins.h"
#include "thebes/state.h"

enum { ORIGIN_ROW_HEAD_BYTES = 25, ORIGIN_ROW_NOTE_BYTES = 1 + 8 * ORIGIN_NOTE_WORDS };

void origin_row_append(struct buf *b, struct origin origin, struct origin_position at, const struct origin_note *note);
/* Does the same for a record whose origin has these epochs already. */
void origin_row_append_update(
	struct buf *b, struct origin origin, struct origin_position at, const struct origin_note *note);
/* Reads the next row and advances *in. The name is borrowed. Returns false if there is no whole row. */
must_check bool origin_row_next(
	struct slice *in, struct origin *origin, struct origin_position *at, struct origin_note *note);
bool origin_record_is_whole(struct slice payload);
int origin_cmp(struct origin a, struct origin b);

/* Zeroed when empty. */
struct origin_table {
	ARRAY(struct origin_entry); /* in the order of origin_cmp */
	bool is_dirty, is_captured;
};
void origin_table_deinit(struct origin_table *t);
struct origin_position origin_table_get(const struct origin_table *t, struct origin origin);
struct origin origin_table_at(const struct origin_table *t, size_t index); /* below t->count */
struct origin_note origin_table_note(const struct origin_table *t, struct origin origin);
/* Removes the origins of the sources that the configuration does not have. */
void origin_table_keep_sources(struct origin_table *t, const struct stream_config *c);
void origin_table_forget_epochs(struct origin_table *t);
/* Applies a whole record. The leader has compared the predecessor, so a record behind a gap of the log counts too. */
void origin_table_apply(struct origin_table *t, struct slice payload);
/* Writes nothing for a stream that never had an origin. */
void origin_table_capture(struct origin_table *t, struct state_batch *batch);
void origin_table_mark_all(struct origin_table *t);
void origin_table_checkpointed(struct origin_table *t);
must_check enum err origin_table_restore(struct origin_table *t, struct slice value); /* ERR_CORRUPT */

#endif

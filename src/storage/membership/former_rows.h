/* SPDX-License-Identifier: Apache-2.0 */
/* former_rows — the streams that a catalogue of another history had, until each is compared with the new catalogue (S31). The
 * cluster may have given their group ids to other streams. The file `former-rows` of the store has, in order of group:
 *
 *   u64 group, i64 created, u32 account bytes, u32 name bytes, account, name */
#ifndef THEBES_MEMBERSHIP_FORMER_ROWS_H
#define THEBES_MEMBERSHIP_FORMER_ROWS_H

#include "thebes/catalogue.h"

#define FORMER_ROWS_FILE "former-rows"

struct former_row {
	uint64_t group;
	int64_t created_ns;
	struct buf account, name; /* owned; empty: the group had no row */
	/* only in memory */
	bool is_fenced;     /* the station of the row was closed */
	bool is_superseded; /* the new catalogue has the row, but the group continues without this sole voter */
	bool is_settled;    /* nothing is left to do: the next file lacks the row */
};

struct former_rows {
	ARRAY(struct former_row); /* in order of group */
};

struct former_row *former_rows_find(const struct former_rows *t, uint64_t group); /* NULL: none */
void former_rows_add(struct former_rows *t, const struct catalogue_stream *row);  /* no effect if it has the group */
void former_rows_drop_settled(struct former_rows *t);
struct catalogue_stream former_row_view(const struct former_row *r);   /* without configuration and placement */
void former_rows_encode(const struct former_rows *t, struct buf *out); /* those that are not settled */
must_check bool former_rows_decode(struct former_rows *t, struct slice in);
void former_rows_deinit(struct former_rows *t);

#endif

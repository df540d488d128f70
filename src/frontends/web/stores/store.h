/* SPDX-License-Identifier: Apache-2.0 */
/* store — what buckets and object stores have in common. Both are streams with the names, subjects and headers that the
 * NATS clients use, so the routes and those clients see the same data. */
#ifndef THEBES_WEB_STORE_H
#define THEBES_WEB_STORE_H

#include "thebes/base/text.h"
#include "thebes/bucket_format.h"
#include "thebes/wire.h"
#include "web_call.h"

/* Borrowed for the call. */
struct store_msg {
	uint64_t seq;
	int64_t time_ns;
	struct slice subject, header, payload;
};
typedef void store_read_fn(struct web_call *c, const struct store_msg *m /* NULL: there is none */);
/* `seq` is 0 if the subject's last message was not the expected one. */
typedef void store_written_fn(struct web_call *c, uint64_t seq);

enum store_position { STORE_LAST, STORE_FROM_SEQ };

/* The first member of a call's state. One read or write is in progress at a time. */
struct store {
	struct web_call *call; /* borrowed */
	enum store_kind kind;
	struct buf name, stream;
	struct buf subject; /* of the next read or write; set by the caller */
	bool skips_denied;  /* a message that the user may not read counts as missing */
	/* private */
	struct local_call request;
	enum store_position position;
	uint64_t seq;
	bool lacks_direct_get;
	store_read_fn *on_read;
	store_written_fn *on_written;
};
/* Makes the state of the call, which begins with a struct store for the name in the path. `deinit` calls store_deinit.
 * Returns NULL if it has ended the call. */
void *store_open(struct web_call *c, enum store_kind kind, size_t state_bytes, void (*deinit)(void *state));
void store_deinit(void *state);
/* Turns to another store of the kind. Returns false if that is no valid name. */
must_check bool store_set_name(struct store *s, struct slice name);
const char *store_noun(enum store_kind kind);
/* Like web_fail_answer, but names a missing stream as the store that it is. */
bool store_fail_answer(struct store *s, json_t *answer);

/* ---- store_messages.c: each ends the call after a failure ---- */

/* Reads the last message of s->subject, or its first one from `seq` on. */
void store_read(struct store *s, enum store_position position, uint64_t seq, store_read_fn *then);
#define STORE_ANY_SEQ UINT64_MAX
/* Stores a message under s->subject. `header` is changed; `expected_seq` is that of the subject's last message. */
void store_write(
	struct store *s, struct buf *header, struct slice payload, uint64_t expected_seq, store_written_fn *then);
/* Returns the sequence in the answer to a write; 0 if it has ended the call. */
uint64_t store_written_seq(struct store *s, enum err result, const struct local_msg *answer);

/* ---- store_page.c: a page of keys or objects, in the order of their names ---- */

struct store_page_ops {
	const char *member; /* of the answer */
	/* Appends an element of the list, or returns false to leave it out. */
	bool (*print)(struct web_call *c, struct buf *to, struct slice name, const struct store_msg *m);
};
/* Answers a route with the parameters search, after and limit. The subjects begin with "$<kind>.<name><infix>". */
void store_page(struct web_call *c, enum store_kind kind, const char *infix, const char *pattern,
	const struct store_page_ops *ops);
/* Sets s->subject to "$KV.<name><infix>" or "$O.<name><infix>". */
void store_subject_begin(struct store *s, const char *infix);

#endif

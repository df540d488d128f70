/* SPDX-License-Identifier: Apache-2.0 */
/* redis — the connection of a link of the kind "redis".
 *
 *   redis_send ─> the first time: dial, TLS, AUTH, SELECT, PING ─> the commands ─> all their replies ─> `then` */
#ifndef THEBES_CONNECTOR_REDIS_H
#define THEBES_CONNECTOR_REDIS_H

#include "link.h"
#include "redis_position.h"
#include "resp.h"
#include "thebes/dial.h"

enum { REDIS_BLOCK_MS = 5000 };

struct redis;
/* All replies are in `unread`; they are well-formed, and none is an error without `accepts_error`. With it, an error of the
 * protocol is the last reply, and `then` must end the link. */
typedef void redis_replies_fn(struct redis *r);

struct redis {
	struct link *link;   /* borrowed; NULL once it is closed */
	struct buf commands; /* for redis_send */
	struct slice unread; /* the rest of the last replies; borrowed until the next redis_send */
	bool accepts_error;  /* set before redis_send, for its replies */
	/* of a sink */
	const struct flow_msg *msgs; /* borrowed until the write ends */
	size_t write_count;
	struct buf rejected; /* a flag for each of them */
	/* of a source */
	size_t entry_count;             /* in `unread` */
	struct redis_position position; /* behind the last entry that was emitted */
	bool has_position;
	bool compares_checksum;        /* the entry at the position follows the new ones in the replies */
	struct redis_stream_info info; /* of the last inspection, if `has_info` */
	bool has_info, has_logged_no_info;
	uint64_t inspect_at_ns; /* when the stream is next compared with the position */
	/* private */
	struct net_dial *dial; /* borrowed */
	struct conn conn;
	struct io_timer timer;
	bool is_logged_in;
	size_t command_count;
	redis_replies_fn *then;
	uint64_t missing_count; /* of the values that are awaited, as far as it is known */
	struct buf replies;
};

void redis_open(struct link *l);
void redis_close(struct link *l);
/* Adds a command whose words end with NULL. */
void redis_put_command(struct buf *to, const char *const *words);
/* Sends `commands`, which are so many. */
void redis_send(struct redis *r, size_t count, redis_replies_fn *then);
/* Removes the next value from `unread`. Returns false if it has another type, or if there is none. */
must_check bool redis_take(struct redis *r, enum resp_type type, struct resp_value *out);
/* Both end the link. */
void redis_refuse_reply(struct redis *r);
void redis_fail_with_answer(struct redis *r, struct slice error);
static inline bool redis_error_is_of_protocol(const struct resp_value *value)
{
	return value->type == RESP_ERROR && slice_has_prefix(value->text, SLICE("ERR Protocol error"));
}

void redis_write_entries(struct link *l, const struct flow_msg *msgs, size_t count);
void redis_read(struct link *l);
void redis_measure(struct link *l);
bool redis_starts_at_end(const struct connector_definition *d);

#endif

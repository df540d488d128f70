/* SPDX-License-Identifier: Apache-2.0 */
/* move — takes streams over from another JetStream domain (docs/operate/moving.md). The two servers hold all progress, so a
 * repeated command continues an interrupted one:
 *
 *   absent here ──> a mirror with MOVING_KEY ──> the old stream is fenced ──> consumers ──> promoted
 *
 * Fencing takes the subjects and sources from the old stream, and saves its configuration in its own metadata. */
#ifndef THEBES_CLI_MOVE_H
#define THEBES_CLI_MOVE_H

#include "command.h"

#define MOVE_API_HERE "$JS.API"
#define CONSUMERS_MAX_ADVICE                                                                                           \
	"the old server counts the mirror's consumer, and the stream or its account has reached max_consumers: "       \
	"remove a consumer there, or upgrade that server"
enum { API_MSG_NOT_FOUND = 10037 };

struct move {
	struct nats_conn *conn;     /* borrowed */
	const struct options *o;    /* borrowed */
	const char *old_api, *name; /* borrowed */
	json_t *old, *here;         /* owned: the information of the stream on each side; `here` may be NULL */
	json_t *config;             /* owned: that of the old stream before it was fenced */
	struct api_failure failure; /* of the last request */
	uint64_t consumer_count;
	bool has_old_answered;
};

/* ---- move_requests.c ---- */

/* Prints why the move of this stream has stopped. Returns false. */
bool move_fail(const struct move *m, const char *fmt, ...) printf_like(2, 3);
/* Sends a request to `api`. Returns the reply, or NULL: after a message, unless m->failure.code is `tolerated`. */
json_t *move_request(struct move *m, const char *api, json_t *body /* taken */, unsigned tolerated,
	const char *subject_fmt, ...) printf_like(5, 6);
must_check bool move_succeeded(json_t *reply /* taken */);
must_check bool move_read(struct move *m);            /* sets `old` and `here` */
must_check bool move_read_here(struct move *m);       /* does not wait behind the backlog of the link */
uint64_t move_stall_timeout_ns(const struct move *m); /* how long a wait may be without progress */
bool move_retains(const struct move *m, const char *retention);

/* ---- move_messages.c ---- */

must_check bool move_await_copying(struct move *m); /* waits until the mirror gets messages, or needs none */
must_check bool move_catch_up(struct move *m);      /* waits until the mirror has all that the old stream has now */
/* Deletes the messages that the old stream no longer has. Fails if the mirror lacks one. */
must_check bool move_reconcile(struct move *m);

/* ---- move_consumers.c ---- */

must_check bool move_check_consumers(struct move *m); /* fails if one has a client */
must_check bool move_check_queue(struct move *m);     /* fails if the old server would refuse a mirror's consumer */
must_check bool move_copy_consumers(struct move *m);
must_check bool move_remove_old_push_consumers(struct move *m);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* mirror — copies the messages of other streams into a stream with the setting `mirror` or `sources`. A task on the
 * stream's leader has a feed for each source (docs/internals/mirrors.md):
 *
 *   origin ──push consumer, as between two nats-servers──> feed ──station_origin_send──> messages and position, one entry
 *
 * Loop thread only. */
#ifndef THEBES_MIRROR_H
#define THEBES_MIRROR_H

#include "thebes/auth_principal.h"
#include "thebes/station.h"
#include "thebes/stream/sources.h"

/* ---- state ---- */

struct source_status {
	/* known on every replica */
	uint64_t position;            /* the origin's sequence up to which messages are stored */
	uint64_t missed;              /* sequences that the origin had removed before they were copied */
	uint64_t gap_first, gap_last; /* the latest of them */
	int64_t gap_ns;               /* when that gap was found; 0: there is none */
	int64_t recreated_ns; /* when the origin was last found recreated, or without messages that it had; 0: never */
	uint64_t recreations;
	bool has_caught_up; /* at some time */
	/* known on the leader */
	uint64_t lag;              /* messages that are not stored yet */
	int64_t lag_age_ns;        /* `lag` includes all that the origin had so long ago; -1: not known */
	bool is_up_to_date;        /* no lag and no error, as of the last seconds */
	uint64_t origin_delayed;   /* delayed messages that wait in the origin */
	int64_t silent_ns;         /* since the origin was last heard; -1: never */
	uint64_t failing_ns;       /* since `error` was set */
	struct js_error error;     /* why nothing is copied now */
	struct slice denied_owner; /* borrowed: its owner, if that may not read the origin */
};
void source_status_get(const struct stations *t, const struct station *s, const struct stream_source *source,
	struct source_status *out);
enum owner_state source_owner_state(struct account *account, const struct stream_source *source);
/* Appends the members `mirror`, `sources` and `alternates` of a stream's information, where it has them. */
void mirror_info_print(struct buf *b, const struct stations *t, const struct station *s);

/* Returns a mirror that answers direct gets for this origin, the same one on every node; NULL if there is none. */
struct station *mirror_find_direct(const struct stations *t, const struct account *account, struct slice origin);

/* ---- configurations ---- */

/* Lists the durable consumers in origins that the stream no longer needs with the configuration `next` (NULL: when it is
 * deleted). The second function deletes them after the change, and does not wait for the answers. */
void mirror_leftovers_list(
	struct buf *list, const struct stations *t, const struct station *s, const struct stream_config *next);
void mirror_leftovers_delete(const struct stations *t, struct account *account, struct slice list);

struct source_lookup {
	/* Returns the configuration that a stream of the account has or is about to get; NULL if there is none. */
	const struct stream_config *(*find)(void *arg, struct slice name);
	void *arg;
	const char *domain; /* of this server; may be NULL */
};
/* Checks the sources against their origins and for cycles, and sets mirror_direct as the origin allows. */
must_check bool sources_check(struct stream_config *c, const struct source_lookup *lookup, struct js_error *e);

#endif

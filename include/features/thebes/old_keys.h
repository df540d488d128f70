/* SPDX-License-Identifier: Apache-2.0 */
/* old_keys — which messages of a stream have the key against repeats of format level 5 (docs/internals/flows.md#keys). That
 * key names the stream by its id, and has no time. Part of the task module.
 *
 *   a stream of this store   the messages from before the end of level 5 (thebes/upgrade.h)
 *   a restored one, a copy   those that a row of its origin table describes, with the id of the first stream */
#ifndef THEBES_OLD_KEYS_H
#define THEBES_OLD_KEYS_H

#include "thebes/catalogue.h"
#include "thebes/origins.h"
#include "thebes/station.h"

struct json_t; /* jansson's */

#define OLD_KEYS_ORIGIN ((struct origin) { SLICE(".keys"), 0 })
#define OLD_KEYS_POSITION ((struct origin_position) { 1, 1 }) /* the content of the row is its note */

struct old_keys {
	uint64_t source;   /* the id in the keys; 0: no message has an old key */
	uint64_t last_seq; /* later messages have none */
	int64_t end_ns;    /* nor have those that were stored from this time on */
	bool is_growing;   /* the end of level 5 is not stored yet, so the next messages may precede it too */
};
struct old_keys old_keys_of(const struct log *log, const struct catalogue *catalogue, const struct station *s);

static inline bool old_keys_include(const struct old_keys *k, uint64_t seq, int64_t time_ns)
{
	return k->source && seq <= k->last_seq && time_ns < k->end_ns;
}

struct origin_note old_keys_note(const struct old_keys *k); /* of the row */
bool origin_is_of_old_keys(struct origin origin);

/* Appends the member `thebes_old_keys` to the state of a stream in its backup. */
void old_keys_print(struct buf *b, const struct log *log, const struct catalogue *catalogue, const struct station *s);
/* Reads that member, which may come from anybody. ERR_NOT_FOUND: another version has made the backup. ERR_CORRUPT. */
must_check enum err old_keys_parse(struct old_keys *out, const struct json_t *state);
/* Proposes the row for a stream that is being restored, if it needs one. Has the errors of stream_origin_begin. */
must_check enum err old_keys_restore(
	const struct log *log, const struct catalogue *catalogue, struct station *s, const struct old_keys *k);

#endif

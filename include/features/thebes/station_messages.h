/* SPDX-License-Identifier: Apache-2.0 */
/* station_messages — what the command line and the REST API have in common when they produce and consume: keys, the
 * choice of a partition, and the metadata of a delivery. Part of the module stations. */
#ifndef THEBES_STATION_MESSAGES_H
#define THEBES_STATION_MESSAGES_H

#include "thebes/station_keys.h"
#include "thebes/station_partitions.h"

/* Returns false for a key that is empty, or has a blank at an end: the server would ignore that blank, and the choice of
 * a partition would not. */
bool message_key_is_valid(struct slice key);

/* Returns why nobody can produce to a stream, as the words after its name; NULL if it takes messages. */
const char *partition_produce_problem(bool is_mirror, size_t subject_count);
/* Appends the subject to produce to: `<stream>.final` for a partition of a station, else the stream's first subject.
 * Returns false if that is NULL or has a wildcard. */
must_check bool partition_subject_print(struct buf *to, const char *stream, const char *first_subject);

struct json_t;
/* A stored message, as it is published once more. Zeroed before use. */
struct republication {
	struct buf subject, header, payload;
};
/* `config` is that of the stream, `stored` the member "message" of a get, and `id` the new message's, or empty. Returns NULL,
 * or the reason against it, as the words after the stream's name. */
const char *republication_prepare(
	struct republication *r, struct json_t *config, struct json_t *stored, struct slice id);
void republication_deinit(struct republication *r);

struct delivery {
	struct slice stream; /* borrowed from the reply subject */
	uint64_t count, seq; /* count: 1 for the first delivery */
	int64_t time_ns;     /* when it was stored */
	uint64_t pending;    /* messages after it that are not delivered yet; UINT64_MAX: unknown */
};
/* Returns false if the reply subject is not that of a delivery. */
bool delivery_parse(struct delivery *d, struct slice reply);

#endif

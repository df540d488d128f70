/* SPDX-License-Identifier: Apache-2.0 */
/* subject_transform — maps the subjects that match a source pattern to others, with nats-server's mapping functions:
 * `orders.*.*` to `orders.{{partition(3,1)}}.$2`. Used by the settings of streams; account mappings,
 * mirrors and sources have the same rules. */
#ifndef THEBES_SUBJECT_TRANSFORM_H
#define THEBES_SUBJECT_TRANSFORM_H

#include "thebes/base.h"

struct subject_transform;

/* Compiles a transform; an empty `src` is `>`. Returns NULL and appends the reason to `why` if one of them is invalid,
 * in nats-server's words. Copies both. */
struct subject_transform *subject_transform_new(struct slice src, struct slice dest, struct buf *why);
void subject_transform_free(struct subject_transform *t); /* NULL is allowed */
/* Appends the new subject to `out` and returns true if the source pattern matches the literal subject. The result may be
 * invalid, because functions can return nothing: check it with subject_check. A result longer than
 * SUBJECT_BYTES_MAX may be incomplete and must be refused. `random` is for {{random(n)}}. */
bool subject_transform_apply(
	const struct subject_transform *t, struct slice subject, struct prng *random, struct buf *out);
/* Appends a pattern that matches every subject that the transform can return. */
void subject_transform_pattern(const struct subject_transform *t, struct buf *out);

#endif

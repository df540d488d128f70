/* SPDX-License-Identifier: Apache-2.0 */
/* put_back — tells the streams of this node which put-back they have to skip sequences for (thebes/stream/skips.h). The
 * operator names a put-back with the label `jetstream.restored`. The catalogue's leader stores its label, with the id of
 * the next stream, so that later streams skip nothing.
 *
 * Part of the membership module, but also used by a single node. Loop thread only. */
#ifndef THEBES_PUT_BACK_H
#define THEBES_PUT_BACK_H

#include "thebes/conf.h"
#include "thebes/objects.h"
#include "thebes/station.h"

/* By value in its owner. The pointers are borrowed. */
struct put_backs {
	struct stations *stations;
	struct catalogue *catalogue;
	struct put_back own; /* of this node's configuration */
	struct object_watch watch;
	struct object_req req;
	uint64_t retry_at_ns;
	bool is_stored, is_storing;
};

uint64_t put_back_label_of(const struct conf *conf); /* 0: it has none */
/* Call it before the stations are added. It needs no deinit: its watch and its request end with the catalogue. */
void put_backs_init(
	struct put_backs *p, const struct conf *conf, struct stations *stations, struct catalogue *catalogue);
/* Call it before a new leader of the catalogue takes requests. */
void put_backs_turn_end(struct put_backs *p);

#endif

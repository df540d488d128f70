/* SPDX-License-Identifier: Apache-2.0 */
/* mqtt_link — an edge and a leader need their frames in order and without gaps, but the relay between nodes may lose a message.
 * A link numbers its chunks of frames, ends at the first gap, and limits the bytes in flight. Part of the module mqtt_store. */
#ifndef THEBES_MQTT_LINK_H
#define THEBES_MQTT_LINK_H

#include "thebes/mqtt_item.h"

struct mqtt_account;

enum mqtt_chunk_kind { CHUNK_TO_LEADER, CHUNK_TO_EDGE, CHUNK_REFUSED, CHUNK_LOADING };

/* One message between the nodes. */
struct mqtt_chunk {
	enum mqtt_chunk_kind kind;
	uint64_t node; /* of the sender */
	uint64_t link, number;
	struct slice bytes;
};

/* One end of an ordered flow of frames. A lost chunk ends the link, and the edge begins a new one. */
struct mqtt_link {
	struct mqtt_account *account; /* borrowed */
	enum mqtt_chunk_kind sends;
	uint64_t id; /* 0: closed */
	uint64_t node;
	uint64_t sent_count, received_count;
	uint64_t sent_bytes, confirmed_bytes, received_bytes, reported_bytes;
	uint64_t sent_ns, heard_ns;
	uint64_t body; /* the message of the last BODY in `out`; 0: none */
	bool has_failed;
	struct buf out;
	struct list link_by_due;
};
void mqtt_link_open(struct mqtt_link *k, uint64_t node, uint64_t id); /* sends a first chunk */
void mqtt_link_close(struct mqtt_link *k);
void mqtt_link_put(struct mqtt_link *k, const struct mqtt_item *frame); /* these two do nothing if it is closed */
void mqtt_link_put_encoded(struct mqtt_link *k, struct slice frame);
void mqtt_link_flush(struct mqtt_link *k); /* only from mqtt_stores.task: the other end may run inside */
/* Returns false if the chunk is not the next one. */
must_check bool mqtt_link_accept(struct mqtt_link *k, const struct mqtt_chunk *chunk, struct slice *frames);
uint64_t mqtt_link_total_bytes(
	const struct mqtt_link *k); /* of all frames that were put, as confirmed_bytes counts them */
bool mqtt_link_is_congested(const struct mqtt_link *k);
must_check bool mqtt_link_tick(struct mqtt_link *k); /* sends heartbeats; returns false if the link is dead */

#endif

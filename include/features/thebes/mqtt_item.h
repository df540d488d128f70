/* SPDX-License-Identifier: Apache-2.0 */
/* item — the one encoding of the records in the store and of the frames between nodes: a kind, a bit for each field that is
 * not zero or empty, and these fields. Numbers have 7 bits in a byte, lowest first. The values of kinds and flags and the
 * order of the fields are stored. Pure functions. */
#ifndef THEBES_MQTT_ITEM_H
#define THEBES_MQTT_ITEM_H

#include "thebes/base.h"

enum mqtt_kind {
	/* Records. `flags` of a subscription are its options. */
	/* session name user node connection expiry_s delay_s time_ms position sent flags payload; subject (its role);
	 * message and id (the position before the suspect packet ids, and their number); window, and request (the
	 * positions up to `sent` whose messages may still expire) */
	RECORD_MQTT_SESSION = 1,
	RECORD_MQTT_END,          /* session */
	RECORD_MQTT_SUBSCRIBE,    /* session name flags id */
	RECORD_MQTT_UNSUBSCRIBE,  /* session name */
	RECORD_MQTT_MESSAGE,      /* message qos flags time_ms subject properties payload; session (of a will) */
	RECORD_MQTT_ENQUEUE,      /* session position message qos flags group ids. Without a message it is released */
	RECORD_MQTT_RELEASE,      /* session position */
	RECORD_MQTT_DEQUEUE,      /* session position */
	RECORD_MQTT_RECEIVED,     /* session id message (the fingerprint) */
	RECORD_MQTT_COMPLETED,    /* session id */
	RECORD_MQTT_RETAIN,       /* message subject */
	RECORD_MQTT_UNRETAIN,     /* message */
	RECORD_MQTT_OUTBOX_ENTRY, /* message name session id */
	RECORD_MQTT_FINISHED,     /* message */
	RECORD_MQTT_IDENTITY,     /* group (the stream) request (the epoch) position (missing parts) */
	RECORD_MQTT_SUSPECT_IDS,  /* session position id (the number of suspect packet ids after it) */

	/* Frames to the leader. All but SYNCED have `connection`; those with `request` get an ANSWER. */
	FRAME_MQTT_RESUME = 32, /* position window flags */
	FRAME_MQTT_SYNCED,      /* all connections of the node have been named */
	FRAME_MQTT_CONNECT, /* name user flags expiry_s delay_s window payload (the will, as a PUBLISH) properties (the grant) */
	FRAME_MQTT_DETACH,      /* flags expiry_s */
	FRAME_MQTT_PUBLISH,     /* id qos flags expiry_s subject properties payload message (the fingerprint) */
	FRAME_MQTT_PUBREL,      /* id */
	FRAME_MQTT_PUBREC,      /* id */
	FRAME_MQTT_ACK,         /* id; with ITEM_REVOKED also group */
	FRAME_MQTT_SUBSCRIBE,   /* id window (most subscriptions) payload (items with name flags reason) */
	FRAME_MQTT_UNSUBSCRIBE, /* payload (items with name) */
	FRAME_MQTT_PUBCOMP,     /* id */
	FRAME_MQTT_WRITTEN,     /* sent (of the last DELIVER that had one): the socket has taken it */
	FRAME_MQTT_TRAFFIC,     /* payload (8 bytes for each enum mqtt_traffic); it has no connection */

	/* Frames from the leader. */
	/* connection request reason flags name (of the reason) payload (reasons of filters); window (the number of
	 * subscriptions) after CONNECT, SUBSCRIBE and UNSUBSCRIBE */
	FRAME_MQTT_ANSWER = 64,
	FRAME_MQTT_BODY,    /* flags expiry_s subject properties payload; for the next deliveries */
	FRAME_MQTT_DELIVER, /* connection position qos flags group name (its filter) ids sent (asks for WRITTEN) */
	FRAME_MQTT_CLOSE,   /* connection reason */
	FRAME_MQTT_PROBE,   /* connection position id (the number of packet ids after it that get a PUBREL) */
};

enum mqtt_item_flag {
	ITEM_RETAINED = 0x01,
	ITEM_EXPIRES = 0x02, /* expiry_s counts */
	ITEM_DUPLICATE = 0x04,
	ITEM_RELEASED = 0x08, /* a PUBREL is due, not a PUBLISH */
	ITEM_CLEAN = 0x10,
	ITEM_PRESENT = 0x20,      /* the connection has found its session */
	ITEM_COPY = 0x40,         /* the records of the session's subscriptions and queue follow again */
	ITEM_NO_WILL = 0x80,      /* the client has ended the connection normally */
	ITEM_REVOKED = 0x100,     /* the user may no longer be a member of the shared subscription */
	ITEM_DEAD_LETTER = 0x200, /* the refused message is stored as one */
	/* 0x400 is reserved: the edges of 0.7.0 set it. Until level 11 */
	ITEM_NO_RESPONSES = 0x800,      /* the client gets no response topics */
	ITEM_HUNG_UP = 0x1000,          /* the client is gone, and its publishes still wait for a quota */
	ITEM_OUTLIVES_SESSION = 0x2000, /* a publish that is accepted even after its connection has lost the session */
};

/* Slices are borrowed. */
struct mqtt_item {
	enum mqtt_kind kind;
	uint64_t connection, request, session, message, position, id, qos, flags;
	uint64_t reason, group, node, sent, window, expiry_s, delay_s, time_ms;
	struct slice subject, properties, payload, name, user;
	struct slice ids; /* subscription identifiers, as properties */
};

void mqtt_item_put(struct buf *to, const struct mqtt_item *item);
/* Removes an item from *left. Returns false, and leaves *left as it is, if it does not begin with a valid one. */
must_check bool mqtt_item_take(struct slice *left, struct mqtt_item *out);

#endif

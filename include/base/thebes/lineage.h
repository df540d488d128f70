/* SPDX-License-Identifier: Apache-2.0 */
/* lineage — where a message or a request came from: a client, or a stored message that the server has copied. Part of
 * the module wire; pure functions. It travels and is stored beside a message, never in its headers, so a client can
 * neither set nor receive it.
 *
 *   a client    u8 kind | u8 user bytes | u8 client bytes | user | client | address
 *   a message   u8 kind | u64 id of its stream | u64 sequence */
#ifndef THEBES_LINEAGE_H
#define THEBES_LINEAGE_H

#include "thebes/base.h"

enum {
	LINEAGE_USER_BYTES_MAX = 72, /* longer texts are cut */
	LINEAGE_CLIENT_BYTES_MAX = 64,
	LINEAGE_ADDRESS_BYTES_MAX = 52,
	LINEAGE_BYTES_MAX = 3 + LINEAGE_USER_BYTES_MAX + LINEAGE_CLIENT_BYTES_MAX + LINEAGE_ADDRESS_BYTES_MAX,
};

/* The values are stored. Each kind after LINEAGE_CLIENT names a message, and has a function in
 * src/features/journey/targets.c that finds the streams to which it leads. */
enum lineage_kind {
	LINEAGE_NONE,
	LINEAGE_CLIENT,
	LINEAGE_REPUBLISH,
	LINEAGE_COPY_TO,
	LINEAGE_DLS_COPY,
	LINEAGE_DLS_RESEND,
	LINEAGE_FLOW,
	LINEAGE_KIND_COUNT
};
const char *lineage_kind_name(enum lineage_kind kind);

struct lineage {
	enum lineage_kind kind;
	struct slice user, client, address; /* borrowed. client: the name that the connection gave itself */
	uint64_t stream_id, seq;            /* stream_id: of the raft group, so a recreated stream has another one */
};

struct lineage_bytes {
	uint8_t n;
	uint8_t at[LINEAGE_BYTES_MAX];
};
static inline struct slice lineage_slice(const struct lineage_bytes *b) { return slice_of(b->at, b->n); }

/* Both return the encoded bytes, borrowed from `out`. */
struct slice lineage_encode_client(
	struct lineage_bytes *out, struct slice user, struct slice client, struct slice address);
struct slice lineage_encode_message(
	struct lineage_bytes *out, enum lineage_kind kind, uint64_t stream_id, uint64_t seq);
/* Returns LINEAGE_NONE for empty or malformed bytes, and for a kind of a later version. */
struct lineage lineage_decode(struct slice in);

#endif

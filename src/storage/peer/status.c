/* SPDX-License-Identifier: Apache-2.0 */
#include "status.h"

enum { AT_FLAGS = 1, AT_OWN = 8, AT_CLUSTER = 32, AT_FOUNDERS = 48, AT_INDEX = 56, AT_REMEMBERED = 64 };
enum { AT_STORE_LEVEL = 2, AT_BINARY_LEVEL = 3, AT_PURPOSE = 4, AT_MEMORY = 88, AT_LAGS = 89 };
enum { AT_OWN_ORIGINAL = 90, AT_REMEMBERED_ORIGINAL = 98, AT_JOBS = 106, AT_LARGEST_QUEUE = 107 };
enum { FLAG_CATALOGUE = 1, FLAG_READY = 2, FLAG_LEAVING = 4 };
enum { FLAG_FIRINGS = 16, FLAG_STUCK = 32, FLAG_HANGING = 64, FLAG_FULL = 128 };

static void durable_position_put(uint8_t *to, const struct durable_position *m)
{
	le64_put(to, m->id);
	le64_put(to + 8, m->run);
	le64_put(to + 16, m->block);
}

static struct durable_position durable_position_get(const uint8_t *from)
{
	return (struct durable_position) { le64_get(from), le64_get(from + 8), le64_get(from + 16), 0 };
}

void peer_status_encode(uint8_t out[STATUS_BYTES], const struct peer_status *s)
{
	const struct peer_claims *c = &s->claims;
	memset(out, 0, AT_OWN);
	out[0] = PEER_STATUS;
	out[AT_FLAGS] = (uint8_t)((c->has_catalogue ? FLAG_CATALOGUE : 0) | (c->is_ready ? FLAG_READY : 0) |
				  (c->is_leaving ? FLAG_LEAVING : 0));
	out[AT_STORE_LEVEL] = s->levels.store;
	out[AT_BINARY_LEVEL] = s->levels.binary;
	le32_put(out + AT_PURPOSE, (uint8_t)c->purpose | s->label_digest << 8);
	if (c->is_full) out[AT_FLAGS] |= FLAG_FULL;
	if (c->admits_firings) out[AT_FLAGS] |= FLAG_FIRINGS;
	if (c->is_hanging) out[AT_FLAGS] |= FLAG_HANGING;
	if (c->is_stuck) out[AT_FLAGS] |= FLAG_STUCK;
	durable_position_put(out + AT_OWN, &s->own);
	memcpy(out + AT_CLUSTER, s->cluster, sizeof s->cluster);
	le64_put(out + AT_FOUNDERS, c->founders);
	le64_put(out + AT_INDEX, c->catalogue_index);
	durable_position_put(out + AT_REMEMBERED, &s->remembered);
	out[AT_MEMORY] = (uint8_t)c->memory;
	out[AT_LAGS] = s->receiver_lags;
	le64_put(out + AT_OWN_ORIGINAL, s->own.original_block);
	le64_put(out + AT_REMEMBERED_ORIGINAL, s->remembered.original_block);
	out[AT_JOBS] = (uint8_t)c->job_share;
	le64_put(out + AT_LARGEST_QUEUE, c->largest_queue.id);
	le64_put(out + AT_LARGEST_QUEUE + 8, c->largest_queue.account_bytes);
}

bool peer_status_decode(struct slice in, struct peer_status *out)
{
	if (in.n < STATUS_BYTES_MIN || in.p[0] != PEER_STATUS) return false;
	*out = (struct peer_status) {
		.own = durable_position_get(in.p + AT_OWN),
		.claims = { .has_catalogue = in.p[AT_FLAGS] & FLAG_CATALOGUE,
			.is_ready = in.p[AT_FLAGS] & FLAG_READY,
			.is_leaving = in.p[AT_FLAGS] & FLAG_LEAVING,
			.is_full = in.p[AT_FLAGS] & FLAG_FULL,
			.admits_firings = in.p[AT_FLAGS] & FLAG_FIRINGS,
			.is_hanging = in.p[AT_FLAGS] & FLAG_HANGING,
			.is_stuck = in.p[AT_FLAGS] & FLAG_STUCK,
			.founders = le64_get(in.p + AT_FOUNDERS),
			.catalogue_index = le64_get(in.p + AT_INDEX) },
		.levels = { in.p[AT_STORE_LEVEL], in.p[AT_BINARY_LEVEL],
			slice_is_zero(slice_of(in.p + AT_CLUSTER, sizeof out->cluster)) },
		.label_digest = le32_get(in.p + AT_PURPOSE) >> 8,
		.receiver_lags = in.p[AT_LAGS],
		.remembered = durable_position_get(in.p + AT_REMEMBERED),
	};
	if (in.p[AT_PURPOSE] <= PEER_PURPOSE_RESOLVER) out->claims.purpose = (enum peer_purpose)in.p[AT_PURPOSE];
	out->claims.memory = (enum memory_pressure)u64_min(in.p[AT_MEMORY], MEMORY_EXHAUSTED);
	out->own.original_block = le64_get(in.p + AT_OWN_ORIGINAL);
	out->remembered.original_block = le64_get(in.p + AT_REMEMBERED_ORIGINAL);
	out->claims.job_share = (enum job_share)u64_min(in.p[AT_JOBS], JOB_SHARE_FULL);
	if (in.n >= STATUS_BYTES)
		out->claims.largest_queue = (struct largest_queue) { le64_get(in.p + AT_LARGEST_QUEUE),
			le64_get(in.p + AT_LARGEST_QUEUE + 8) };
	memcpy(out->cluster, in.p + AT_CLUSTER, sizeof out->cluster);
	return out->own.id != 0;
}

bool peer_levels_read(struct slice data, struct peer_levels *out)
{
	struct peer_status s;
	if (!peer_status_decode(data, &s)) return false;
	*out = s.levels;
	return true;
}

bool peer_levels_are_unfinished(struct peer_levels levels)
{
	/* A new store begins with the lowest level of its binary, and then follows its cluster. */
	return levels.store < LOG_FORMAT_LEVEL_MIN && !levels.is_new_store;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Bytes of a malicious node with JetStream, and of its files: heartbeats, relayed messages, gathered answers, surveys, loads,
 * rows of the catalogue and the files `peers` and `former-rows`. What decodes is encoded again, with the same result. */
#include "thebes/api_cluster.h"
#include "balance/load.h"
#include "envelope.h"
#include "former_rows.h"
#include "row.h"
#include "survey_answer.h"
#include "witness.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_status(struct slice in)
{
	struct peer_status s;
	enum { EXACT_BYTES = 80 }; /* the decoder clamps the later fields */
	uint8_t again[STATUS_BYTES];
	if (!peer_status_decode(in, &s)) return;
	peer_status_encode(again, &s);
	ASSERT(memcmp(again + 8, in.p + 8, EXACT_BYTES) == 0);
}

static void check_relayed(struct slice in)
{
	struct relay_msg m;
	struct envelope e;
	struct buf b = { 0 };
	(void)leader_frame_decode(in, &m.group, &m.term);
	if (!envelope_decode(in, &m)) return;
	envelope_encode(&e, &m);
	for (size_t i = 0; i < ENVELOPE_PARTS; i++) buf_append_slice(&b, e.parts[i]);
	ASSERT(slice_eq(buf_slice(&b), in));
	buf_deinit(&b);
}

static void check_gathered(struct slice in)
{
	struct station_usage usage[1 + STATION_TIERS_MAX] = { 0 };
	struct buf infos[3] = { { 0 } };
	api_gathered_parse(in, usage, infos, COUNT_OF(infos));
	for (size_t i = 0; i < COUNT_OF(infos); i++) buf_deinit(&infos[i]);
}

static void check_survey(struct slice in)
{
	struct slice rest = in;
	struct replica_report r;
	struct buf b = { 0 };
	if (!replica_report_decode(&rest, &r)) return;
	replica_report_encode(&b, &r);
	ASSERT(slice_eq(buf_slice(&b), slice_first(in, in.n - rest.n)));
	buf_deinit(&b);
}

static void check_load(struct slice in)
{
	struct plan_cluster c = { .node_count = 2, .unique_tag = SLICE("z:") };
	struct node_profile p;
	struct plan_need need = { 0 };
	struct buf b = { 0 };
	struct slice rest = in;
	for (struct group_load_report r; load_report_decode(&rest, &r);) load_report_encode(&b, &r);
	ASSERT(b.n <= in.n);
	buf_clear(&b);
	if (node_profile_decode(in, &p)) {
		node_profile_encode(&b, &p);
		ASSERT(slice_has_prefix(
			in, slice_first(buf_slice(&b), b.n - PROFILE_TAIL_BYTES))); /* the tail is optional */
		c.nodes[0] = c.nodes[1] = (struct plan_node) { .tags = p.tags,
			.capacity_bytes = p.capacity_bytes,
			.free_bytes = { p.free_bytes[0], p.free_bytes[1] } };
		plan_read_tags(&c);
		plan_match_tags(&c, SLICE("A"), p.tags, &need);
		ASSERT(need.allowed < 4 && plan_fill(&c.nodes[0], (int64_t)p.run) <= 1000);
	}
	buf_deinit(&b);
}

static void check_row(struct slice in)
{
	struct catalogue_stream row;
	struct catalogue_members members = { .count = 1, .at = { { .id = 1 } } };
	struct buf b = { 0 };
	if (catalogue_row_decode(in, &row) != OK) return;
	catalogue_row_encode(&b, &row);
	ASSERT(slice_eq(buf_slice(&b), in));
	(void)catalogue_members_put(&members, &row);
	buf_deinit(&b);
}

/* With a correct checksum, so that the fields are reached. */
static void check_witness(struct slice in)
{
	uint8_t bytes[WITNESS_COPY_BYTES] = { 0 };
	struct witness_table t;
	if (in.n) memcpy(bytes, in.p, size_min(in.n, sizeof bytes));
	le32_put(bytes, crc32c(0, bytes + 4, sizeof bytes - 4));
	if (witness_table_decode(slice_of(bytes, sizeof bytes), &t)) witness_table_encode(bytes, &t);
}

static void check_former_rows(struct slice in)
{
	struct former_rows rows = { 0 };
	struct buf b = { 0 };
	if (former_rows_decode(&rows, in)) former_rows_encode(&rows, &b);
	ASSERT(b.n <= in.n);
	former_rows_deinit(&rows);
	buf_deinit(&b);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice in = slice_of(data, size);
	check_status(in);
	check_relayed(in);
	check_gathered(in);
	check_survey(in);
	check_load(in);
	check_row(in);
	check_witness(in);
	check_former_rows(in);
	return 0;
}

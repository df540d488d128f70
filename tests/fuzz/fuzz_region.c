/* SPDX-License-Identifier: Apache-2.0 */
/* What one region receives from another: a request, a chunk with its consumers, and the settings of a stream. */
#include "region_internal.h"
#include "thebes/consumer_copy.h"
#include "thebes/flow.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void fuzz_consumer(const struct item *item)
{
	struct consumer_backup b = { 0 };
	const struct stream_config config = { .num_replicas = 1 };
	if (consumer_copy_decode(&b, item->name, item->bytes, &config, flow_annotation_print_missed)) {
		consumer_copy_limit(&b, item->digest);
		ASSERT(b.floor_sseq <= b.delivered_sseq && b.delivered_sseq <= item->digest);
		ASSERT(b.msg_count == 0 || b.msgs[b.msg_count - 1].sseq <= b.delivered_sseq);
	}
	consumer_backup_deinit(&b);
}

/* Valid parts are divided into records without a rest. */
static void fuzz_parts(struct slice parts)
{
	if (!consumer_parts_are_valid(parts)) return;
	for (uint64_t last_seq = 0; parts.n;) {
		const struct slice record = consumer_parts_cut(&parts, &last_seq);
		ASSERT(record.n > 0 && record.n <= CONSUMER_PART_BYTES_MAX && last_seq > 0);
	}
}

/* An item that is written again is read as the same. */
static void fuzz_items(struct slice in)
{
	struct buf first = { 0 }, second = { 0 };
	struct item item, again;
	for (; item_next(&in, &item); buf_clear(&first), buf_clear(&second)) {
		item_append(&first, &item);
		struct slice written = buf_slice(&first);
		bool is_read = item_next(&written, &again);
		ASSERT(is_read && written.n == 0);
		item_append(&second, &again);
		ASSERT(slice_eq(buf_slice(&first), buf_slice(&second)));
		if (item_is_consumer(&item)) fuzz_consumer(&item);
		fuzz_parts(item.delta.changed);
		fuzz_parts(item.delta.scanned);
	}
	buf_deinit(&first);
	buf_deinit(&second);
}

/* A stream that could be frozen can be thawed. */
static void fuzz_settings(struct slice in)
{
	struct stream_config frozen, thawed;
	struct js_error e;
	if (!settings_to_config(&frozen, in, &(struct stream_config) { .num_replicas = 1 }, true, &e)) return;
	ASSERT(frozen.retention == STREAM_LIMITS && !frozen.max_age_ns && !frozen.source_count &&
		!frozen.republish.dest);
	bool is_thawed = settings_to_config(&thawed, slice_of_str(frozen.frozen_settings), &frozen, false, &e);
	ASSERT(is_thawed);
	stream_config_deinit(&frozen);
	stream_config_deinit(&thawed);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct slice in = slice_of(data, size);
	struct slice request = in, chunk = in;
	if (read_open(&request, &(struct read_head) { 0 })) fuzz_items(request);
	if (chunk_open(&chunk, &(struct chunk_head) { 0 })) fuzz_items(chunk);
	fuzz_items(in);
	fuzz_parts(in);
	fuzz_settings(in);
	(void)leaf_link_urls_are_valid(in);
	return 0;
}

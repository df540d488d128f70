/* SPDX-License-Identifier: Apache-2.0 */
/* Requests about origins and their answers as they come from another node, and a stream's records, stored value and
 * epochs. */
#include "origin_request.h"
#include "origin_table.h"
#include "skip_list.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void fuzz_request(struct slice in)
{
	struct origin_decoded decoded;
	struct buf again = { 0 };
	if (!origin_request_decode(in, &decoded)) return;
	origin_request_encode(&again, &decoded.request);
	ASSERT(slice_eq(in, buf_slice(&again)));
	buf_deinit(&again);
}

static void fuzz_answer(struct slice in)
{
	struct origin_answer answer, again;
	struct buf text = { 0 };
	if (!origin_answer_parse(in, &answer)) return;
	origin_answer_print(&text, &answer);
	bool is_answer = origin_answer_parse(buf_slice(&text), &again);
	ASSERT(is_answer && again.error.id == answer.error.id && again.stored.position == answer.stored.position);
	buf_deinit(&text);
}

/* Applies each row as a record. A capture for an empty state, as after an accepted loss, must restore the same table. */
static void fuzz_records(struct slice in)
{
	struct origin_table table = { 0 }, restored = { 0 };
	struct state_batch first = { 0 }, all = { 0 };
	struct origin origin;
	struct origin_position at;
	struct origin_note note;
	struct slice key, value;
	bool is_put;
	for (struct slice rest = in, row = in; origin_row_next(&rest, &origin, &at, &note); row = rest) {
		ASSERT(origin_record_is_whole(slice_first(row, row.n - rest.n)));
		origin_table_apply(&table, slice_first(row, row.n - rest.n));
		ASSERT(origin_table_get(&table, origin).position == (at.generation ? at.position : 0));
	}
	origin_table_capture(&table, &first);
	origin_table_checkpointed(&table);
	origin_table_mark_all(&table);
	origin_table_capture(&table, &all);
	struct slice ops = buf_slice(&all.ops);
	enum err e = state_batch_next(&ops, &is_put, &key, &value) == OK ? origin_table_restore(&restored, value) : OK;
	ASSERT(e == OK && restored.count == table.count);
	while (origin_row_next(&in, &origin, &at, &note))
		ASSERT(origin_table_get(&restored, origin).position == origin_table_get(&table, origin).position);
	state_batch_deinit(&first);
	state_batch_deinit(&all);
	origin_table_deinit(&table);
	origin_table_deinit(&restored);
}

static void fuzz_epochs(struct slice in)
{
	struct epochs a, b;
	(void)epochs_parse(in, &a);
	if (!epochs_take(&in, &a) || !epochs_take(&in, &b)) return;
	ASSERT(epochs_compare(&a, &b).shared_seq <= u64_min(a.last_seq, b.last_seq));
	ASSERT(!epochs_compare(&a, &b).is_proven == !epochs_compare(&b, &a).is_proven);
}

static void fuzz_skips(struct slice in)
{
	struct skip_list l = { 0 };
	struct buf bytes = { 0 };
	if (!skip_list_add_encoded(&l, in)) return;
	for (uint32_t i = 1; i < l.range_count; i++) ASSERT(l.ranges[i - 1].last + 1 < l.ranges[i].first);
	skip_list_encode(&bytes, &l);
	ASSERT(skip_list_is_whole(buf_slice(&bytes)));
	buf_deinit(&bytes);
	skip_list_deinit(&l);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct slice in = slice_of(data, size);
	struct origin_table table = { 0 };
	(void)origin_table_restore(&table, in);
	origin_table_deinit(&table);
	fuzz_request(in);
	fuzz_answer(in);
	fuzz_records(in);
	fuzz_epochs(in);
	fuzz_skips(in);
	return 0;
}

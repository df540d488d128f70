/* SPDX-License-Identifier: Apache-2.0 */
/* The file of the history's figures. The input is read as blocks, and as records with a length of one byte. Whatever was
 * loaded must take further samples, be summed, and give valid records. */
#include "series/series.h"
#include "thebes/history_file.h"

static void recording_use(struct recording *r)
{
	struct buf text = { 0 };
	recording_add(r, &(struct track_point) { .step = 100, .ticks = { { 1, 0 } } });
	for (unsigned level = 0; level < HISTORY_LEVELS; level++) {
		struct history_cell cells[4] = { 0 };
		struct history_sum sum = { .level = level, .last_tick = 359, .count = COUNT_OF(cells), .cells = cells };
		history_sum_add_recording(&sum, r, ~0U);
		history_sum_put_metrics(&text, &sum, HISTORY_STREAM);
	}
	buf_deinit(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct history_table t;
	struct buf file = { 0 };
	struct slice rest = slice_of(data, size), body;
	history_table_init(&t, 1, 8 * KIB);
	while (history_block_next(&rest, &body)) (void)series_record_load(&t, body);
	for (; rest.n; rest = slice_from(rest, 1 + body.n)) {
		body = slice_first(slice_from(rest, 1), rest.p[0]);
		(void)series_record_load(&t, body);
		ASSERT(history_table_bytes(&t) <= t.bytes_max);
	}
	LIST_EACH (at, &t.all) {
		struct history_series *s = CONTAINER_OF(at, struct history_series, link);
		series_record_append(&file, s, true);
		t.recording_bytes -= recording_bytes(s->recording);
		if (s->recording) recording_use(s->recording);
		t.recording_bytes += recording_bytes(s->recording);
		series_record_append(&file, s, false);
	}
	for (rest = buf_slice(&file); rest.n;) {
		bool is_valid = history_block_next(&rest, &body) && series_record_load(&t, body);
		ASSERT(is_valid);
	}
	buf_deinit(&file);
	history_table_deinit(&t);
	return 0;
}

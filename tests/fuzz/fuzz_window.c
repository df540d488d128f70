/* SPDX-License-Identifier: Apache-2.0 */
/* The state of an aggregating flow. The first byte chooses the window; the rest is read as changes, and as a request. A
 * copy of the state, with the changes after it, must load as the same state. */
#include "window/state.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void request_fold(struct window_state *s, struct slice bytes, struct buf *changes)
{
	struct window_request request;
	if (!window_request_take(&bytes, &request)) return;
	struct window_folding f = {
		.state = s, .source = window_source_of(s, SLICE("S")), .changes = changes, .batch = request.batch
	};
	window_folding_begin(&f, 1);
	for (struct window_input in; window_input_take(s->aggregate, &bytes, &in);)
		if (!window_folding_has(&f, &in)) window_folding_add(&f, &in, 8, VERDICT_KEYS);
	window_folding_end(&f);
}

static uint64_t results_take(struct window_state *s)
{
	struct window_taking taking = { 0 };
	struct buf results = { 0 };
	while (window_take(s, &taking, &results, &results)) continue;
	const uint64_t hash = hash_bytes(results.p, results.n, taking.digest);
	buf_deinit(&results);
	return hash;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	if (size == 0) return 0;
	const struct slice select = SLICE("n = count(*)"), key = SLICE("subject"), input = slice_of(data + 1, size - 1);
	const int64_t every_ns = data[0] & 1 ? (int64_t)SECONDS(1) : 0;
	const struct aggregate_spec spec = { .selects = &select,
		.select_count = 1,
		.group_by = &key,
		.group_by_count = 1,
		.window_ns = 3 * every_ns,
		.every_ns = every_ns };
	struct aggregate *a = aggregate_compile(&spec, &(struct aggregate_error) { 0 });
	struct window_state first, second;
	struct buf changes = { 0 };
	window_state_init(&first, a, every_ns, 1);
	window_state_init(&second, a, every_ns, 2);
	for (struct slice rest = input; window_state_apply(&first, &rest) == OK;) continue;
	if (!every_ns) (void)results_take(&first);
	window_copy_begin(&first, &changes);
	while (window_copy_more(&first, &changes)) continue;
	request_fold(&first, input, &changes);
	struct slice rest = buf_slice(&changes);
	enum err e = OK;
	while (e == OK && rest.n) e = window_state_apply(&second, &rest);
	ASSERT(e == OK && first.missed_count == second.missed_count && results_take(&first) == results_take(&second));
	window_state_deinit(&first);
	window_state_deinit(&second);
	buf_deinit(&changes);
	aggregate_free(a);
	return 0;
}

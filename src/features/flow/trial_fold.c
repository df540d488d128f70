/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the results that `thebes flow test` shows for a flow that aggregates. */
#include "trial_fold.h"

#include "tables.h"

enum { FOLD_BYTES_MAX = 16 * 1024 * 1024 }; /* of the table, and of the results */

void trial_fold_init(struct trial_fold *f, struct flow_definition *d, struct slice flow, uint64_t seed)
{
	json_t *of_inputs = flow_fields_of_inputs(d->fields), *of_results = flow_fields_of_results(d->fields);
	struct js_error e;
	flow_definition_deinit(d);
	const bool are_valid =
		flow_definition_init(&f->definition, of_inputs, &e) && flow_definition_init(d, of_results, &e);
	ASSERT(are_valid);
	json_decref(of_inputs);
	json_decref(of_results);
	flow_batch_reset(&f->inputs);
	f->inputs.order = &f->order;
	f->table = aggregate_table_new(f->definition.aggregation.aggregate, seed);
	buf_printf(&f->inbox, FLOW_PREFIX "%.*s", SLICE_FMT(flow));
	buf_printf(&f->subject, "%s.in", buf_str(&f->inbox));
}

void trial_fold_deinit(struct trial_fold *f)
{
	if (!f->table) return;
	aggregate_table_free(f->table);
	flow_batch_deinit(&f->inputs);
	flow_definition_deinit(&f->definition);
	buf_deinit(&f->inbox);
	buf_deinit(&f->subject);
}

static void trial_fold_item(struct trial_fold *f, struct flow_item *item)
{
	const struct flow_aggregation *g = &f->definition.aggregation;
	struct slice encoded = item->row;
	struct aggregate_row row;
	if (item->failure.n || !aggregate_row_take(g->aggregate, &encoded, &row)) return;
	if (aggregate_table_would_mix(f->table, &row, item->time_ns - g->grace_ns))
		flow_item_fail(&f->inputs, item, AGGREGATE_MIXED_REASON);
	else if (aggregate_table_fold(f->table, &row, item->time_ns - g->grace_ns, g->max_keys) == AGGREGATE_FULL)
		flow_item_fail(&f->inputs, item, "the tested messages have more keys than max_keys");
}

static void trial_fold_close(
	struct trial_fold *f, const struct aggregate_row *row, struct flow_batch *results, int64_t now_ns)
{
	struct buf payload = { 0 }, header = { 0 };
	if (aggregate_result(f->definition.aggregation.aggregate, row, &payload) ||
		results->table_rule == TABLE_RULE_FILTERED) {
		flow_result_add_key(&header, row->key, &f->definition);
		if (payload.n)
			flow_result_describe(&header, f->definition.aggregation.aggregate);
		else
			flow_result_mark_filtered(&header);
		const struct flow_msg m = { .subject = buf_slice(&f->subject),
			.header = flow_batch_copy(results, buf_slice(&header)),
			.payload = flow_batch_copy(results, buf_slice(&payload)) };
		struct flow_item *item = flow_batch_add(results, results->count + 1, m);
		item->stream = buf_slice(&f->inbox);
		item->time_ns = now_ns;
	}
	aggregate_table_remove(f->table, row->time_ns, row->key);
	buf_deinit(&payload);
	buf_deinit(&header);
}

enum err trial_fold_run(struct trial_fold *f, struct flow_batch *results, int64_t now_ns)
{
	struct aggregate_row row;
	if (f->folded_count < f->inputs.count)
		trial_fold_item(f, &f->inputs.items[f->folded_count++]);
	else if (results->count < FLOW_TEST_MSGS_MAX && aggregate_table_first(f->table, &row))
		trial_fold_close(f, &row, results, now_ns);
	else
		return OK;
	const uint64_t bytes = u64_max(aggregate_table_usage(f->table).memory_bytes, results->texts.used_bytes);
	return bytes > FOLD_BYTES_MAX ? ERR_TOO_LARGE : ERR_AGAIN;
}

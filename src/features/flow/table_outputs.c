/* SPDX-License-Identifier: Apache-2.0 */
/* An input without output would leave the former value of its key in a table. So it gets a tombstone as its output. */
#include "tables.h"

#include "thebes/origins.h"
#include "thebes/own_headers.h"
#include "thebes/wire.h"

void flow_batch_set_tables(struct flow_batch *b, const struct flow_tables *t)
{
	if (flow_tables_keep_keys(t))
		b->table_rule = t->is_filtered ? TABLE_RULE_FILTERED : TABLE_RULE_KEYS;
	else if (t->is_enforced && t->target == FLOW_TABLE_CHANGES && t->is_filtered)
		b->table_rule = TABLE_RULE_CHANGES;
}

void flow_result_mark_filtered(struct buf *header)
{
	(void)header_append(header, SLICE(FILTERED_HEADER), SLICE(FILTERED_RESULT));
}

/* The key of a result has the escapes of JSON, and sometimes its quotes. The row of a sink has the text itself. */
static void result_key_print_text(struct buf *to, struct slice key)
{
	struct buf quoted = {};
	buf_printf(&quoted, key.p[0] == '"' ? "%.*s" : "\"%.*s\"", SLICE_FMT(key));
	json_t *text = key.p[0] == '[' ? nullptr : json_loads(buf_str(&quoted), JSON_DECODE_ANY, nullptr);
	flow_bytes_encode(to, text ? json_slice(text) : key, false);
	json_decref(text);
	buf_deinit(&quoted);
}

/* The tombstone has none of the input's other headers, which the filter has kept from the target. */
static void item_add_tombstone(struct flow_batch *b, struct flow_item *item)
{
	const bool is_for_sink = item->target.n == 0;
	const bool is_result = slice_has_prefix(item->in.subject, SLICE(FLOW_PREFIX));
	const struct slice is_binary = header_get(item->in.header, SLICE(FLOW_BINARY_KEY_HEADER));
	struct buf header = {}, key = {};
	if (item->key.n == 0 && !is_for_sink) return; /* a station has no such value; a sink refuses the tombstone */

	if (item->key.n && is_result && is_for_sink)
		result_key_print_text(&key, item->key);
	else
		buf_append_slice(&key, item->key);
	if (key.n) (void)header_append(&header, SLICE(KEY_HEADER), buf_slice(&key));
	if (is_binary.n) (void)header_append(&header, SLICE(FLOW_BINARY_KEY_HEADER), is_binary);
	(void)header_append(&header, SLICE(FILTERED_HEADER), SLICE("true"));

	item->is_null = item->deletes_key = true;
	flow_batch_output(b, item, (struct flow_msg) { .header = buf_slice(&header) }, true);
	buf_deinit(&header);
	buf_deinit(&key);
}

/* A station refuses an output without a key, and a sink finds the key of a row in its payload. */
static void item_check_output_keys(struct flow_batch *b, struct flow_item *item)
{
	for (uint32_t k = 0; k < item->output_count; k++) {
		const struct slice key = header_get(b->outputs.items[item->first_output + k].header, SLICE(KEY_HEADER));
		if (key.n && !slice_eq(key, item->key))
			flow_item_fail(b, item,
				"the function has changed its key, which only a flow with --as-log may do between "
				"tables");
	}
}

static void item_complete_change(struct flow_batch *b, struct flow_item *item)
{
	if (item->way == WAY_ELSE)
		flow_batch_output(b, item, item->edited, true);
	else if (item->output_count == 0)
		flow_item_fail(b, item,
			"the function has dropped a change, so the copy would keep the old row. Select tables with "
			"--where and rows in the publication, or give the flow --as-log");
}

void flow_item_complete_in_table(struct flow_batch *b, struct flow_item *item, const struct flow_definition *d)
{
	if (b->table_rule == TABLE_RULE_CHANGES) {
		item_complete_change(b, item);
	} else if (item->may_be_stale && b->table_rule == TABLE_RULE_FILTERED) { /* the target cannot tell */
		flow_item_fail(
			b, item, "a later result may have deleted its key. To write it anyway, give --overwrite");
	} else if (item->way == WAY_TO && (item->is_tombstone || !d->function.n)) {
		flow_batch_output(b, item, item->edited, true);
	} else if (item->output_count) {
		item_check_output_keys(b, item);
	} else if (!b->forgets_tombstones) {
		item_add_tombstone(b, item);
	}
}

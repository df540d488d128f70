/* SPDX-License-Identifier: Apache-2.0 */
/* An old row has NULL in the columns that PostgreSQL has not logged. The description of the table normally marks the logged
 * ones. But with publish_via_partition_root a change names the root, while the replica identity of its partition decides
 * what is logged, and the change does not name that partition.
 *
 * So a root collects the identities of its partitions. Where those differ from its own, the values show which were logged:
 * the columns of a key are never NULL. */
#include "pgoutput.h"

static bool table_has_key_column(const struct pgoutput_table *table, const char *name)
{
	for (size_t i = 0; i < table->column_count; i++)
		if (table->columns[i].is_key && strcmp(table->columns[i].name, name) == 0) return true;
	return false;
}

void identity_add_partition(struct pgoutput_table *root, const struct pgoutput_table *partition)
{
	root->has_full_partition |= partition->is_identified_by_row;
	if (!partition->has_key) return;

	for (struct pgoutput_column *c = root->columns; c < root->columns + root->column_count; c++) {
		const bool is_key = table_has_key_column(partition, c->name);
		c->is_in_some_key |= is_key;
		c->is_in_all_keys = is_key && (c->is_in_all_keys || !root->has_keyed_partition);
	}
	root->has_keyed_partition = true;
}

/* After a change of the columns, PostgreSQL describes each partition again. */
void identity_keep_partitions(struct pgoutput_table *table, const struct pgoutput_table *before)
{
	if (table->column_count != before->column_count) return;
	for (size_t i = 0; i < table->column_count; i++)
		if (strcmp(table->columns[i].name, before->columns[i].name) != 0) return;

	table->has_keyed_partition = before->has_keyed_partition;
	table->has_full_partition = before->has_full_partition;
	for (size_t i = 0; i < table->column_count; i++) {
		table->columns[i].is_in_some_key = before->columns[i].is_in_some_key;
		table->columns[i].is_in_all_keys = before->columns[i].is_in_all_keys;
	}
}

/* Returns true if the partitions log exactly the columns that the table's own description marks. */
static bool identity_is_own(const struct pgoutput_table *table)
{
	if (table->is_identified_by_row) return !table->has_keyed_partition;
	for (size_t i = 0; table->has_keyed_partition && i < table->column_count; i++) {
		const struct pgoutput_column *c = &table->columns[i];
		if (c->is_key != c->is_in_some_key || c->is_key != c->is_in_all_keys) return false;
	}
	return !table->has_full_partition;
}

/* Returns true if no partition with a key can have logged this old row. */
static bool old_row_is_whole(const struct pgoutput_table *table, const struct column_value *row)
{
	bool has_value = false, fits_keys = table->has_keyed_partition;
	for (size_t i = 0; i < table->column_count; i++) {
		const bool is_null = row[i].state == COLUMN_NULL;
		has_value |= !is_null;
		fits_keys &= is_null ? !table->columns[i].is_in_all_keys : table->columns[i].is_in_some_key;
	}
	return table->has_full_partition && !(fits_keys && has_value);
}

static void old_row_reduce(struct pgoutput_event *event)
{
	const struct pgoutput_table *table = event->table;
	if (old_row_is_whole(table, event->old_row)) return;

	event->may_match_others = !table->has_key || table->has_partial_key;
	for (size_t i = 0; i < table->column_count; i++) {
		if (event->old_row[i].state != COLUMN_NULL) continue;
		event->old_row[i].state = COLUMN_UNCHANGED;
		event->may_match_others |= table->columns[i].is_key;
	}
}

/* An update without an old row has kept the key of its partition, and so the columns that all partitions have in theirs.
 * Where those are only a part of each key, the root's own key finds the row more often. */
static void old_row_derive(struct pgoutput_event *event, struct buf *memory)
{
	const struct pgoutput_table *table = event->table;
	bool keeps_key = table->has_key, has_common_column = false, are_keys_equal = true;
	for (const struct pgoutput_column *c = table->columns; c < table->columns + table->column_count; c++) {
		keeps_key &= !c->is_key || c->is_in_all_keys;
		has_common_column |= c->is_in_all_keys;
		are_keys_equal &= c->is_in_all_keys == c->is_in_some_key;
	}
	event->may_match_others = !keeps_key;
	if (keeps_key || !has_common_column || (table->has_key && !are_keys_equal)) return;

	event->old_row = (void *)buf_reserve(memory, table->column_count * sizeof *event->old_row);
	for (size_t i = 0; i < table->column_count; i++)
		event->old_row[i] = table->columns[i].is_in_all_keys
					    ? event->new_row[i]
					    : (struct column_value) { .state = COLUMN_UNCHANGED };
}

void identity_settle(struct pgoutput_event *event, struct buf *memory)
{
	const struct pgoutput_table *table = event->table;
	ASSERT(event->old_row || event->new_row);
	if (identity_is_own(table)) {
		for (size_t i = 0; event->old_row && i < table->column_count; i++)
			if (!table->columns[i].is_key) event->old_row[i].state = COLUMN_UNCHANGED;
		event->may_match_others =
			table->has_partial_key || (event->old_row && !table->is_identified_by_row && !table->has_key);
	} else if (event->old_row) {
		old_row_reduce(event);
	} else {
		old_row_derive(event, memory);
	}
}

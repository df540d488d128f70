/* SPDX-License-Identifier: Apache-2.0 */
/* After partitions were added to a log, the old and the new messages of a key may lie in different partitions. A flow reads
 * these side by side, so a replay could leave the old value in a table. It waits instead, at the first message from before
 * its start whose key belongs to another partition. Later messages need no check: a backlog prevents a growth. */
#include "flow_internal.h"

#include "thebes/consumer_status.h"
#include "thebes/own_headers.h"
#include "thebes/station_partitions.h"
#include "thebes/wire.h"

/* Returns the number of partitions of the run's source, and appends its name; 0 if it is no station. */
static unsigned run_source_partitions(const struct flow_run *r, struct buf *name)
{
	unsigned partition;
	station_name_external(name, r->task->stream, &partition);
	return partition ? flow_layout_of(r->flows->stations, r->task->account, buf_slice(name)).partitions : 0;
}

/* A flow has `since` only if a start was given. */
static bool item_is_replayed(const struct flow_run *r, const struct flow_item *item)
{
	struct consumer_status group;
	consumer_counts(pump_consumer(r->pump), &group);
	return item->time_ns < r->definition.since_ns || item->time_ns < group.created_ns;
}

static bool item_goes_to_table(const struct flow_run *r, const struct flow_item *item)
{
	if (item->target.n) return station_table_kind(r->flows->stations, r->task->account, item->target);
	return item->way == WAY_TO && r->tables.target;
}

bool run_has_moved_key(const struct flow_run *r, struct buf *why)
{
	const bool may_write_table = r->tables.target || r->definition.otherwise.text.n;
	if (!r->tables.is_enforced || r->tables.source || !may_write_table || !pump_consumer(r->pump)) return false;

	struct buf source = {};
	const struct partition_choice choice = { .partition_count = run_source_partitions(r, &source) };
	for (size_t i = 0; i < r->batch.count && choice.partition_count > 1; i++) {
		const struct flow_item *item = &r->batch.items[i];
		if (!flow_item_is_open(item) || item->is_resent) continue;

		const struct partition_msg m = { .key = header_get(item->in.header, SLICE(KEY_HEADER)) };
		const unsigned home = m.key.n ? partition_choose(choice, m, 0) : r->partition;
		if (home == r->partition || !item_goes_to_table(r, item)) continue;

		if (item_is_replayed(r, item))
			buf_printf(why,
				"message %llu in partition %u of %s could replace a newer value, because its key now "
				"belongs to partition %u: set --start to a time after the partitions were "
				"added" TABLE_AS_LOG_ADVICE,
				(unsigned long long)item->seq, r->partition + 1, buf_str(&source), home + 1);
		break; /* the others are younger */
	}
	buf_deinit(&source);
	return why->n > 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Merges the scans of partitions by time; partition_scan.h states why. */
#include "thebes/partition_scan.h"

void partition_scan_set_from(const struct partition_scan *p, json_t *scan)
{
	json_field_set(scan, "from", json_integer((json_int_t)p->next));
	if (p->stamp) json_field_set(scan, "stamp", json_integer((json_int_t)p->stamp));
}

uint64_t partition_scan_stamp(const struct partition_scan *p, uint64_t position)
{
	return position == p->next ? p->stamp : epochs_stamp_of(&p->epochs, position);
}

void partition_scan_add_answer(struct partition_scan *p, json_t *answer)
{
	ASSERT(!p->messages);
	if (!p->has_started) p->start = json_get_count(answer, "start");
	p->has_started = true;
	p->is_unavailable = false;
	p->since_ns = 0;
	p->next = json_get_count(answer, "next");
	p->remaining = json_get_count(answer, "remaining");
	if (!epochs_parse(json_get_slice(answer, "epochs"), &p->epochs)) p->epochs = (struct epochs) { 0 };
	p->stamp = epochs_stamp_of(&p->epochs, p->next);

	p->messages = scan_answer_records_new(answer);
	p->rest = json_slice(p->messages);
	partition_scan_drop_head(p);

	if (!json_get_field(answer, "reached")) return;
	p->has_reached = true;
	p->reached_ns = json_get_time_ns(answer, "reached");
}

void partition_scan_drop_head(struct partition_scan *p)
{
	ASSERT(p->messages);
	if (scanned_msg_take(&p->rest, &p->head)) return;
	json_decref(p->messages);
	p->messages = NULL;
}

bool partition_scan_is_at_end(const struct partition_scan *p)
{
	return p->has_started && !p->messages && p->remaining == 0;
}

uint64_t partition_scan_position(const struct partition_scan *p, bool is_backward)
{
	return p->messages ? p->head.seq + is_backward : p->next;
}

struct partition_scan *partition_scans_first(struct partition_scan *all, unsigned count, bool is_backward)
{
	struct partition_scan *first = NULL;
	for (struct partition_scan *p = all; p < all + count; p++)
		if (p->messages && (!first || (is_backward ? p->head.time_ns >= first->head.time_ns
							   : p->head.time_ns < first->head.time_ns)))
			first = p;
	return first;
}

bool partition_scan_may_precede(const struct partition_scan *p, const struct partition_scan *first, bool is_backward)
{
	if (p->messages || p->is_unavailable || partition_scan_is_at_end(p)) return false;
	if (!first || !p->has_reached) return true;
	return is_backward ? first->head.time_ns <= p->reached_ns : first->head.time_ns >= p->reached_ns;
}

/* Messages are usually spread evenly, so twice a partition's share is enough for its first scan. */
uint64_t partition_scan_limit(const struct partition_scan *p, unsigned count, uint64_t wanted)
{
	return p->has_started ? wanted : u64_min(wanted, 2 * wanted / count + 8);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* One consumer: creates and frees it, sets its configuration, and marks it for later work. */
#include "claims.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/where.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "state/parts.h"
#include "status/status.h"

void consumer_random_name(struct io *io, char *name, size_t size)
{
	static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
	for (size_t i = 0; i + 1 < size; i++) name[i] = digits[io_random_u64(io) % 62];
	name[size - 1] = '\0';
}

struct consumer *consumer_make(struct consumers *consumers, uint32_t id)
{
	ASSERT(!consumer_by_id(consumers, id));
	struct consumer *c = NEW(struct consumer);
	c->set = consumers;
	c->id = id;
	pending_map_init(&c->pending.map, io_random_u64(consumers->io));
	list_init(&c->pending.by_seq);
	list_init(&c->log.unlogged);
	list_init(&c->leader.silent);
	list_init(&c->log.awaiting_meta);
	list_init(&c->log.answers);
	list_init(&c->log.held_acks);
	list_init(&c->leader.waiting);
	list_init(&c->leader.hasty);
	list_init(&c->leader.partly_filled);
	list_init(&c->count.waiters);
	list_push_back(&consumers->by_id, &c->link_by_id);
	(void)map_put(&consumers->by_number, c);
	if (id >= consumers->id_next) consumers->id_next = id + 1;
	return c;
}

/* Estimates the memory of a consumer that has no pending messages. */
uint64_t consumer_config_memory_bytes(const struct consumer_config *config)
{
	enum { TABLES_BYTES = 1024, FILTER_COST_BYTES = 128 };
	uint64_t bytes = sizeof(struct consumer) + TABLES_BYTES;
	if (config->metadata) bytes += strlen(config->metadata);
	if (config->description) bytes += strlen(config->description);
	for (size_t i = 0; i < config->filter_count; i++) bytes += FILTER_COST_BYTES + strlen(config->filters[i]);
	return bytes;
}

static void consumer_enter_indexes(struct consumer *c)
{
	(void)map_put(&c->set->by_name, c);
	if (!c->config.direct) sorted_array_put(&c->set->listed, c->set->by_name.key_of, c);
	claims_add_consumer(c);
}

static void consumer_leave_indexes(struct consumer *c)
{
	if (c->name.n == 0) return;
	if (map_get(&c->set->by_name, c->name) == c) (void)map_del(&c->set->by_name, c->name);
	sorted_array_del(&c->set->listed, c->set->by_name.key_of, c);
	claims_remove_consumer(c);
	if (c->set->listed.count == 0) sorted_array_deinit(&c->set->listed);
}

void consumer_set_config(struct consumer *c, struct consumer_config *taken)
{
	consumer_leave_indexes(c);
	c->set->direct_count += (uint64_t)taken->direct - c->config.direct;
	c->set->source_count += (uint64_t)consumer_serves_source(taken) - consumer_serves_source(&c->config);
	c->set->owned_count += (uint64_t)(taken->annotation != NULL) - (c->config.annotation != NULL);
	c->set->local_count += (uint64_t)taken->is_local - c->config.is_local;
	c->set->memory_bytes -= c->memory_bytes;
	c->memory_bytes = consumer_config_memory_bytes(taken);
	c->set->memory_bytes += c->memory_bytes;
	consumer_stop_reading(c); /* the read borrows the filters */
	consumer_forget_oldest(c);
	consumer_pending_changed(c);
	new_msgs_forget(c);
	interest_end(c);
	consumer_config_deinit(&c->config);
	c->config = *taken;
	*taken = (struct consumer_config) { 0 };
	c->name = slice_of_str(c->config.name);
	mem_free(c->filters);
	c->filters = mem_alloc((c->config.filter_count + 1) * sizeof *c->filters);
	for (size_t i = 0; i < c->config.filter_count; i++) c->filters[i] = slice_of_str(c->config.filters[i]);
	consumer_enter_indexes(c);
	interest_begin(c);
	lanes_restart(c);
	order_configure(c);
	rate_configure(c);
	where_configure(c);
	coverage_configure(c);
	retry_configure(c);
	renewal_configure(c);
}

void consumer_free(struct consumer *c)
{
	capture_blocks_free(c);
	views_detach(c);
	consumer_count_end(c, true);
	lanes_free(c);
	consumer_discard_pending(c);
	consumer_lead(c, false);
	consumer_stop_reading(c);
	consumer_forget_oldest(c);
	order_free(c);
	where_free(c);
	coverage_free(c);
	buf_deinit(&c->lease_header);
	mem_free(c->retry_delays);
	c->retry_delays = NULL;
	ASSERT(c->pending.map.count == 0 && c->pending.ending_count == 0 && c->pending.resent_count == 0);
	ASSERT(c->pending.bytes == 0 && c->pending.failing_count == 0);
	ASSERT(c->leader.waiting_count == 0 && list_is_empty(&c->leader.waiting) && !c->push);
	ASSERT(!c->reader.is_reading && !c->count.is_reading && !c->log.is_reading_meta &&
		!is_confirming(&c->leader.confirmation));
	ASSERT(!io_timer_is_armed(&c->leader.due_timer) && !io_timer_is_armed(&c->leader.idle_timer));
	ASSERT(!io_timer_is_armed(&c->log.timer) && !io_timer_is_armed(&c->leader.pause_timer));
	ASSERT(c->pending.row_bytes == 0 && c->log.answer_count == 0 && !c->log.is_proposing);
	pending_map_clear(&c->pending.map);
	c->set->memory_bytes -= c->memory_bytes;
	c->set->direct_count -= c->config.direct;
	c->set->source_count -= consumer_serves_source(&c->config);
	ASSERT(c->set->local_count >= c->config.is_local);
	c->set->local_count -= c->config.is_local;
	c->set->owned_count -= c->config.annotation != NULL;
	consumer_leave_indexes(c);
	list_remove(&c->link_by_id);
	(void)map_del(&c->set->by_number, slice_of(&c->id, sizeof c->id));
	list_remove_if_linked(&c->link_by_dirty);
	list_remove_if_linked(&c->link_by_off_filter);
	interest_end(c);
	consumer_config_deinit(&c->config);
	mem_free(c->filters);
	seq_set_deinit(&c->applied.last_per_subject);
	seq_set_deinit(&c->applied.given_up);
	ahead_deinit(&c->applied.ahead);
	seq_set_deinit(&c->pending.index);
	buf_deinit(&c->ack_prefix);
	buf_deinit(&c->log.late_acks);
	mem_free(c);
}

/* Visits the consumer at the end of the turn if requests wait: there may be a new message, or capacity for more
 * pending ones. */
void consumer_mark_if_waiting(struct consumer *c)
{
	if (c->leader.waiting_count) consumer_mark_dirty(c);
}

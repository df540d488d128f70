/* SPDX-License-Identifier: Apache-2.0 */
/* Copies consumers with their own settings, so that applications can declare them again, and with their positions. */
#include "move/move.h"

typedef bool consumer_step_fn(struct move *m, json_t *info, const char *name);

/* Those of mirrors and sources, and the ordered consumers of clients, are created again by their readers. */
static bool consumer_is_moved(json_t *config)
{
	return !json_get_flag(config, "direct") && !json_get_flag(config, "sourcing") &&
	       (*json_get_text(config, "durable_name") || !json_field_is(config, "ack_policy", "none"));
}

/* Reads all pages first, because a step may delete consumers. */
static bool old_consumers_each(struct move *m, consumer_step_fn *step)
{
	json_t *all = json_array();
	bool good = true;
	for (bool has_more = true; good && has_more;) {
		json_t *body = json_pack("{s:I}", "offset", (json_int_t)json_array_size(all));
		json_t *page = move_request(m, m->old_api, body, 0, "CONSUMER.LIST.%s", m->name);
		json_t *listed = json_get_field(page, "consumers"), *missing = json_get_field(page, "missing");
		good = page != NULL;
		if (json_array_size(missing))
			good = move_fail(
				m, "its consumer %s does not answer", json_string_value(json_array_get(missing, 0)));
		(void)json_array_extend(all, listed);
		has_more = json_array_size(listed) && (long long)json_array_size(all) < json_get_number(page, "total");
		json_decref(page);
	}
	for (size_t i = 0; good && i < json_array_size(all); i++) {
		json_t *info = json_array_get(all, i);
		if (consumer_is_moved(json_get_field(info, "config")))
			good = step(m, info, json_get_text(info, "name"));
	}
	json_decref(all);
	return good;
}

static bool consumer_check(struct move *m, json_t *info, const char *name)
{
	return !(json_get_flag(info, "push_bound") || json_get_number(info, "num_waiting")) ||
	       move_fail(m, "its consumer %s has a client: stop that", name);
}

bool move_check_consumers(struct move *m) { return old_consumers_each(m, consumer_check); }

/* The trial consumer matches no job, so it takes none. It expires by itself where it cannot be deleted. */
bool move_check_queue(struct move *m)
{
	json_t *body = json_pack("{s:s,s:{s:o,s:o,s:s,s:i,s:b}}", "stream_name", m->name, "config", "deliver_subject",
		json_sprintf("%s.%s.trial", m->o->inbox_prefix, m->conn->id), "filter_subject",
		json_sprintf("%s.%s.none", m->o->inbox_prefix, m->conn->id), "ack_policy", "none", "max_ack_pending",
		-1, "direct", true);
	json_t *info =
		move_request(m, m->old_api, body, js_error_code(JS_CONSUMERS_MAX), "CONSUMER.CREATE.%s", m->name);
	if (!info) return m->failure.code == js_error_code(JS_CONSUMERS_MAX) && move_fail(m, CONSUMERS_MAX_ADVICE);
	json_decref(api_try(m->conn, m->o, NULL, &m->failure, "%s.CONSUMER.DELETE.%s.%s", m->old_api, m->name,
		json_get_text(info, "name")));
	return move_succeeded(info);
}

/* Returns the sequence up to which the consumer needs no message. One of nats-server 2.10 that has yet to acknowledge
 * any reports the floor 0, wherever it has started. */
static long long consumer_floor(const struct move *m, json_t *info)
{
	long long floor = json_get_number(info, "ack_floor.stream_seq"),
		  last = json_get_number(m->here, "state.last_seq");
	long long delivered = json_get_number(info, "delivered.stream_seq");
	long long start = json_get_number(info, "config.opt_start_seq");
	if (json_get_number(info, "num_ack_pending") == 0 && delivered > floor) floor = delivered;
	if (floor > last) floor = last;
	return start > floor ? start - 1 : floor;
}

/* Every message that is left in a work queue is still needed. */
static bool consumer_copy(struct move *m, json_t *info, const char *name)
{
	if (option_is_given(m->o, "replicas")) (void)json_object_del(json_get_field(info, "config"), "num_replicas");
	json_t *body = json_pack(
		"{s:s,s:O,s:b}", "stream_name", m->name, "config", json_get_field(info, "config"), JS_ADD_GROUP, true);
	if (!move_succeeded(move_request(m, MOVE_API_HERE, body, 0, "CONSUMER.CREATE.%s.%s", m->name, name)))
		return false;
	m->consumer_count++;
	long long floor = consumer_floor(m, info);
	if (move_retains(m, "workqueue") ||
		(floor == 0 && json_field_is(info, "config.deliver_policy", "by_start_time")))
		return true;
	body = json_pack("{s:I}", "seq", (json_int_t)floor + 1);
	return move_succeeded(move_request(m, MOVE_API_HERE, body, 0, "CONSUMER.RESET.%s.%s", m->name, name));
}

bool move_copy_consumers(struct move *m) { return old_consumers_each(m, consumer_copy); }

/* Subscriptions cross the leaf connection, so the old consumer would send its messages to the clients of the new one. */
static bool consumer_remove_if_push(struct move *m, json_t *info, const char *name)
{
	return !*json_get_text(info, "config.deliver_subject") ||
	       move_succeeded(move_request(m, m->old_api, NULL, 0, "CONSUMER.DELETE.%s.%s", m->name, name));
}

bool move_remove_old_push_consumers(struct move *m) { return old_consumers_each(m, consumer_remove_if_push); }

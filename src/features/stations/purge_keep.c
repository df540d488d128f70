/* SPDX-License-Identifier: Apache-2.0 */
/* A purge with "keep" or "keep_unread" removes only the oldest messages. The leader of a partition may be a server that
 * ignores unknown fields, and would then remove everything. So these steps find the first sequence that stays, and the
 * partition gets an ordinary purge below it. That sequence is also the bound in the plan. */
#include "station_operation.h"

bool purge_keeps(const struct station_operation *op)
{
	return json_get_number(op->request, "keep") > 0 || json_get_flag(op->request, "keep_unread");
}

static json_int_t part_state(const struct operation_part *p, const char *key)
{
	return json_get_number(json_object_get(p->info, "state"), key);
}

static bool part_has_gaps(const struct operation_part *p)
{
	return part_state(p, "last_seq") - part_state(p, "first_seq") + 1 != part_state(p, "messages");
}

static void part_keep_from(struct operation_part *p, json_int_t seq)
{
	if (seq < p->first_kept_seq) p->first_kept_seq = seq > 1 ? seq : 1;
}

bool part_keeps_all(const struct operation_part *p)
{
	return part_state(p, "messages") == 0 || p->first_kept_seq <= part_state(p, "first_seq");
}

/* ---- the newest messages ---- */

static void keep_refuse(struct station_operation *op, const struct operation_part *p)
{
	operation_fail(op, JS_STATION_REQUEST,
		"the server of %.70s cannot find its newest messages, so nothing was removed: upgrade it, or use "
		"`nats stream purge --keep`",
		p->stream);
}

static void newest_found(struct station_operation *op, unsigned part, json_t *info)
{
	const json_t *seq = json_get_field(info, "state.first_kept_seq");
	if (!operation_check(op, info, "find")) return;
	if (json_is_integer(seq))
		part_keep_from(&op->parts[part], json_integer_value(seq));
	else
		keep_refuse(op, &op->parts[part]);
}

static void part_keep_newest(struct station_operation *op, unsigned part, json_int_t count)
{
	struct operation_part *p = &op->parts[part];
	if (count >= part_state(p, "messages"))
		part_keep_from(p, 1);
	else if (!part_has_gaps(p))
		part_keep_from(p, part_state(p, "last_seq") - count + 1);
	else if (op->is_on_nats_server)
		keep_refuse(op, p);
	else
		operation_call(
			op, part, json_pack("{s:I}", "thebes_keep", count), newest_found, "STREAM.INFO.%s", p->stream);
}

/* ---- the unread messages ---- */

/* Every consumer holds messages back, also a temporary one, such as that of a mirror. The ack floor of one with a filter
 * stays at its last match, so it counts only while the consumer has something left. A guard stands for a group whose
 * position is not known. */
static bool consumer_keep_unread(struct station_operation *op, unsigned part, json_t *info)
{
	struct operation_part *p = &op->parts[part];
	if (consumer_is_guard(info))
		part_keep_from(p, 1);
	else if (json_get_number(info, "num_pending") || json_get_number(info, "num_ack_pending"))
		part_keep_from(p, json_get_number(info, "ack_floor.stream_seq") + 1);

	p->unread.has_group |= consumer_has_jobs_of_station(info);
	p->unread.next_position = op->scan_position + 1;
	buf_clear(&p->unread.next_name);
	buf_printf(&p->unread.next_name, "%s\x01", json_get_text(info, "name"));
	return true;
}

static operation_answer_fn consumers_page_taken;

/* A page is found by name, because a deletion shifts the offsets, and would hide a consumer. */
static void consumers_take_page(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	const struct list_scan scan = { .key = "consumers",
		.take = consumer_keep_unread,
		.done = consumers_page_taken,
		.from = buf_slice(&p->unread.next_name),
		.offset = p->unread.next_position,
		.takes_one_page = true,
		.is_large = part_is_large(op, part) };
	operation_scan(op, part, &scan, "CONSUMER.LIST.%s", p->stream);
}

static void consumers_page_taken(struct station_operation *op, unsigned part, json_t *page)
{
	struct operation_part *p = &op->parts[part];
	const size_t count = json_array_size(json_object_get(page, "consumers"));
	if (!operation_check(op, page, "groups")) return;

	if (json_array_size(json_object_get(page, "missing"))) /* nats-server has not reached them */
		operation_fail(op, JS_UNAVAILABLE, "%s", "");
	else if (count && json_get_count(page, "offset") + count < json_get_count(page, "total"))
		consumers_take_page(op, part);
	else if (!p->unread.has_group)
		part_keep_from(p, 1);
}

/* ---- the steps ---- */

static void part_find_bound(struct station_operation *op, unsigned part)
{
	struct operation_part *p = &op->parts[part];
	if (!json_object_get(p->info, "state") || json_get_flag(p->info, "no_leader")) {
		operation_fail(op, JS_UNAVAILABLE, "%s", "");
		return;
	}

	p->first_kept_seq = (operation_has_plan(op) ? p->previewed_seq : part_state(p, "last_seq")) + 1;
	if (json_get_number(op->request, "keep") > 0) part_keep_newest(op, part, json_get_number(op->request, "keep"));
	if (json_get_flag(op->request, "keep_unread") && !part_keeps_all(p)) consumers_take_page(op, part);
}

void purge_find_bounds(struct station_operation *op)
{
	if (purge_keeps(op)) operation_each(op, 0, op->part_count, part_find_bound);
}

static void older_counted(struct station_operation *op, unsigned part, json_t *info)
{
	const json_t *count = json_get_field(info, "state.messages_below");
	(void)part;
	loss_add(operation_loss(op), "messages", count ? json_integer_value(count) : LOSS_UNKNOWN);
}

void part_preview_older(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	json_t *loss = operation_loss(op);
	if (!part_keeps_all(p) && part_state(p, "scheduled") > part_state(p, "delayed"))
		loss_add(loss, "schedules", LOSS_UNKNOWN);

	if (part_keeps_all(p))
		loss_add(loss, "messages", 0);
	else if (!part_has_gaps(p))
		loss_add(loss, "messages", p->first_kept_seq - part_state(p, "first_seq"));
	else if (op->is_on_nats_server || !operation_needs_counts(op))
		loss_add(loss, "messages", LOSS_UNKNOWN);
	else
		operation_call(op, part, json_pack("{s:I}", "thebes_count_below", p->first_kept_seq), older_counted,
			"STREAM.INFO.%s", p->stream);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The durable groups of a station. Temporary ones, those of flows, and consumers that no group describes are left alone. */
#include "apply_internal.h"

#include "thebes/station_loss.h"
#include "thebes/station_messages.h"
#include "thebes/station_settings.h"

static const struct apply_field group_fields[] = {
#define SETTING APPLY_SETTING
#include "thebes/group_settings.def"
#undef SETTING
	{ .key = "from", .type = APPLY_START, .is_uncompared = true },
	{ 0 },
};

static void fields_name_key(json_t *fields)
{
	if (json_field_is(fields, "ordered_by", "header:" KEY_HEADER))
		json_field_set(fields, "ordered_by", json_string("key"));
}

/* ---- the defaults of the station ---- */

/* Fields leave out "no limit" and "no delay", but a new group gets a retry policy unless its request names them. The
 * station may lose its DLQ only after the group has been created. */
static void fields_name_none(json_t *fields, const struct apply_entry *e)
{
	const bool has_no_limit =
		json_object_get(e->lines, "max_deliveries") || json_field_is(e->station->wanted, "dead_letters", "off");
	if (has_no_limit && !json_get_field(fields, "max_deliveries"))
		json_field_set(fields, "max_deliveries", json_integer(0));
	if (json_object_get(e->lines, "retry_delay") && !json_get_field(fields, "retry_delay"))
		json_field_set(fields, "retry_delay", json_array());
	/* A queue's group that inherits its job timeout has it in the plan. */
	if (!json_get_field(fields, "auto_renew")) json_field_set(fields, "auto_renew", json_integer(0));
}

/* Gives a new group the defaults that its station has after the plan. */
static void fields_take_defaults(json_t *fields, json_t *station)
{
	const uint64_t deliveries = (uint64_t)json_get_number(station, "default_max_deliveries");
	const size_t backoff_count = json_array_size(json_get_field(fields, "backoff"));
	if (deliveries && !json_get_field(fields, "max_deliveries"))
		json_field_set(fields, "max_deliveries", json_integer((json_int_t)u64_max(deliveries, backoff_count)));
	if (backoff_count == 0 && !json_get_field(fields, "retry_delay"))
		(void)json_object_set(fields, "retry_delay", json_get_field(station, "default_retry_delay"));
}

/* ---- groups ---- */

static bool group_is_wanted(const struct apply_operation *op, const struct apply_entry *station, const char *name)
{
	struct buf key = { 0 };
	buf_printf(&key, "%s/%s", station->name, name);
	bool is_wanted = apply_find(op, APPLY_GROUP, buf_str(&key)) != NULL;
	buf_deinit(&key);
	return is_wanted;
}

static apply_answer_fn groups_listed;

static void groups_request_page(
	struct apply_operation *op, struct apply_entry *station, json_t *cursor /* may be NULL */)
{
	apply_send(op, station, json_pack("{s:s,s:i,s:O*}", "station", station->name, "offset", 0, "cursor", cursor),
		groups_listed, "THEBES.GROUP.LIST");
}

static void groups_listed(struct apply_operation *op, struct apply_entry *station, json_t *answer)
{
	json_t *reports = json_object_get(answer, "groups");
	if (!apply_check_read(op, APPLY_GROUP, station, answer)) station->has_groups = false;
	for (size_t i = 0; i < json_array_size(reports); i++) {
		json_t *report = json_array_get(reports, i);
		const char *name = json_get_text(report, "group");
		station->durable_count += !json_get_flag(report, "temporary");
		if (json_get_flag(report, "temporary") || apply_station_name_problem(name) ||
			strpbrk(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ"))
			continue;
		if (json_get_flag(report, "custom") && !group_is_wanted(op, station, name)) {
			if (op->is_export)
				apply_warn(op, station,
					"%s is left out: it has a filter, push delivery or another ack policy", name);
			continue;
		}
		struct apply_entry *e = apply_entry_of(op, APPLY_GROUP, station, name);
		json_t *fields = json_copy(report);
		if (json_array_size(json_get_field(report, "backoff"))) (void)json_object_del(fields, "ack_wait");
		fields_name_key(fields);
		apply_entry_found(e, fields, NULL);
		e->is_partial = json_get_number(report, "missing_partitions") > 0 && !json_get_flag(report, "custom");
	}
	if (json_get_field(answer, "next")) groups_request_page(op, station, json_get_field(answer, "next"));
}

void apply_groups_read(struct apply_operation *op, struct apply_entry *station)
{
	groups_request_page(op, station, NULL);
}

/* Returns NULL after a problem. */
static json_t *group_changes(struct apply_operation *op, struct apply_entry *e, json_t *given /* taken */)
{
	struct settings s = { .given = given };
	json_t *changes = group_settings_changes(&s);
	if (!changes) (void)apply_refuse_field(op, e, s.field, buf_str(&s.problem));
	settings_deinit(&s);
	return changes;
}

static bool group_position(const struct apply_entry *e, struct position *p)
{
	json_t *from = json_object_get(e->wanted, "from");
	*p = (struct position) { .kind = POSITION_SEQUENCE, .seq = (uint64_t)json_integer_value(from) };
	return json_is_integer(from) ? p->seq > 0 : position_parse_from(p, from ? json_string_value(from) : "first");
}

static void group_settle(struct apply_operation *op, struct apply_entry *e)
{
	struct position position;
	apply_queue_settle_group(e);
	if (e->current)
		group_settings_keep(e->wanted, e->lines, e->current);
	else
		fields_take_defaults(e->wanted, e->station->wanted);
	size_t deliveries = (size_t)json_get_number(e->wanted, "max_deliveries");
	json_decref(group_changes(op, e, json_copy(e->wanted)));
	if (!group_position(e, &position)) (void)apply_refuse(op, e, "from", "from must be first, new or a sequence");
	if (position.kind == POSITION_SEQUENCE && position.seq > 1 && !e->station->current)
		(void)apply_refuse(op, e, "from", "from is beyond the end of the new station");
	if (deliveries && json_array_size(json_get_field(e->wanted, "backoff")) > deliveries)
		(void)apply_refuse(op, e, "backoff", "backoff has more delays than max_deliveries");
	fields_name_key(e->wanted);
}

static json_t *group_body(const struct apply_entry *e)
{
	return json_pack("{s:s,s:s}", "station", e->station->name, "group", e->name);
}

static bool station_discards_letters(json_t *fields)
{
	const bool has_age = !json_get_field(fields, "dls_max_age") || json_get_number(fields, "dls_max_age") > 0;
	return !json_field_is(fields, "dead_letters", "off") && (has_age || !json_field_is(fields, "dls_full", "hold"));
}

/* The file may change the station, and add groups, before it changes this one. */
static struct filter_setting group_filter_setting(const struct apply_entry *e)
{
	const struct apply_entry *station = e->station;
	json_t *now = station->current, *next = station->wanted;
	const bool is_queue = json_get_flag(now, "needs_group") && json_get_flag(next, "needs_group");
	return (struct filter_setting) { .is_queue = is_queue,
		.has_other_group = station->durable_count > 1 || station->group_count > 1,
		.discards_letters = station_discards_letters(now) || station_discards_letters(next) };
}

static void group_preview_loss(struct apply_operation *op, struct apply_entry *e)
{
	if (e->action == APPLY_REMOVE) apply_loss_preview(op, e, group_body(e), "THEBES.GROUP.DELETE");
	if (e->action != APPLY_UPDATE) return;

	const bool has_new_filter = json_field_is(e->station->current, "retention", "ack") &&
				    apply_entry_changes(e, "where") && json_get_field(e->wanted, "where");
	const bool is_ordered =
		json_get_field(e->wanted, "ordered_by") && !json_field_is(e->wanted, "ordered_by", "none");
	const struct filter_setting setting = group_filter_setting(e);
	json_t *loss = json_object();
	if (apply_entry_changes(e, "ordered_by") && !is_ordered)
		loss_add_effect(loss, "stops delivering the messages of a key in order");
	if (has_new_filter) loss_add_filter(loss, setting);
	apply_loss_note(e, loss);
	if (!has_new_filter) return;

	if (!setting.is_queue)
		apply_note(e, "stored messages that it now skips are removed, unless another group needs them");
	else if (json_field_is(e->station->wanted, "dead_letters", "off"))
		apply_note(e, "stored jobs that it now skips stay and count as dead, unless another group takes them");
	else
		apply_note(e, "stored jobs that it now skips become dead letters, unless another group takes them");
}

static void group_verify(struct apply_operation *op, struct apply_entry *e)
{
	if (e->action == APPLY_UPDATE && e->is_partial) apply_note(e, "some partitions lack it");
	group_preview_loss(op, e);
	if (e->action == APPLY_REMOVE && json_field_is(e->station->current, "retention", "ack"))
		apply_note(e, "with its position, and the messages that only it still needs");
	else if (e->action == APPLY_REMOVE)
		apply_note(e, "with its position");
}

/* An update names every setting, so that those which the file has dropped get their defaults. */
static json_t *group_settings_in_full(const struct apply_entry *e)
{
	json_t *given = json_pack("{s:s,s:s,s:[]}", "where", "", "rate", "", "retry_delay");
	for (const struct apply_field *f = group_fields; f->key; f++)
		(void)json_object_set_new(given, f->key, apply_field_value(f, e->wanted));
	if (json_get_field(given, "backoff")) (void)json_object_del(given, "ack_wait");
	return given;
}

static void group_write(struct apply_operation *op, struct apply_entry *e)
{
	struct position position;
	if (e->action == APPLY_UPDATE && json_object_size(e->changed)) {
		json_t *update = group_body(e);
		json_field_set(update, "changes", group_changes(op, e, group_settings_in_full(e)));
		apply_send(op, e, apply_loss_confirm(e, update), NULL, "THEBES.GROUP.UPDATE");
	}
	if (e->action == APPLY_UPDATE && !e->is_partial) return;
	json_t *body = group_body(e);
	if (e->action == APPLY_CREATE) {
		json_t *given = json_copy(e->wanted);
		fields_name_none(given, e);
		json_field_set(body, "changes", group_changes(op, e, given));
	}
	if (e->action == APPLY_CREATE && json_get_field(e->wanted, "from") && group_position(e, &position)) {
		json_field_set(body, "start", json_object());
		position_apply(&position, json_get_field(body, "start"));
	}
	apply_send(op, e, body, NULL, "THEBES.GROUP.CREATE");
}

static void group_remove(struct apply_operation *op, struct apply_entry *e)
{
	apply_send(op, e, apply_loss_confirm(e, group_body(e)), NULL, "THEBES.GROUP.DELETE");
}

const struct apply_kind apply_groups = { .word = "group",
	.section = "groups",
	.fields = group_fields,
	.ignores_case = true,
	.name_problem = apply_station_name_problem,
	.settle = group_settle,
	.verify = group_verify,
	.write = group_write,
	.remove = group_remove };

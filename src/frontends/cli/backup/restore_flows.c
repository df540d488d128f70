/* SPDX-License-Identifier: Apache-2.0 */
/* The server restores one stream at a time, but a flow's position is spread over its source and its targets. So the
 * command gives each saved plan the positions of its targets. At the end it lets a flow continue whose streams are all
 * from this backup, and prints the saved position of one that waits (docs/internals/flows.md#restores). */
#include "restore_flows.h"

#include "thebes/base/command_words.h"
#include "thebes/flow_restore.h"
#include "thebes/js_reply.h"
#include "thebes/station_keys.h"
#include "thebes/stream/epochs.h"

#define CATALOGUE_WAIT_NS SECONDS(5) /* until the node of the connection knows that a restore has ended */

static json_t *manifest_streams(const struct transfer *t) { return json_object_get(t->manifest, "streams"); }

static bool stream_is_inbox_of(json_t *stream, const char *flow)
{
	const struct slice name = json_get_slice(stream, "name");
	return slice_has_prefix(name, SLICE(FLOW_PREFIX)) && slice_eq_str(slice_from(name, strlen(FLOW_PREFIX)), flow);
}

void manifest_note_new_flow(json_t *manifest, const char *flow)
{
	json_t *streams = json_object_get(manifest, "streams");
	for (size_t i = 0; i < json_array_size(streams); i++)
		if (stream_is_inbox_of(json_array_get(streams, i), flow))
			json_field_set(json_array_get(streams, i), NEW_FLOW_KEY, json_true());
}

json_int_t manifest_id(json_t *manifest)
{
	const struct slice started = json_get_slice(manifest, "started");
	return (json_int_t)(hash_bytes(started.p, started.n, json_get_count(manifest, "number")) >> 11 | 2);
}

/* ---- the beginning of a saved stream ---- */

/* Returns true if a flow that has this name as a source or a target means the stream. */
static bool stream_has_name(json_t *stream, struct slice name)
{
	struct buf station = {};
	unsigned partition;
	station_name_external(&station, json_get_slice(stream, "name"), &partition);
	const bool has_name = slice_eq(json_get_slice(stream, "name"), name) ||
			      (partition && slice_eq_nocase(buf_slice(&station), name));
	buf_deinit(&station);
	return has_name;
}

static bool item_is_group_of_flow(const struct archive_item *item)
{
	return item->kind == ARCHIVE_CONSUMER && slice_has_prefix(item->name, SLICE(FLOW_PREFIX));
}

static json_t *group_position_new(json_t *stream, struct slice saved)
{
	json_auto_t *group = js_json_load_reply(saved);
	return json_pack("{s:O,s:I,s:I}", "stream", json_object_get(stream, "name"), "position",
		json_get_number(group, "state.ack_floor.stream_seq"), "in_progress",
		(json_int_t)json_object_size(json_get_field(group, "state.pending")));
}

/* Returns the saved `state`, and the `positions` of flows by name. The stream keeps the result. A damaged file leaves
 * it empty; that is reported if the stream is restored. */
static json_t *saved_head(struct transfer *t, json_t *stream)
{
	if (json_object_get(stream, "head")) return json_object_get(stream, "head");
	json_t *head = json_pack("{s:{}}", "positions");
	json_field_set(stream, "head", head);

	struct backup_walk walk;
	struct backup_entry entry;
	const struct archive_item *item = &entry.item;
	backup_walk_init(&walk, stream, data_load, &t->location);
	while (backup_walk_next_in_index(&walk, &entry) == OK) {
		if (item->kind == ARCHIVE_STATE) {
			(void)json_object_set_new(head, "state", js_json_load_reply(item->text));
		} else if (item_is_group_of_flow(item)) {
			const struct slice flow = slice_from(item->name, strlen(FLOW_PREFIX));
			(void)json_object_setn_new(json_object_get(head, "positions"), (const char *)flow.p, flow.n,
				group_position_new(stream, item->text));
		} else if (item->kind != ARCHIVE_CONSUMER) {
			break;
		}
	}
	backup_walk_deinit(&walk);
	return head;
}

/* ---- a flow in a batch ---- */

struct saved_batch {
	struct slice group;
	json_t *source, *plan; /* borrowed */
	uint64_t floor_seq, delivered_seq;
	struct epochs epochs; /* of the source */
};

/* A source that has gone back may have given the sequences of a position to other messages. */
static uint64_t batch_stored_seq(const struct saved_batch *b, const json_t *position)
{
	uint64_t seq = u64_min(json_get_count(position, "position"), b->delivered_seq);
	struct epochs epochs;
	if (b->epochs.count && epochs_get(position, "epochs", &epochs) && epochs.count)
		seq = u64_min(seq, epochs_compare(&epochs, &b->epochs).shared_seq);
	return seq > b->floor_seq ? seq : 0;
}

static bool batch_has_position(const struct saved_batch *b, const json_t *position)
{
	return slice_eq(json_get_slice(position, "group"), b->group) &&
	       json_field_is(position, "source", json_get_text(b->source, "name")) &&
	       json_get_count(position, "generation") == json_get_count(b->plan, "generation");
}

static void batch_add_target(struct transfer *t, const struct saved_batch *b, json_t *target, json_t *stored)
{
	const json_t *positions = json_get_field(saved_head(t, target), "state." FLOW_POSITIONS_KEY);
	uint64_t seq = 0, resent = 0;
	for (size_t i = 0; i < json_array_size(positions); i++) {
		const json_t *position = json_array_get(positions, i);
		if (!batch_has_position(b, position)) continue;
		if (json_get_flag(position, "resent"))
			resent = json_get_count(position, "position");
		else
			seq = batch_stored_seq(b, position);
	}
	if (seq || resent)
		json_field_set(
			stored, json_get_text(target, "name"), json_pack("[I,I]", (json_int_t)seq, (json_int_t)resent));
}

static bool plan_has_target(json_t *plan, json_t *stream)
{
	json_t *targets = json_object_get(plan, "targets");
	for (void *at = json_object_iter(targets); at; at = json_object_iter_next(targets, at))
		if (stream_has_name(stream, slice_of_str(json_object_iter_key(at)))) return true;
	return false;
}

/* A plan that has positions already is from a restore, and was saved again before the flow has settled it. */
bool saved_group_append(struct transfer *t, json_t *stream, const struct backup_entry *entry, struct buf *to)
{
	if (!item_is_group_of_flow(&entry->item)) return false;
	json_auto_t *group = js_json_load_reply(entry->item.text);
	json_t *plan = json_object_get(group, FLOW_SAVED_PLAN_KEY);
	if (!json_get_count(plan, "generation") || json_object_get(plan, FLOW_STORED_KEY)) return false;

	struct saved_batch batch = { .group = entry->item.name,
		.source = stream,
		.plan = plan,
		.floor_seq = json_get_count(group, "state.ack_floor.stream_seq"),
		.delivered_seq = json_get_count(group, "state.delivered.stream_seq") };
	(void)epochs_get(json_object_get(saved_head(t, stream), "state"), EPOCHS_STATE_KEY, &batch.epochs);
	json_t *stored = json_object(), *streams = manifest_streams(t);
	for (size_t i = 0; i < json_array_size(streams); i++)
		if (plan_has_target(plan, json_array_get(streams, i)))
			batch_add_target(t, &batch, json_array_get(streams, i), stored);
	json_field_set(plan, FLOW_STORED_KEY, stored);

	struct buf name = {}, text = {};
	buf_printf(&name, ARCHIVE_CONSUMER_PREFIX "%.*s", SLICE_FMT(entry->item.name));
	(void)json_dump_append(&text, group, JSON_COMPACT);
	archive_entry_append(to,
		&(struct stream_msg) {
			.time_ns = entry->item.msg.time_ns, .subject = buf_slice(&name), .payload = buf_slice(&text) });
	buf_deinit(&name);
	buf_deinit(&text);
	return true;
}

/* ---- the end of a restore ---- */

static bool flow_has_source(json_t *flow, json_t *stream)
{
	const json_t *from = json_get_field(flow, "definition.from");
	for (size_t i = 0; i < json_array_size(from); i++)
		if (stream_has_name(stream, json_slice(json_array_get(from, i)))) return true;
	return stream_is_inbox_of(stream, json_get_text(flow, "name"));
}

static json_t *flow_saved_positions_new(struct transfer *t, json_t *flow)
{
	json_t *positions = json_array(), *streams = manifest_streams(t);
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *stream = json_array_get(streams, i);
		if (!flow_has_source(flow, stream)) continue;
		json_t *of_flows = json_object_get(saved_head(t, stream), "positions");
		(void)json_array_append(positions, json_object_get(of_flows, json_get_text(flow, "name")));
	}
	return positions;
}

static bool result_lists(json_t *result, const char *outcome, bool is_flow, struct slice name)
{
	const json_t *entries = json_object_get(result, outcome);
	for (size_t i = 0; i < json_array_size(entries); i++) {
		const json_t *entry = json_array_get(entries, i);
		const bool has_kind =
			is_flow ? json_field_is(entry, "kind", FLOW_KIND)
				: json_field_is(entry, "kind", "station") || json_field_is(entry, "kind", "stream");
		if (has_kind && slice_eq_nocase(json_get_slice(entry, "name"), name)) return true;
	}
	return false;
}

static bool result_lists_source(json_t *result, const char *outcome, json_t *flow)
{
	const json_t *from = json_get_field(flow, "definition.from");
	for (size_t i = 0; i < json_array_size(from); i++)
		if (result_lists(result, outcome, false, json_slice(json_array_get(from, i)))) return true;
	return false;
}

static bool manifest_has_table(const struct transfer *t, struct slice name)
{
	json_t *streams = manifest_streams(t);
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *stream = json_array_get(streams, i);
		if (stream_has_name(stream, name))
			return slice_eq_str(
				SLICE("key"), config_metadata(json_object_get(stream, "config"), RETENTION_KEY));
	}
	return false;
}

static bool flow_copies_table(const struct transfer *t, json_t *flow)
{
	return !json_get_flag(flow, "definition.as_log") &&
	       manifest_has_table(t, json_get_slice(flow, "definition.to")) &&
	       manifest_has_table(t, json_slice(json_array_get(json_get_field(flow, "definition.from"), 0)));
}

/* A start applies to all partitions, and discards the state of an aggregate. The tombstones of a table that follow the
 * saved position may be gone. */
static void flow_print_positions(const struct transfer *t, json_t *flow, json_t *positions, json_t *result)
{
	const char *name = json_get_text(flow, "name");
	for (size_t i = 0; i < json_array_size(positions); i++) {
		const json_t *p = json_array_get(positions, i);
		output_line("saved position of flow %s in %s: done up to %lld, with %lld messages in progress", name,
			json_get_text(p, "stream"), json_get_number(p, "position"), json_get_number(p, "in_progress"));
	}

	const json_t *only = json_array_size(positions) == 1 ? json_array_get(positions, 0) : nullptr;
	if (!only || slice_has_prefix(json_get_slice(only, "stream"), SLICE(FLOW_PREFIX))) return;
	if (json_get_field(flow, "definition.select") || result_lists_source(result, "restored", flow)) return;
	if (flow_copies_table(t, flow)) return;
	output_line("to continue from there: `thebes flow set --start %lld %s%s`",
		json_get_number(only, "position") + 1, options_end_str(name), name);
}

static void flow_report(struct transfer *t, json_t *flow, json_t *result, const char *trouble)
{
	json_t *positions = flow_saved_positions_new(t, flow);
	(void)json_array_append_new(
		json_object_get(result, "flows"), json_pack("{s:s,s:s,s:o}", "name", json_get_text(flow, "name"),
							  "trouble", trouble, "positions", positions));
	cli_warn(t->options, "flow %s needs a decision: %s", json_get_text(flow, "name"), trouble);
	if (!t->options->json) flow_print_positions(t, flow, positions, result);
}

/* The restore of one station does not send messages to another system again without a question. */
static bool flow_continue(struct transfer *t, json_t *flow, bool is_whole)
{
	const char *to = json_get_text(flow, "definition.to");
	if (!is_whole && to[strcspn(to, ":{")] == ':') return false;
	json_auto_t *answer =
		transfer_request(t, json_pack("{s:I}", "expected_revision", json_get_number(flow, "revision")),
			"THEBES.FLOW.SET.%s", json_get_text(flow, "name"));
	if (!answer || json_field_is(answer, "trouble_kind", FLOW_KIND_RESTORED_TOGETHER)) return false;
	if (!t->options->json) output_line("flow %s continues at its saved position", json_get_text(flow, "name"));
	return true;
}

static bool flows_have_kind(const json_t *list, const char *kind)
{
	const json_t *flows = json_object_get(list, "flows");
	for (size_t i = 0; i < json_array_size(flows); i++)
		if (json_field_is(json_array_get(flows, i), "trouble_kind", kind)) return true;
	return false;
}

/* Returns NULL if the user may not list the flows. They wait all the same, and `thebes flow info` has the reason. */
static json_t *flows_list(struct transfer *t)
{
	for (const uint64_t until_ns = clock_ns() + CATALOGUE_WAIT_NS;; cluster_pause(t->conn)) {
		struct options patient = *t->options;
		patient.timeout_ns += CATALOGUE_WAIT_NS; /* the server waits for leaders */
		json_t *list = api_try(t->conn, &patient, nullptr, &t->failure, "THEBES.FLOW.LIST");
		if (!flows_have_kind(list, FLOW_KIND_RESTORING) || clock_ns() > until_ns) return list;
		json_decref(list);
	}
}

void flows_finish_restore(struct transfer *t, json_t *result, bool is_whole)
{
	json_auto_t *list = flows_list(t);
	json_t *flows = json_object_get(list, "flows");
	for (size_t i = 0; i < json_array_size(flows) && !t->conn->is_broken; i++) {
		json_t *flow = json_array_get(flows, i);
		const bool is_together = json_field_is(flow, "trouble_kind", FLOW_KIND_RESTORED_TOGETHER);
		if (is_together ? !flow_continue(t, flow, is_whole)
				: json_field_is(flow, "trouble_kind", FLOW_KIND_RESTORED_APART))
			flow_report(t, flow, result, json_get_text(flow, "trouble"));
		else if (result_lists(result, "restored", true, json_get_slice(flow, "name")) &&
			 result_lists_source(result, "present", flow))
			flow_report(t, flow, result,
				"its source was there already and has no position for it, so `thebes flow resume` "
				"would "
				"begin again at the flow's start");
	}
}

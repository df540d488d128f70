/* SPDX-License-Identifier: Apache-2.0 */
/* Extends the copies of a station that has grown. A copy is another station that mirrors or sources all of the earlier
 * partitions. It names each of them as a stream, so it would never read the new ones, and yet report that it is up to date. */
#include "station_operation.h"

static unsigned copy_partitions_before(const struct station_operation *op)
{
	return (unsigned)json_get_number(op->result, "previous_partitions");
}

/* Returns the number of the earlier partition that a mirror or source reads, or 0 for any other origin. */
static unsigned source_partition(const struct station_operation *op, json_t *source)
{
	const char *origin = json_get_text(source, "name");
	unsigned number = stream_partition_number(origin);
	if (number == 0 || number > copy_partitions_before(op) || json_get_field(source, "external")) return 0;
	return strcmp(origin, op->parts[number - 1].stream) == 0 ? number : 0;
}

/* Returns the same selection for a new partition, whose sequences begin at 1. */
static json_t *source_for_new_partition(json_t *source)
{
	json_t *selection = json_deep_copy(source);
	(void)json_object_del(selection, "name");
	(void)json_object_del(selection, "opt_start_seq");
	return selection;
}

/* ---- finding the copies ---- */

/* Returns the entry of op->items for the station of this stream: its "station", the configurations of its "streams" that
 * read an earlier partition, and as the keys of "origins" the partitions that they read. */
static json_t *copy_entry_of(struct station_operation *op, const char *stream)
{
	struct buf name = { 0 };
	size_t at = 0;
	station_name_external(&name, slice_of_str(stream), NULL);
	while (at < json_array_size(op->items) &&
		!json_field_is(json_array_get(op->items, at), "station", buf_str(&name)))
		at++;
	if (at == json_array_size(op->items))
		(void)json_array_append_new(
			op->items, json_pack("{s:s,s:[],s:{}}", "station", buf_str(&name), "streams", "origins"));
	buf_deinit(&name);
	return json_array_get(op->items, at);
}

static void copy_note_stream(struct station_operation *op, json_t *config)
{
	const char *stream = json_get_text(config, "name");
	json_t *mirror = json_object_get(config, "mirror"), *sources = json_object_get(config, "sources");
	json_t *entry = NULL;
	unsigned number = stream_partition_number(stream);
	for (size_t i = 0; number > 0 && i < (mirror ? 1 : json_array_size(sources)); i++) {
		json_t *source = mirror ? mirror : json_array_get(sources, i);
		unsigned read = source_partition(op, source);
		if (read == 0 || (mirror && read != number) || json_get_field(source, "consumer")) continue;
		if (!entry) entry = copy_entry_of(op, stream);
		json_field_set(json_object_get(entry, "origins"), json_get_text(source, "name"), json_true());
	}
	if (entry) (void)json_array_append(json_object_get(entry, "streams"), config);
}

static operation_answer_fn copies_listed;

static void copies_list_from(struct station_operation *op, unsigned offset)
{
	json_t *body = json_pack("{s:I}", "offset", (json_int_t)offset);
	if (!op->is_on_nats_server) json_field_set(body, "thebes_copies", json_true());
	operation_call(op, offset, body, copies_listed, "STREAM.LIST");
}

/* Keeps no page, because an account may have many streams. A user who may not list them cannot extend them either. */
static void copies_listed(struct station_operation *op, unsigned offset, json_t *answer)
{
	json_t *infos = json_object_get(answer, "streams");
	unsigned count = (unsigned)json_array_size(infos);
	if (json_get_field(answer, "error") && !reply_is_error(answer, JS_STATION_DENIED))
		json_field_set(op->result, "copies_unknown", json_true());
	for (unsigned i = 0; i < count; i++) copy_note_stream(op, json_object_get(json_array_get(infos, i), "config"));
	if (count > 0 && offset + count < json_get_number(answer, "total")) copies_list_from(op, offset + count);
}

/* With known partitions, a Memphis SDK completes a station that it has just created. */
void copies_find(struct station_operation *op)
{
	(void)json_array_clear(op->items);
	if (copy_partitions_before(op) < op->part_count && copy_partitions_before(op) > 0 && op->parts[0].info)
		copies_list_from(op, 0);
}

/* ---- extending them ---- */

/* The station has its new partitions, so a failure here does not fail the request. */
static void copy_extended(struct station_operation *op, unsigned item, json_t *answer)
{
	json_t *error = json_object_get(answer, "error"), *further = json_object_get(answer, "lacking_copies");
	if (!error && !further) return;
	if (!json_get_field(op->result, "lacking_copies")) json_field_set(op->result, "lacking_copies", json_array());
	json_t *lacking = json_get_field(op->result, "lacking_copies");
	(void)json_array_extend(lacking, further);
	if (error)
		(void)json_array_append_new(
			lacking, json_pack("{s:s,s:O}", "station",
					 json_get_text(json_array_get(op->items, item), "station"), "error", error));
}

/* A request of its own gives the mirror's new partitions their groups, and extends the copies of the mirror in turn. */
static void copy_extend_mirror(struct station_operation *op, unsigned item, json_t *mirror)
{
	json_t *body = json_pack("{s:s,s:{s:b,s:[s],s:o}}", "station",
		json_get_text(json_array_get(op->items, item), "station"), "origins", "mirror", true, "names",
		json_get_text(op->result, "station"), "source", source_for_new_partition(mirror));
	(void)json_object_set(body, "timeout", json_object_get(op->request, "timeout"));
	operation_call(op, item, body, copy_extended, "THEBES.STATION.CREATE");
}

static bool sources_have(json_t *sources, json_t *source)
{
	for (size_t i = 0; i < json_array_size(sources); i++)
		if (json_equal(json_array_get(sources, i), source)) return true;
	return false;
}

/* The new partitions go round the streams that read the earlier ones. */
static void copy_extend_sources(struct station_operation *op, unsigned item, json_t *config)
{
	json_t *body = json_deep_copy(config), *old = json_object_get(config, "sources");
	json_t *sources = json_object_get(body, "sources");
	for (size_t i = 0; i < json_array_size(old); i++) {
		unsigned read = source_partition(op, json_array_get(old, i)), step = copy_partitions_before(op);
		for (unsigned number = read + step; read > 0 && number <= op->part_count; number += step) {
			json_t *source = source_for_new_partition(json_array_get(old, i));
			json_field_set(source, "name", json_string(op->parts[number - 1].stream));
			if (!sources_have(sources, source)) (void)json_array_append(sources, source);
			json_decref(source);
		}
	}
	if (json_array_size(sources) == json_array_size(old)) {
		json_decref(body);
		return;
	}
	json_field_set(body, JS_EXPECTED_CONFIG, json_incref(config));
	operation_call(op, item, body, copy_extended, "STREAM.UPDATE.%s", json_get_text(config, "name"));
}

static void copy_extend(struct station_operation *op, unsigned item)
{
	json_t *entry = json_array_get(op->items, item), *configs = json_object_get(entry, "streams");
	json_t *mirror = json_object_get(json_array_get(configs, 0), "mirror");
	if (json_object_size(json_object_get(entry, "origins")) < copy_partitions_before(op)) return;
	if (mirror) copy_extend_mirror(op, item, mirror);
	for (size_t i = 0; !mirror && i < json_array_size(configs); i++)
		copy_extend_sources(op, item, json_array_get(configs, i));
}

void copies_extend(struct station_operation *op) { operation_each(op, 0, json_array_size(op->items), copy_extend); }

/* ---- promotion ---- */

static void further_origin_found(struct station_operation *op, unsigned item, json_t *answer)
{
	const char *station = json_get_text(op->result, "station");
	(void)item;
	if (json_get_field(answer, "config"))
		operation_fail(op, JS_STATION_REQUEST,
			"%s does not mirror the partition %s of its origin. To promote it all the same, accept the "
			"loss "
			"(-y, or accept_loss)",
			station, json_get_text(answer, "config.name"));
}

void mirror_check_partitions(struct station_operation *op)
{
	json_t *mirror = json_get_field(op->parts[op->part_count - 1].info, "config.mirror");
	const char *origin = json_get_text(mirror, "name"), *dollar = strrchr(origin, '$');
	if (!json_get_flag(op->request, "promote") || json_get_flag(op->request, "accept_loss") || !op->is_station)
		return;
	if (dollar && !json_get_field(mirror, "external") && stream_partition_number(origin) == op->part_count)
		operation_call(op, 0, NULL, further_origin_found, "STREAM.INFO.%.*s$%u", (int)(dollar - origin), origin,
			op->part_count + 1);
}

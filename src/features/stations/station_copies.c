/* SPDX-License-Identifier: Apache-2.0 */
/* Extends the copies of a station that has grown. A copy is another station that mirrors or sources all of the earlier
 * partitions. It names each of them as a stream, so it would never read the new ones, and yet report that it is up to date. */
#include "job.h"

static unsigned copy_partitions_before(const struct station_job *job)
{
	return (unsigned)json_get_number(job->result, "previous_partitions");
}

/* Returns the number of the earlier partition that a mirror or source reads, or 0 for any other origin. */
static unsigned source_partition(const struct station_job *job, json_t *source)
{
	const char *origin = json_get_text(source, "name");
	unsigned number = stream_partition_number(origin);
	if (number == 0 || number > copy_partitions_before(job) || json_get_field(source, "external")) return 0;
	return strcmp(origin, job->parts[number - 1].stream) == 0 ? number : 0;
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

/* Returns the entry of job->items for the station of this stream: its "station", the configurations of its "streams" that
 * read an earlier partition, and as the keys of "origins" the partitions that they read. */
static json_t *copy_entry_of(struct station_job *job, const char *stream)
{
	struct buf name = { 0 };
	size_t at = 0;
	station_name_external(&name, slice_of_str(stream), NULL);
	while (at < json_array_size(job->items) &&
		!json_field_is(json_array_get(job->items, at), "station", buf_str(&name)))
		at++;
	if (at == json_array_size(job->items))
		(void)json_array_append_new(
			job->items, json_pack("{s:s,s:[],s:{}}", "station", buf_str(&name), "streams", "origins"));
	buf_deinit(&name);
	return json_array_get(job->items, at);
}

static void copy_note_stream(struct station_job *job, json_t *config)
{
	const char *stream = json_get_text(config, "name");
	json_t *mirror = json_object_get(config, "mirror"), *sources = json_object_get(config, "sources");
	json_t *entry = NULL;
	unsigned number = stream_partition_number(stream);
	for (size_t i = 0; number > 0 && i < (mirror ? 1 : json_array_size(sources)); i++) {
		json_t *source = mirror ? mirror : json_array_get(sources, i);
		unsigned read = source_partition(job, source);
		if (read == 0 || (mirror && read != number) || json_get_field(source, "consumer")) continue;
		if (!entry) entry = copy_entry_of(job, stream);
		json_field_set(json_object_get(entry, "origins"), json_get_text(source, "name"), json_true());
	}
	if (entry) (void)json_array_append(json_object_get(entry, "streams"), config);
}

static job_answer_fn copies_listed;

static void copies_list_from(struct station_job *job, unsigned offset)
{
	job_call(job, offset, json_pack("{s:I}", "offset", (json_int_t)offset), copies_listed, "STREAM.LIST");
}

/* Keeps no page, because an account may have many streams. A user who may not list them cannot extend them either. */
static void copies_listed(struct station_job *job, unsigned offset, json_t *answer)
{
	json_t *infos = json_object_get(answer, "streams");
	unsigned count = (unsigned)json_array_size(infos);
	if (json_get_field(answer, "error") && !reply_is_error(answer, JS_STATION_DENIED))
		json_field_set(job->result, "copies_unknown", json_true());
	for (unsigned i = 0; i < count; i++) copy_note_stream(job, json_object_get(json_array_get(infos, i), "config"));
	if (count > 0 && offset + count < json_get_number(answer, "total")) copies_list_from(job, offset + count);
}

/* With known partitions, a Memphis SDK completes a station that it has just created. */
void copies_find(struct station_job *job)
{
	(void)json_array_clear(job->items);
	if (copy_partitions_before(job) < job->part_count && copy_partitions_before(job) > 0 && job->parts[0].info)
		copies_list_from(job, 0);
}

/* ---- extending them ---- */

/* The station has its new partitions, so a failure here does not fail the request. */
static void copy_extended(struct station_job *job, unsigned item, json_t *answer)
{
	json_t *error = json_object_get(answer, "error"), *further = json_object_get(answer, "lacking_copies");
	if (!error && !further) return;
	if (!json_get_field(job->result, "lacking_copies")) json_field_set(job->result, "lacking_copies", json_array());
	json_t *lacking = json_get_field(job->result, "lacking_copies");
	(void)json_array_extend(lacking, further);
	if (error)
		(void)json_array_append_new(
			lacking, json_pack("{s:s,s:O}", "station",
					 json_get_text(json_array_get(job->items, item), "station"), "error", error));
}

/* A request of its own gives the mirror's new partitions their groups, and extends the copies of the mirror in turn. */
static void copy_extend_mirror(struct station_job *job, unsigned item, json_t *mirror)
{
	json_t *body = json_pack("{s:s,s:{s:b,s:[s],s:o}}", "station",
		json_get_text(json_array_get(job->items, item), "station"), "origins", "mirror", true, "names",
		json_get_text(job->result, "station"), "source", source_for_new_partition(mirror));
	(void)json_object_set(body, "timeout", json_object_get(job->request, "timeout"));
	job_call(job, item, body, copy_extended, "THEBES.STATION.CREATE");
}

static bool sources_have(json_t *sources, json_t *source)
{
	for (size_t i = 0; i < json_array_size(sources); i++)
		if (json_equal(json_array_get(sources, i), source)) return true;
	return false;
}

/* The new partitions go round the streams that read the earlier ones. */
static void copy_extend_sources(struct station_job *job, unsigned item, json_t *config)
{
	json_t *body = json_deep_copy(config), *old = json_object_get(config, "sources");
	json_t *sources = json_object_get(body, "sources");
	for (size_t i = 0; i < json_array_size(old); i++) {
		unsigned read = source_partition(job, json_array_get(old, i)), step = copy_partitions_before(job);
		for (unsigned number = read + step; read > 0 && number <= job->part_count; number += step) {
			json_t *source = source_for_new_partition(json_array_get(old, i));
			json_field_set(source, "name", json_string(job->parts[number - 1].stream));
			if (!sources_have(sources, source)) (void)json_array_append(sources, source);
			json_decref(source);
		}
	}
	if (json_array_size(sources) == json_array_size(old)) {
		json_decref(body);
		return;
	}
	json_field_set(body, JS_EXPECTED_CONFIG, json_incref(config));
	job_call(job, item, body, copy_extended, "STREAM.UPDATE.%s", json_get_text(config, "name"));
}

static void copy_extend(struct station_job *job, unsigned item)
{
	json_t *entry = json_array_get(job->items, item), *configs = json_object_get(entry, "streams");
	json_t *mirror = json_object_get(json_array_get(configs, 0), "mirror");
	if (json_object_size(json_object_get(entry, "origins")) < copy_partitions_before(job)) return;
	if (mirror) copy_extend_mirror(job, item, mirror);
	for (size_t i = 0; !mirror && i < json_array_size(configs); i++)
		copy_extend_sources(job, item, json_array_get(configs, i));
}

void copies_extend(struct station_job *job) { job_each(job, 0, json_array_size(job->items), copy_extend); }

/* ---- promotion ---- */

static void further_origin_found(struct station_job *job, unsigned item, json_t *answer)
{
	const char *station = json_get_text(job->result, "station");
	(void)item;
	if (json_get_field(answer, "config"))
		job_fail(job, JS_STATION_REQUEST,
			"%s does not mirror the partition %s of its origin. To promote it all the same, accept the "
			"loss "
			"(-y, or accept_loss)",
			station, json_get_text(answer, "config.name"));
}

void mirror_check_partitions(struct station_job *job)
{
	json_t *mirror = json_get_field(job->parts[job->part_count - 1].info, "config.mirror");
	const char *origin = json_get_text(mirror, "name"), *dollar = strrchr(origin, '$');
	if (!json_get_flag(job->request, "promote") || json_get_flag(job->request, "accept_loss") || !job->is_station)
		return;
	if (dollar && !json_get_field(mirror, "external") && stream_partition_number(origin) == job->part_count)
		job_call(job, 0, NULL, further_origin_found, "STREAM.INFO.%.*s$%u", (int)(dollar - origin), origin,
			job->part_count + 1);
}

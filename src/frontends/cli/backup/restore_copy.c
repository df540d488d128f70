/* SPDX-License-Identifier: Apache-2.0 */
/* `restore --as` turns a saved stream into a copy that cannot act on live data. The configuration and the entries of
 * the archive are rewritten on their way to the server, which restores them like any others. */
#include "backup.h"
#include "stations/stations.h"

#include "thebes/internal_streams.h"
#include "thebes/js_json.h"
#include "thebes/station.h"
#include "thebes/station_keys.h"

#define RESTORED_FROM_KEY "restored_from" /* in the metadata of a copy */

static void members_remove(json_t *object, const char *const *keys)
{
	for (; *keys; keys++) (void)json_object_del(object, *keys);
}

/* ---- subjects ---- */

/* Appends the beginning of the subjects that are made of the stream's name. Plain streams have none. */
static void stream_print_prefix(struct buf *to, const char *stream)
{
	if (stream_partition_number(stream))
		buf_printf(to, "%s.", stream);
	else if (slice_has_prefix(slice_of_str(stream), SLICE("KV_")))
		buf_printf(to, "$KV.%s.", stream + strlen("KV_"));
	else if (slice_has_prefix(slice_of_str(stream), SLICE("OBJ_")))
		buf_printf(to, "$O.%s.", stream + strlen("OBJ_"));
}

void renaming_init(struct renaming *r, json_t *saved)
{
	*r = (struct renaming) { 0 };
	if (!json_get_field(saved, "original")) return;
	r->is_on = true;
	stream_print_prefix(&r->from, json_get_text(saved, "original"));
	stream_print_prefix(&r->to, json_get_text(saved, "name"));
	if (r->from.n == 0 || r->to.n == 0) r->from.n = r->to.n = 0;
}

void renaming_deinit(struct renaming *r)
{
	struct buf *const owned[] = { &r->from, &r->to, &r->text };
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
}

/* The result is valid until the next use of `r`. */
static struct slice renaming_map(struct renaming *r, struct slice subject)
{
	if (r->from.n == 0 || !slice_has_prefix(subject, buf_slice(&r->from))) return subject;
	buf_clear(&r->text);
	buf_append_slice(&r->text, buf_slice(&r->to));
	buf_append_slice(&r->text, slice_from(subject, r->from.n));
	return buf_slice(&r->text);
}

static void renaming_map_json(struct renaming *r, json_t *subject)
{
	const struct slice mapped = renaming_map(r, json_slice(subject));
	if (mapped.p == r->text.p && mapped.n) (void)json_string_setn(subject, (const char *)mapped.p, mapped.n);
}

/* ---- entries ---- */

/* A push consumer would deliver to live subscribers. Like the consumer of a mirror it becomes a pull consumer, and is
 * not dropped, because with retention ack it keeps its unread messages. */
static void consumer_make_passive(struct renaming *r, json_t *saved)
{
	static const char *const of_push[] = { "deliver_subject", "deliver_group", "flow_control", "idle_heartbeat",
		"rate_limit_bps", "direct", "sourcing", NULL };
	json_t *config = json_object_get(saved, "config"), *filters = json_object_get(config, "filter_subjects");
	if (json_get_field(config, "deliver_subject")) json_field_set(config, "ack_policy", json_string("explicit"));
	members_remove(config, of_push);
	members_remove(saved, (const char *const[]) { "thebes_owner", "thebes_flow", NULL });
	if (json_get_field(config, "durable_name")) (void)json_object_del(config, "inactive_threshold");

	renaming_map_json(r, json_object_get(config, "filter_subject"));
	for (size_t i = 0; i < json_array_size(filters); i++) renaming_map_json(r, json_array_get(filters, i));
}

/* Returns the new text of an entry with JSON. An invalid one stays, for the server to refuse. */
static struct slice renaming_edit(struct renaming *r, const struct archive_item *item)
{
	json_t *root = js_json_load(item->text, &(struct js_error) { 0 });
	if (!root) return item->text;
	if (item->kind == ARCHIVE_CONSUMER)
		consumer_make_passive(r, root);
	else
		members_remove(root, (const char *const[]) { "thebes_sources", "thebes_old_keys", NULL });

	buf_clear(&r->text);
	(void)json_dump_append(&r->text, root, JSON_COMPACT);
	json_decref(root);
	return buf_slice(&r->text);
}

void renaming_append(struct renaming *r, struct buf *to, const struct backup_entry *entry)
{
	const struct archive_item *item = &entry->item;
	struct stream_msg m = item->msg;
	struct buf name = { 0 };
	if (r->is_on && item->kind == ARCHIVE_MSG) {
		m.subject = renaming_map(r, m.subject);
		archive_entry_append(to, &m);
	} else if (r->is_on && (item->kind == ARCHIVE_CONSUMER || item->kind == ARCHIVE_STATE)) {
		buf_append_str(&name, item->kind == ARCHIVE_STATE ? ARCHIVE_STATE_NAME : ARCHIVE_CONSUMER_PREFIX);
		buf_append_slice(&name, item->name);
		m.subject = buf_slice(&name);
		m.payload = renaming_edit(r, item);
		archive_entry_append(to, &m);
	} else {
		buf_append_slice(to, entry->bytes);
	}
	buf_deinit(&name);
}

/* ---- the configuration ---- */

static void config_detach(json_t *config)
{
	static const char *const members[] = { "subjects", "subject_transform", "republish", "mirror", "mirror_direct",
		"sources", "template_owner", NULL };
	static const char *const keys[] = { "thebes.dead_letters.copy_to", "thebes.by_name", PROTECT_KEY, NULL };
	members_remove(config, members);
	members_remove(json_object_get(config, "metadata"), keys);
	config_set_metadata(config, PAUSE_SCHEDULES_KEY, "on");
}

/* The point of a copy is to read what is old. Longer subjects must not push messages beyond the size limit either. */
static void config_keep_messages(json_t *config, json_t *state, const struct renaming *r)
{
	const json_int_t max_bytes = json_get_number(config, "max_bytes");
	const json_int_t growth =
		r->to.n > r->from.n ? (json_int_t)((r->to.n - r->from.n) * json_get_count(state, "messages")) : 0;
	if (max_bytes > 0 && max_bytes < INT64_MAX - growth)
		json_field_set(config, "max_bytes", json_integer(max_bytes + growth));

	config_set_age_limit(config, EXPIRED_MESSAGES, 0);
	if (config_metadata(config, "thebes.dead_letters") || json_get_count(state, "num_dead_letters"))
		config_set_age_limit(config, EXPIRED_DEAD_LETTERS, 0);
	const bool needs_ttls = config_metadata(config, RETENTION_KEY) || json_get_flag(config, "allow_msg_schedules");
	if (!needs_ttls)
		members_remove(config, (const char *const[]) { "allow_msg_ttl", "subject_delete_marker_ttl", NULL });
}

static void saved_stream_rename(json_t *saved, const char *name, json_t *manifest)
{
	json_t *config = json_object_get(saved, "config");
	struct buf text = { 0 };
	struct renaming r;
	json_field_set(saved, "original", json_string(json_get_text(saved, "name")));
	json_field_set(saved, "name", json_string(name));
	json_field_set(config, "name", json_string(name));
	members_remove(saved, (const char *const[]) { "created", NULL });
	renaming_init(&r, saved);

	config_detach(config);
	config_keep_messages(config, json_object_get(saved, "state"), &r);
	buf_printf(&text, "%s in backup %lld of %s", json_get_text(saved, "original"),
		json_get_number(manifest, "number"), json_get_text(manifest, "started"));
	config_set_metadata(config, RESTORED_FROM_KEY, buf_str(&text));
	if (r.to.n) json_field_set(config, "subjects", json_pack("[s+]", buf_str(&r.to), ">"));
	renaming_deinit(&r);
	buf_deinit(&text);
}

/* ---- the copy ---- */

static bool copy_check_name(struct transfer *t, const char *original, const char *name, const char *first)
{
	const char *problem = stream_partition_number(original) ? station_name_problem(slice_of_str(name)) : NULL;
	if (stream_name_is_reserved(slice_of_str(original)))
		return transfer_fail(t, "%s belongs to the server, and cannot be copied", original);
	if (problem) return transfer_fail(t, "--as: %s", problem);
	if (!name_is_token(name) && !stream_partition_number(original))
		return transfer_fail(t, "--as: the name of a stream has no spaces, dots and wildcards");
	if (stream_partition_number(name) || stream_name_is_reserved(slice_of_str(name)))
		return transfer_fail(t, "--as: %s is the name of a partition, or of an internal stream", name);
	return strcmp(original, first) != 0 || transfer_fail(t, "--as needs another name than that of the original");
}

/* A station and a plain stream of one name would make commands ambiguous. */
static bool copy_check_namesake(struct transfer *t, const char *name, bool is_station)
{
	struct buf other = { 0 };
	if (is_station)
		buf_append_str(&other, name);
	else
		station_name_internal(&other, slice_of_str(name), 1);
	if (!name_is_token(buf_str(&other))) {
		buf_deinit(&other);
		return true;
	}

	json_t *info = transfer_request(t, NULL, "STREAM.INFO.%s", buf_str(&other));
	const bool is_free = info ? copy_fail_taken(t) : t->failure.code == API_STREAM_NOT_FOUND;
	json_decref(info);
	buf_deinit(&other);
	return is_free;
}

bool copy_fail_taken(struct transfer *t)
{
	return transfer_fail(t, "the name %s is taken, and that station stays as it is: give another name with --as",
		option_text(t->options, "as"));
}

bool copy_prepare(struct transfer *t, json_t *streams, json_t *manifest)
{
	const char *name = option_text(t->options, "as");
	struct buf stream = { 0 };
	bool is_valid = true, is_station = false;
	for (size_t i = 0; is_valid && i < json_array_size(streams); i++, buf_clear(&stream)) {
		json_t *saved = json_array_get(streams, i);
		const unsigned partition = stream_partition_number(json_get_text(saved, "name"));
		is_station = partition > 0;
		if (is_station)
			station_name_internal(&stream, slice_of_str(name), partition);
		else
			buf_append_str(&stream, name);
		is_valid = copy_check_name(t, json_get_text(saved, "name"), name, buf_str(&stream));
		if (is_valid) saved_stream_rename(saved, buf_str(&stream), manifest);
	}
	buf_deinit(&stream);
	(void)station_raise_age_limit(streams, EXPIRED_FINISHED_JOBS, 0);
	return is_valid && copy_check_namesake(t, name, is_station);
}

bool stream_is_copy_of(json_t *info, json_t *saved)
{
	return slice_eq(slice_of_str(config_metadata(json_object_get(info, "config"), RESTORED_FROM_KEY)),
		slice_of_str(config_metadata(json_object_get(saved, "config"), RESTORED_FROM_KEY)));
}

void copy_print_advice(const char *name, const char *original)
{
	struct buf copy = { 0 }, live = { 0 };
	buf_append_shell_word(&copy, name);
	buf_append_shell_word(&live, original);
	output_line("%s is a copy: it takes none of the subjects of %s, passes nothing on, fires no schedules, and has "
		    "no maximum age",
		name, original);
	output_line(
		"to store its messages in %s again: `thebes flow add put-back --from %s --to %s --as-log`; --where and "
		"--start select them",
		original, buf_str(&copy), buf_str(&live));
	buf_deinit(&copy);
	buf_deinit(&live);
}

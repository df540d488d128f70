/* SPDX-License-Identifier: Apache-2.0 */
/* thebes backup. The manifest is written last, so a backup that is interrupted leaves the earlier ones as they are.
 *
 *   definitions ─> for each group of streams: save ─> verify ─> manifest ─> record it in the server ─> remove old backups */
#include "backup.h"

#include <stdlib.h>

#include "thebes/backup_record.h"
#include "thebes/cipher_text.h"
#include "thebes/partition_count.h"
#include "thebes/station_inbox.h"
#include "thebes/station_requests.h"

struct backup_run {
	struct transfer transfer;
	json_t *manifest, *definitions; /* owned, like the next two */
	json_t *bases;                  /* the streams of the backup before, by name */
	json_t *present;                /* with --quick: the data files that the location had at the start */
	struct buf account;             /* of the backup before */
	size_t absent_count;            /* of partitions that the server lacks */
};

static bool run_fail_location(struct backup_run *r)
{
	return transfer_fail(&r->transfer, "%s", buf_str(&r->transfer.location.why));
}

/* Returns the newest intact manifest, or NULL. It decides about the key and the account of the location: with several
 * keys, nobody could tell which files are unused. */
static json_t *manifest_load_intact(struct location *l, json_t *numbers)
{
	json_t *intact = NULL;
	for (size_t i = json_array_size(numbers); !intact && !l->problem.is_of_key && i-- > 0;) {
		intact = manifest_load(l, (uint64_t)json_integer_value(json_array_get(numbers, i)));
		if (!intact && !l->problem.is_of_key && i + 1 == json_array_size(numbers))
			cli_warn(l->options, "%s; everything is saved again", buf_str(&l->why));
	}
	return intact;
}

static bool run_open(struct backup_run *r)
{
	struct location *l = &r->transfer.location;
	const struct options *o = r->transfer.options;
	json_t *numbers = transfer_open(&r->transfer, true) ? manifest_numbers(l, true) : NULL;
	json_t *before = manifest_load_intact(l, numbers);
	json_int_t last = json_integer_value(json_array_get(numbers, json_array_size(numbers) - 1));
	const bool is_listed = numbers != NULL;
	json_decref(numbers);
	if (l->problem.is_of_key)
		return transfer_fail(&r->transfer, "%s; a new key needs a new location", buf_str(&l->why));
	if (!is_listed) return run_fail_location(r);
	r->bases = manifest_streams_by_name(
		!option_flag(o, "full") && json_get_number(before, "number") == last ? before : NULL);
	buf_append_str(&r->account, json_get_text(before, "account"));
	r->manifest = json_pack("{s:I,s:o,s:s,s:s,s:[],s:[],s:[]}", "number", last + 1, "started",
		json_time_new(reply_now_ns(NULL)), "written_by", "thebes " THEBES_VERSION, "account", "", "streams",
		"missing", "omitted");
	if (l->key) json_field_set(r->manifest, "encrypted", json_true());
	if (l->key && !before) backup_key_stretch(l->key);
	json_decref(before);
	r->present = option_flag(o, "quick") ? data_list(l) : NULL;
	return !option_flag(o, "quick") || r->present || run_fail_location(r);
}

bool backup_check_encryption(struct transfer *t)
{
	if (!t->is_store_encrypted || t->location.key || option_flag(t->options, "unencrypted")) return true;
	return transfer_fail(t, "the store is encrypted, but this backup would not be: use --key-file with a new "
				"location, or allow it with --unencrypted");
}

/* ---- definitions ---- */

static bool run_read_definitions(struct backup_run *r)
{
	struct transfer *t = &r->transfer;
	r->definitions = definitions_read(t, r->manifest);
	const char *account = json_get_text(r->manifest, "account");
	if (!r->definitions || !backup_check_encryption(t)) return false;
	if (!r->account.n || slice_eq_str(buf_slice(&r->account), account)) return true;
	return transfer_fail(t,
		"%s has the backups of a management user of account %s: log in as one, or use another place",
		t->location.text, buf_str(&r->account));
}

static bool run_save_definitions(struct backup_run *r)
{
	struct transfer *t = &r->transfer;
	char *text = json_dumps(r->definitions, JSON_COMPACT);
	json_t *file = data_store(&t->location, slice_of_str(text));
	free(text);
	if (!file) return run_fail_location(r);
	json_field_set(r->manifest, "definitions", file);
	t->written_bytes += (uint64_t)json_get_number(file, "bytes");
	json_t *read = definitions_load(&t->location, r->manifest);
	bool is_good = read || run_fail_location(r);
	json_decref(read);
	return is_good;
}

/* ---- streams ---- */

/* An inbox cannot be restored without its flow. */
static bool run_lacks_flow_of(const struct backup_run *r, const json_t *info)
{
	const struct slice name = json_get_slice(info, "config.name");
	const json_t *objects = json_object_get(r->definitions, "objects");
	if (!stream_is_inbox(name, json_get_slice(info, "config.description"))) return false;
	for (size_t i = 0; i < json_array_size(objects); i++)
		if (json_field_is(json_array_get(objects, i), "kind", "flow")) return false;
	return json_array_size(json_object_get(r->manifest, "omitted")) > 0;
}

static bool run_is_stream_absent(struct backup_run *r, const char *stream)
{
	json_t *info = transfer_request(&r->transfer, NULL, "STREAM.INFO.%s", stream);
	const bool is_absent = !info && r->transfer.failure.code == API_STREAM_NOT_FOUND;
	json_decref(info);
	return is_absent;
}

/* An earlier backup may be all that is left of a missing partition. Its station is still saved, and can be restored.
 * The server is asked again, because the station may have been in the middle of its creation or removal. */
static void run_check_partitions(struct backup_run *r, json_t *config, json_t *listed)
{
	const char *first = json_get_text(config, "name");
	const unsigned count = stream_partition_number(first) == 1 ? partition_count_of_json(config) : 0;
	struct buf stream = { 0 };
	for (unsigned number = 2; number <= count; number++, buf_clear(&stream)) {
		buf_printf(&stream, "%.*s%u", (int)strlen(first) - 1, first, number);
		if (json_object_get(listed, buf_str(&stream))) continue;
		if (!run_is_stream_absent(r, buf_str(&stream)) || run_is_stream_absent(r, first)) continue;
		cli_warn(r->transfer.options,
			"the partition %s is missing on the server: `thebes doctor` names the repair",
			buf_str(&stream));
		r->absent_count++;
	}
	buf_deinit(&stream);
}

static bool run_save_streams(struct backup_run *r)
{
	struct transfer *t = &r->transfer;
	if (json_get_flag(r->manifest, "is_system")) return true; /* it has none */
	json_t *names = transfer_list(t, json_object(), "STREAM.NAMES", "streams", NULL), *infos = json_array();
	bool is_good = names != NULL;
	for (size_t i = 0; is_good && i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		json_t *info = name ? transfer_request(t, NULL, "STREAM.INFO.%s", name) : NULL;
		if (info && run_lacks_flow_of(r, info))
			backup_warn_of_internal(t, name);
		else if (info)
			(void)json_array_append(infos, info);
		if (name && !info) is_good = manifest_note_failure(t, r->manifest, name);
		json_decref(info);
	}
	json_t *groups = streams_group(infos, r->definitions);
	t->progress.stream_count = json_array_size(infos);
	for (size_t i = 0; is_good && i < json_array_size(groups); i++)
		is_good = group_save(t, json_array_get(groups, i), r->bases, r->present, r->manifest);

	json_t *listed = json_object();
	for (size_t i = 0; i < json_array_size(infos); i++)
		json_field_set(listed, json_get_text(json_array_get(infos, i), "config.name"), json_true());
	for (size_t i = 0; is_good && i < json_array_size(infos); i++)
		run_check_partitions(r, json_object_get(json_array_get(infos, i), "config"), listed);
	json_decref(listed);
	json_decref(names);
	json_decref(infos);
	json_decref(groups);
	return is_good;
}

/* A user who may not list objects learns only from a snapshot that the store is encrypted. */
static bool run_save_all(struct backup_run *r)
{
	if (*json_get_text(r->manifest, "account")) return run_save_definitions(r) && run_save_streams(r);
	return run_save_streams(r) && run_save_definitions(r);
}

/* ---- the end ---- */

/* The metric and the alert go by this record. */
static void run_record(struct backup_run *r, json_t *summary)
{
	static const char *const keys[] = { "location", "number", "started", "streams", "messages", "bytes",
		"written_bytes" };
	struct transfer *t = &r->transfer;
	json_t *fields = json_object();
	for (size_t i = 0; i < COUNT_OF(keys); i++)
		(void)json_object_set(fields, keys[i], json_object_get(summary, keys[i]));
	json_t *answer = transfer_request(t, json_pack("{s:o}", "fields", fields),
		"THEBES.OBJECT.PUT." BACKUP_RECORD_KIND "." BACKUP_RECORD_NAME);
	if (!answer) cli_warn(t->options, "the server has not recorded the time of the backup: %s", t->failure.text);
	json_decref(answer);
}

static json_t *run_summary(const struct backup_run *r)
{
	const struct location *l = &r->transfer.location;
	char *path = l->bucket ? NULL : realpath(l->text, NULL);
	json_t *summary = manifest_summary(r->manifest), *location = json_string(path ? path : l->text);
	json_field_set(summary, "location", location ? location : json_string("?"));
	json_field_set(summary, "written_bytes", json_integer((json_int_t)r->transfer.written_bytes));
	for (void *at = json_object_iter(r->definitions); at; at = json_object_iter_next(r->definitions, at))
		json_field_set(summary, json_object_iter_key(at),
			json_integer((json_int_t)json_array_size(json_object_iter_value(at))));
	free(path);
	return summary;
}

static int run_finish(struct backup_run *r)
{
	struct transfer *t = &r->transfer;
	const struct options *o = t->options;
	json_t *summary = run_summary(r), *omitted = json_object_get(r->manifest, "omitted");
	size_t missing_count = json_array_size(json_object_get(r->manifest, "missing")) + r->absent_count;
	uint64_t removed_count = 0;
	for (size_t i = 0; i < json_array_size(omitted); i++)
		cli_warn(o, "the backup has no %s: they need a management user who logs in with a password",
			json_string_value(json_array_get(omitted, i)));
	if (json_get_flag(r->manifest, "lacks_secrets"))
		cli_warn(o, "the backup has no secrets of connectors, tiers and alerts: set backup_key in the server's "
			    "configuration");
	if (missing_count + json_array_size(omitted) == 0 && *json_get_text(r->manifest, "account"))
		run_record(r, summary);
	if (missing_count == 0 && !backups_prune(&t->location, r->manifest, &removed_count))
		cli_warn(o, "old backups stay: %s", buf_str(&t->location.why));
	json_field_set(summary, "removed_backups", json_integer((json_int_t)removed_count));
	if (o->json)
		(void)output_json(summary);
	else
		output_line("backup %lld in %s is %s: %lld streams, %lld messages, %lld schemas, %lld users, %lld "
			    "objects; %s, of which %s are new%s",
			json_get_number(summary, "number"), t->location.text, missing_count ? "incomplete" : "verified",
			json_get_number(summary, "streams"), json_get_number(summary, "messages"),
			json_get_number(summary, "schemas"), json_get_number(summary, "users"),
			json_get_number(summary, "objects"),
			size_text_of((uint64_t)json_get_number(summary, "bytes")).text,
			size_text_of(u64_min(t->written_bytes, (uint64_t)json_get_number(summary, "bytes"))).text,
			t->location.key ? "; encrypted" : "");
	if (removed_count && !o->json)
		output_line("removed %llu earlier backup%s", (unsigned long long)removed_count,
			removed_count == 1 ? "" : "s");
	json_decref(summary);
	if (missing_count == 0) return EXIT_DONE;
	return cli_fail(o, "the backup lacks %zu stream%s; the earlier backups are kept", missing_count,
		missing_count == 1 ? "" : "s");
}

int cli_backup(struct nats_conn *conn, const struct options *o)
{
	struct backup_run r = {
		.transfer = { .conn = conn, .options = o, .progress.options = o, .controls = json_object() }
	};
	bool is_saved = run_open(&r) && run_read_definitions(&r) && run_save_all(&r) &&
			(manifest_store(&r.transfer.location, r.manifest) || run_fail_location(&r));
	int code = is_saved ? run_finish(&r) : cli_fail(o, "no backup is made: %s", r.transfer.failure.text);
	location_close(&r.transfer.location);
	json_decref(r.transfer.controls);
	json_decref(r.manifest);
	json_decref(r.definitions);
	json_decref(r.bases);
	json_decref(r.present);
	buf_deinit(&r.account);
	return code;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* thebes backups ls, verify and status. */
#include "backup.h"

#include "thebes/backup_record.h"

static void backup_add_row(struct table *table, json_t *summary)
{
	size_t missing = json_array_size(json_object_get(summary, "missing"));
	size_t omitted = json_array_size(json_object_get(summary, "omitted"));
	table_add_number(table, json_get_number(summary, "number"));
	table_add_format(table, "%.19sZ", json_get_text(summary, "started"));
	table_add_number(table, json_get_number(summary, "streams"));
	table_add_number(table, json_get_number(summary, "messages"));
	table_add_text(table, size_text_of((uint64_t)json_get_number(summary, "bytes")).text);

	struct buf remark = { 0 };
	buf_printf(&remark, "%s%s", missing ? "lacks streams" : "", omitted ? "  lacks users or definitions" : "");
	table_end_row(table, buf_str(&remark));
	buf_deinit(&remark);
}

int cli_backups_ls(struct nats_conn *conn, const struct options *o)
{
	struct location l;
	json_t *numbers = location_open(&l, o, false) ? manifest_numbers(&l, false) : NULL;
	int code = numbers ? EXIT_DONE : cli_fail(o, "%s", buf_str(&l.why));
	(void)conn;
	if (numbers && !o->json && json_array_size(numbers) == 0) output_line("no backups");

	static const struct column columns[] = { { "NUMBER", 6, 0 }, { "STARTED", -20, COLUMN_SPACED },
		{ "STREAMS", 7, COLUMN_SPACED }, { "MESSAGES", 12, COLUMN_SPACED }, { "SIZE", 10, COLUMN_SPACED } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	for (size_t i = 0; i < json_array_size(numbers); i++) {
		json_t *manifest = manifest_load(&l, (uint64_t)json_integer_value(json_array_get(numbers, i)));
		json_t *summary = manifest ? manifest_summary(manifest) : NULL;
		if (!summary)
			code = cli_fail(o, "%s", buf_str(&l.why));
		else if (o->json)
			(void)output_json(summary);
		else
			backup_add_row(&table, summary);
		json_decref(summary);
		json_decref(manifest);
	}
	table_finish(&table);

	json_decref(numbers);
	location_close(&l);
	return code;
}

/* Returns the number of streams and definitions that cannot be restored. */
static size_t manifest_verify(struct location *l, json_t *manifest, const struct options *o)
{
	json_t *streams = json_object_get(manifest, "streams"), *definitions = definitions_load(l, manifest);
	struct progress progress = { .options = o, .stream_count = json_array_size(streams) };
	size_t failed = definitions == NULL;
	if (!definitions) cli_warn(o, "schemas, users and objects: %s", buf_str(&l->why));
	json_decref(definitions);
	while (progress.stream_number < progress.stream_count) {
		json_t *stream = json_array_get(streams, progress.stream_number++);
		if (saved_stream_verify(l, stream, &progress)) continue;
		cli_warn(o, "stream %s: %s", json_get_text(stream, "name"), buf_str(&l->why));
		failed++;
	}
	return failed;
}

int cli_backups_verify(struct nats_conn *conn, const struct options *o)
{
	struct location l;
	json_t *manifest = location_open(&l, o, false) ? manifest_choose(&l, o) : NULL;
	json_t *summary = manifest ? manifest_summary(manifest) : NULL;
	long long number = json_get_number(manifest, "number");
	int code = EXIT_DONE;
	(void)conn;
	if (!manifest)
		code = cli_fail(o, "%s", buf_str(&l.why));
	else if (manifest_verify(&l, manifest, o) > 0)
		code = cli_fail(o, "backup %lld is damaged; its other streams can be restored", number);
	else if (json_array_size(json_object_get(manifest, "missing")) > 0)
		code = cli_fail(o, "backup %lld is intact, but lacks streams that could not be read", number);
	else if (o->json)
		(void)output_json(summary);
	else
		output_line("backup %lld is intact: %lld streams, %lld messages, %s", number,
			json_get_number(summary, "streams"), json_get_number(summary, "messages"),
			size_text_of((uint64_t)json_get_number(summary, "bytes")).text);
	json_decref(summary);
	json_decref(manifest);
	location_close(&l);
	return code;
}

int cli_backups_status(struct nats_conn *conn, const struct options *o)
{
	bool has_none;
	json_t *record = api_request(conn, o, "THEBES.OBJECT.GET." BACKUP_RECORD_KIND "." BACKUP_RECORD_NAME, NULL,
		js_error_code(JS_OBJECT_NOT_FOUND), &has_none);
	if (has_none) return cli_fail(o, "this account has no backup yet: `thebes backup DIR` makes one");
	if (!record) return EXIT_FAILED;
	json_t *fields = json_object_get(record, "fields");
	int64_t age_ns = reply_now_ns(NULL) - json_get_time_ns(record, "changed");
	json_field_set(fields, "verified", json_string(json_get_text(record, "changed")));
	json_field_set(fields, "user", json_string(json_get_text(record, "changed_by")));
	if (o->json)
		(void)output_json(fields);
	else
		output_line("backup %lld in %s was verified %s ago: %lld streams, %lld messages, %s",
			json_get_number(fields, "number"), json_get_text(fields, "location"), age_shown(age_ns).text,
			json_get_number(fields, "streams"), json_get_number(fields, "messages"),
			size_text_of((uint64_t)json_get_number(fields, "bytes")).text);
	json_decref(record);
	return EXIT_DONE;
}

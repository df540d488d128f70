/* SPDX-License-Identifier: Apache-2.0 */
/* Flows look values up in buckets, and users should need no second tool to make one. These commands create, list and remove
 * buckets with the requests of the NATS clients, so they also work with nats-server. */
#include "buckets/buckets.h"
#include "stations/stations.h"

#include "thebes/base/command_words.h"
#include "thebes/station_loss.h"

bool kv_init(struct kv *kv, struct nats_conn *conn, const struct options *o)
{
	*kv = (struct kv) { .conn = conn, .o = o, .name = o->args[0] };
	if (!store_name_is_valid(slice_of_str(kv->name))) {
		(void)cli_usage_error(
			o, "the name of a bucket has at most %d letters, digits, '_' and '-'", STORE_NAME_BYTES_MAX);
		return false;
	}
	(void)snprintf(kv->stream, sizeof kv->stream, "%s%s", store_stream_prefix(STORE_BUCKET), kv->name);
	return true;
}

int kv_fail(const struct kv *kv)
{
	if (kv->failure.code != API_STREAM_NOT_FOUND)
		return cli_fail(kv->o, "bucket %s: %s", kv->name, kv->failure.text);
	return cli_fail(kv->o, "there is no bucket %s: `thebes kv ls` lists them, `thebes kv add %s%s` creates it",
		kv->name, options_end_str(kv->name), kv->name);
}

/* Both return the bucket as the REST API describes it, or NULL with kv->failure. */
static json_t *kv_description_of(json_t *info /* taken */)
{
	const bool is_bucket = store_name_of_stream(STORE_BUCKET, json_get_text(info, "config.name")) != NULL;
	json_t *bucket = is_bucket ? store_describe(STORE_BUCKET, info) : NULL;
	json_decref(info);
	return bucket;
}

static json_t *kv_describe(struct kv *kv)
{
	return kv_description_of(api_try(kv->conn, kv->o, NULL, &kv->failure, "STREAM.INFO.%s", kv->stream));
}

/* ---- creating ---- */

/* Returns like kv_describe. */
static json_t *kv_create(struct kv *kv, json_t *settings /* borrowed; may be NULL */)
{
	json_t *config = store_config_new(STORE_BUCKET, kv->name, settings);
	return kv_description_of(api_try(kv->conn, kv->o, config, &kv->failure, "STREAM.CREATE.%s", kv->stream));
}

bool kv_ensure_bucket(struct kv *kv)
{
	json_decref(kv_describe(kv));
	if (kv->failure.code == API_DENIED) return true;
	if (kv->failure.code == API_STREAM_NOT_FOUND) {
		json_t *bucket = kv_create(kv, NULL);
		if (bucket) cli_warn(kv->o, "created the bucket %s, which did not exist", kv->name);
		json_decref(bucket);
	}

	/* Another client may have created it meanwhile. */
	if (!kv->failure.code || kv->failure.code == API_STREAM_NAME_IN_USE) return true;
	(void)kv_fail(kv);
	return false;
}

/* Returns the exit code. */
static int kv_settings_read(const struct options *o, json_t *settings)
{
	static const struct {
		const char *option;
		uint64_t least, most;
	} bounds[] = { { "history", 1, BUCKET_HISTORY_MAX }, { "replicas", 1, 5 }, { "ttl", 0, INT64_MAX },
		{ "max-bytes", 1, INT64_MAX }, { "max-value-size", 1, INT32_MAX } };
	for (size_t i = 0; i < COUNT_OF(bounds); i++) {
		const uint64_t value = option_number(o, bounds[i].option);
		if (option_is_given(o, bounds[i].option) && (value < bounds[i].least || value > bounds[i].most))
			return cli_usage_error(o, "--%s is %llu to %llu", bounds[i].option,
				(unsigned long long)bounds[i].least, (unsigned long long)bounds[i].most);
	}
	return options_fill_body(o, settings);
}

static int kv_add_report(const struct kv *kv, json_t *bucket, json_t *settings)
{
	for (const struct option_value *v = kv->o->own; v < kv->o->own + kv->o->own_count; v++) {
		json_t *given = json_object_get(settings, v->option->field);
		if (given && !json_equal(given, json_object_get(bucket, v->option->field)))
			return cli_fail(kv->o,
				"bucket %s exists with another --%s: `thebes kv ls --json` shows its settings",
				kv->name, v->option->name);
	}

	if (kv->o->json) return output_json(bucket);
	output_line("bucket %s is ready: thebes kv put %s%s KEY TEXT", kv->name, options_end_str(kv->name), kv->name);
	return EXIT_DONE;
}

int cli_kv_add(struct nats_conn *conn, const struct options *o)
{
	struct kv kv;
	json_auto_t *settings = json_object();
	if (!kv_init(&kv, conn, o) || kv_settings_read(o, settings) != EXIT_DONE) return EXIT_USAGE;

	json_t *bucket = kv_describe(&kv);
	if (kv.failure.code == API_STREAM_NOT_FOUND || kv.failure.code == API_DENIED) bucket = kv_create(&kv, settings);
	const int code = bucket ? kv_add_report(&kv, bucket, settings) : kv_fail(&kv);
	json_decref(bucket);
	return code;
}

/* ---- removing ---- */

int kv_remove_bucket(struct kv *kv)
{
	const struct options *o = kv->o;
	if (option_flag(o, "purge")) return cli_usage_error(o, "--purge needs a KEY");
	if (!cli_can_confirm(o))
		return cli_usage_error(o,
			"to remove the bucket %s with all its keys for good, give -y: standard input is not a terminal",
			kv->name);
	if (!cli_confirm(o, "remove the bucket %s with all its keys for good?", kv->name)) return EXIT_FAILED;

	json_decref(api_try(kv->conn, o, NULL, &kv->failure, "STREAM.DELETE.%s", kv->stream));
	if (kv->failure.code == js_error_code(JS_STATION_PROTECTED) &&
		cli_confirm(o, "the bucket %s is protected; remove it all the same?", kv->name))
		json_decref(api_try(kv->conn, o, json_pack("{s:b}", JS_ACCEPT_LOSS, true), &kv->failure,
			"STREAM.DELETE.%s", kv->stream));
	if (kv->failure.code) return kv_fail(kv);

	json_t *result = json_pack("{s:s,s:b}", "name", kv->name, "removed", true);
	if (o->json)
		(void)output_json(result);
	else
		output_line("removed bucket %s", kv->name);
	json_decref(result);
	return EXIT_DONE;
}

/* ---- listing ---- */

static void kv_add_bucket_row(struct table *table, json_t *bucket)
{
	struct buf ttl = { 0 };
	if (json_get_count(bucket, "ttl")) value_print_duration(&ttl, json_get_count(bucket, "ttl"));
	table_add_text(table, json_get_text(bucket, "name"));
	table_add_number(table, json_get_number(bucket, "values"));
	table_add_size(table, json_get_number(bucket, "bytes"));
	table_add_number(table, json_get_number(bucket, "history"));
	table_add_optional(table, buf_str(&ttl));
	table_add_number(table, json_get_number(bucket, "replicas"));
	table_end_row(table, "");
	buf_deinit(&ttl);
}

/* Returns the names of all streams, or NULL after an error message. */
static json_t *kv_stream_names(struct nats_conn *conn, const struct options *o)
{
	json_t *names = json_array();
	for (bool has_more = true; has_more;) {
		json_t *body = json_pack("{s:I}", "offset", (json_int_t)json_array_size(names));
		json_t *page = api_request(conn, o, "STREAM.NAMES", body, 0, NULL);
		if (!page) {
			json_decref(names);
			return NULL;
		}

		json_t *streams = json_object_get(page, "streams");
		(void)json_array_extend(names, streams);
		has_more = json_array_size(streams) > 0 && json_array_size(names) < json_get_count(page, "total");
		json_decref(page);
	}
	return names;
}

/* A bucket without a leader must not hide the others. One that the user may not see is left out. */
int kv_list_buckets(struct nats_conn *conn, const struct options *o)
{
	json_t *streams = kv_stream_names(conn, o);
	size_t shown_count = 0;
	int code = streams ? EXIT_DONE : EXIT_FAILED;

	static const struct column columns[] = { { "BUCKET", -24, 0 }, { "ENTRIES", 10, 0 }, { "BYTES", 12, 0 },
		{ "HISTORY", 7, 0 }, { "TTL", 8, 0 }, { "REPLICAS", 8, 0 } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	for (size_t i = 0; i < json_array_size(streams); i++) {
		struct api_failure f;
		const char *stream = json_string_value(json_array_get(streams, i));
		const char *name = store_name_of_stream(STORE_BUCKET, stream);
		if (!name) continue;

		json_t *bucket = kv_description_of(api_try(conn, o, NULL, &f, "STREAM.INFO.%s", stream));
		if (bucket && o->json)
			(void)output_json(bucket);
		else if (bucket)
			kv_add_bucket_row(&table, bucket);
		else if (f.code != API_DENIED && f.code != API_STREAM_NOT_FOUND)
			code = cli_fail(o, "bucket %s: %s", name, f.text);
		shown_count += bucket != NULL;
		json_decref(bucket);
	}
	table_finish(&table);

	if (code == EXIT_DONE && !shown_count && !o->json)
		output_line("no buckets, or none that this user may see: see thebes help kv put");
	json_decref(streams);
	return code;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes tier add`, `set`, `ls`, `info`, `test`, `claim` and `rm`. */
#include "forward.h"
#include "reports.h"

#include <poll.h>

#include "key_file.h"
#include "thebes/base/command_words.h"

enum { REMOVAL_TRIES_MAX = 90, REMOVAL_PAUSE_MS = 500 };

const struct noun tier_noun = {
	.words = "a tier",
	.refusals = { { JS_OBJECT_NOT_FOUND, "there is no tier {name}" },
		{ JS_OBJECT_REVISION, "tier {name} exists, or was just changed: `thebes tier set` changes it" } },
};

/* ---- add and set ---- */

/* An empty text removes the field. The server refuses false, which stands for a text that is not UTF-8. */
static void tier_field_set(json_t *fields, const char *key, const char *text)
{
	json_t *value = json_string(text);
	json_field_set(fields, key, value ? value : json_false());
	if (!*text) (void)json_object_del(fields, key);
}

/* An empty path stops the encryption of an existing tier. */
static bool tier_fields_read_key(json_t *fields, const struct options *o, bool is_new)
{
	struct buf key = { 0 };
	if (is_new && !*option_text(o, "key-file")) {
		(void)cli_fail(o, "--key-file names no file");
		return false;
	}
	bool is_read = cli_key_read(o, option_text(o, "key-file"), &key);
	if (key.n)
		tier_field_set(fields, "encryption_key", buf_str(&key));
	else
		json_field_set(fields, "encryption_key", json_null());
	buf_deinit(&key);
	return is_read;
}

/* Returns the exit code. A new tier also takes the endpoint and the region from the environment. */
static int tier_fields_take_options(json_t *fields, const struct options *o, bool is_new)
{
	if (o->arg_count > 1) tier_field_set(fields, "url", o->args[1]);
	if (is_new) tier_field_set(fields, "endpoint", option_text(o, "endpoint"));
	if (is_new) tier_field_set(fields, "region", option_text(o, "region"));
	if (option_is_given(o, "key-file") && !tier_fields_read_key(fields, o, is_new)) return EXIT_FAILED;

	const int code = options_fill_body(o, fields);
	if (!json_object_get(fields, "access_key"))
		(void)json_object_update_missing_new(fields, json_pack("{s:n,s:n}", "secret", "token"));
	return code;
}

/* The stations keep their folders, and all of them use the tier's one endpoint. */
static void tier_warn_of_stations(struct nats_conn *conn, const struct options *o, json_t *old)
{
	struct api_failure f;
	json_t *info = api_try(conn, o, NULL, &f, "THEBES.TIER.INFO.%s", o->args[0]);
	if (json_get_number(info, "stream_count") > 0)
		cli_warn(o,
			"the stations of tier %s now use the new endpoint, and cannot read their older messages "
			"unless it has their objects; the former one was %s",
			o->args[0], json_get_text(old, "fields.endpoint"));
	json_decref(info);
}

/* `old` is NULL for a new tier. */
static int tier_put(struct nats_conn *conn, const struct options *o, json_t *old)
{
	const char *name = o->args[0];
	json_t *fields = old ? json_deep_copy(json_object_get(old, "fields")) : json_object(), *reply = NULL;
	int code = tier_fields_take_options(fields, o, !old);
	if (code == EXIT_DONE)
		reply = noun_request(&tier_noun, conn, o, "THEBES.OBJECT.PUT.tier", o->args[0],
			json_pack(
				"{s:O,s:I}", "fields", fields, "expected_revision", json_get_number(old, "revision")));
	if (reply && json_object_get(fields, "access_key") && !json_is_string(json_object_get(fields, "secret")) &&
		!json_field_is(old, "fields.endpoint", json_get_text(fields, "endpoint")))
		cli_warn(o, "the tier has no secret key for this endpoint: thebes tier set --secret-file FILE %s%s",
			options_end_str(name), name);
	if (reply && old && !json_field_is(old, "fields.endpoint", json_get_text(fields, "endpoint")))
		tier_warn_of_stations(conn, o, old);
	if (reply && json_is_null(json_object_get(fields, "encryption_key")))
		cli_warn(o, "new objects of tier %s are not encrypted", name);
	if (reply && o->json) {
		json_t *result = json_pack(
			"{s:s,s:b,s:I}", "name", name, "created", !old, "revision", json_get_number(reply, "revision"));
		(void)output_json(result);
		json_decref(result);
	} else if (reply) {
		output_line("%s tier %s; try it with: thebes tier test %s%s", old ? "changed" : "added", name,
			options_end_str(name), name);
	}
	if (code == EXIT_DONE && !reply) code = EXIT_FAILED;
	json_decref(reply);
	json_decref(fields);
	return code;
}

int cli_tier_add(struct nats_conn *conn, const struct options *o)
{
	if (!noun_check_name(&tier_noun, o, o->args[0])) return EXIT_USAGE;
	if (!*option_text(o, "endpoint"))
		return cli_usage_error(
			o, "give the service with --endpoint, such as https://s3.eu-west-1.amazonaws.com");
	/* A server without tiers would pass a request with secrets to its subscribers and streams, so this goes first. */
	json_t *list =
		api_request(conn, o, "THEBES.OBJECT.LIST.tier", json_pack("{s:i}", "offset", INT32_MAX), 0, NULL);
	bool has_tiers = json_is_array(json_object_get(list, "objects"));
	if (list && !has_tiers) (void)cli_fail(o, "this server has no tiers");
	json_decref(list);
	return has_tiers ? tier_put(conn, o, NULL) : EXIT_FAILED;
}

int cli_tier_set(struct nats_conn *conn, const struct options *o)
{
	if (!noun_check_name(&tier_noun, o, o->args[0])) return EXIT_USAGE;
	json_t *old = noun_request(&tier_noun, conn, o, "THEBES.OBJECT.GET.tier", o->args[0], NULL);
	int code = old ? tier_put(conn, o, old) : EXIT_FAILED;
	json_decref(old);
	return code;
}

/* ---- info ---- */

void tier_state_show(const char *label, json_t *state)
{
	const long long local = json_get_number(state, "local_bytes");
	struct value_text local_text = size_shown(local);
	if (!terminal_width()) (void)snprintf(local_text.text, sizeof local_text.text, "%lld", local);
	output_field(12, label, "%s only in the bucket, %s on the disks; %lld objects with %s",
		size_shown(json_get_number(state, "tiered_bytes")).text, local_text.text,
		json_get_number(state, "objects"), size_shown(json_get_number(state, "object_bytes")).text);
	if (json_get_number(state, "kept_objects"))
		output_field(12, "",
			"%lld more objects are kept, because another store may need them: see `thebes tier claim -h`",
			json_get_number(state, "kept_objects"));
	if (json_get_field(state, "trouble")) output_field(12, "", "trouble: %s", json_get_text(state, "trouble"));
}

static void tier_show_removed(json_t *removed)
{
	if (json_array_size(removed)) output_line("removed streams");
	for (size_t i = 0; i < json_array_size(removed); i++) {
		json_t *row = json_array_get(removed, i);
		output_field(12, json_get_text(row, "stream"), "%lld objects in s3://%s %s",
			json_get_number(row, "objects"), json_get_text(row, "folder"),
			json_get_flag(row, "kept") ? "are kept: see `thebes tier claim -h`" : "are not deleted yet");
		if (json_get_field(row, "trouble")) output_field(12, "", "trouble: %s", json_get_text(row, "trouble"));
	}
}

static bool tier_has_secret_key(json_t *info)
{
	json_t *names = json_object_get(info, "secrets");
	for (size_t i = 0; i < json_array_size(names); i++)
		if (slice_eq(json_slice(json_array_get(names, i)), SLICE("secret"))) return true;
	return false;
}

void tier_show(const struct options *o, json_t *info)
{
	(void)o;
	const char *key = json_get_text(info, "fields.access_key"), *by = json_get_text(info, "changed_by");
	json_t *streams = json_object_get(info, "streams");
	long long hidden = json_get_number(info, "stream_count") - (long long)json_array_size(streams);
	output_line("tier %s", json_get_text(info, "name"));
	output_field(12, "url", "%s", json_get_text(info, "fields.url"));
	output_field(12, "endpoint", "%s", json_get_text(info, "fields.endpoint"));
	if (json_get_field(info, "fields.region"))
		output_field(12, "region", "%s", json_get_text(info, "fields.region"));
	output_field(12, "access key", "%s%s",
		*key ? key : "that of the server's configuration, if it covers the bucket",
		*key && !tier_has_secret_key(info) ? ", without its secret key" : "");
	if (json_get_field(info, "trouble")) output_field(12, "trouble", "%s", json_get_text(info, "trouble"));
	output_field(12, "new objects", "%s", json_get_flag(info, "fields.encrypted") ? "encrypted" : "not encrypted");
	output_field(12, "changed", "%.19sZ%s%s", json_get_text(info, "changed"), *by ? " by " : "", by);
	output_line(
		"%s", json_array_size(streams) ? "streams" : "no station uses it: thebes station add NAME --tier TIER");
	for (size_t i = 0; i < json_array_size(streams); i++)
		tier_state_show(json_get_text(json_array_get(streams, i), "stream"), json_array_get(streams, i));
	if (hidden > 0) output_line("  and %lld more", hidden);
	tier_show_removed(json_object_get(info, "removed_streams"));
}

/* ---- test, claim and rm ---- */

void tier_show_test(const struct options *o, json_t *answer)
{
	if (json_get_flag(answer, "success"))
		output_line("tier %s works: an object was written, read, listed and deleted", o->args[0]);
}

int tier_test_verdict(const struct options *o, json_t *answer)
{
	if (json_get_flag(answer, "success")) return EXIT_DONE;
	return o->json ? EXIT_FAILED : cli_fail(o, "tier %s: %s", o->args[0], json_get_text(answer, "failure"));
}

int tier_claim_verdict(const struct options *o, json_t *answer)
{
	json_t *missing = json_object_get(answer, "missing");
	for (size_t i = 0; i < json_array_size(missing); i++)
		(void)cli_fail(o, "node %s did not answer: repeat the command for the streams that it leads",
			json_string_value(json_array_get(missing, i)));
	return json_array_size(missing) ? EXIT_FAILED : EXIT_DONE;
}

/* Waits while the objects of removed stations are being deleted. */
json_t *tier_request_removal(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body)
{
	struct api_failure f;
	json_t *answer;
	ASSERT(!body);
	for (int tries = 1; (answer = api_try(conn, o, NULL, &f, "%s", subject)) == NULL; tries++) {
		if (f.code != js_error_code(JS_TIER_BUSY) || tries == REMOVAL_TRIES_MAX) break;
		(void)poll(NULL, 0, REMOVAL_PAUSE_MS);
	}
	if (!answer) (void)noun_fail(&tier_noun, o, o->args[0], &f);
	return answer;
}

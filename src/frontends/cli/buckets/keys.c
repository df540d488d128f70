/* SPDX-License-Identifier: Apache-2.0 */
/* A deleted key is still a subject of its bucket's stream, and only the header of its last message shows the deletion. So
 * the commands that get, list and delete keys all read that message. */
#include "buckets/buckets.h"
#include "messages/input.h"

#include <stdlib.h>

#include "thebes/base/units.h"
#include "thebes/json_writer.h"
#include "thebes/message_json.h"
#include "thebes/partition_scan.h"

/* The last message of a key. */
struct kv_entry {
	uint64_t revision; /* 0: there is none */
	int64_t time_ns;
	bool has_value;
	struct buf value;
};

/* Fills the empty `subject`. Returns false after a usage error. Keys that other clients have stored can be read and deleted
 * even if they are not valid for a new value. */
static bool kv_subject_of_key(const struct kv *kv, struct buf *subject, bool is_new_value)
{
	const struct slice key = slice_of_str(kv->o->args[1]);
	json_t *text = json_text_new(key);
	buf_printf(subject, "%s%s.%.*s", store_subject_prefix(STORE_BUCKET), kv->name, SLICE_FMT(key));
	const bool is_valid = is_new_value ? bucket_key_is_valid(key) : text && subject_is_literal(buf_slice(subject));
	json_decref(text);

	if (!is_valid)
		(void)cli_usage_error(kv->o,
			"a key has at most %d letters, digits and - / _ =, with single dots between them",
			BUCKET_KEY_BYTES_MAX);
	return is_valid;
}

static int kv_fail_missing_key(const struct kv *kv)
{
	return cli_fail(kv->o, "the bucket %s has no key %s", kv->name, kv->o->args[1]);
}

static void kv_note_failure_of_conn(struct kv *kv)
{
	kv->failure.code = kv->conn->is_denied ? API_DENIED : API_NO_REPLY;
	(void)snprintf(kv->failure.text, sizeof kv->failure.text, "%s", kv->conn->why);
}

/* ---- reading one key ---- */

static void kv_read_from_leader(struct kv *kv, const char *subject, struct kv_entry *entry)
{
	json_t *body = json_pack("{s:s}", "last_by_subj", subject);
	json_t *reply = api_try(kv->conn, kv->o, body, &kv->failure, "STREAM.MSG.GET.%s", kv->stream);
	json_t *message = json_object_get(reply, "message");
	struct buf header = { 0 };
	if (kv->failure.code == API_NO_MESSAGE) kv->failure.code = 0;

	api_message_decode(message, &header, &entry->value);
	entry->revision = json_get_count(message, "seq");
	entry->time_ns = json_get_time_ns(message, "time");
	entry->has_value = message && !bucket_entry_removal(buf_slice(&header));
	buf_deinit(&header);
	json_decref(reply);
}

static void kv_read_directly(struct kv *kv, const char *subject, struct kv_entry *entry)
{
	struct buf request = { 0 };
	struct wire_op op;
	buf_printf(&request, "$JS.API.DIRECT.GET.%s.%s", kv->stream, subject);
	const enum nats_next next =
		nats_conn_request(kv->conn, buf_slice(&request), SLICE_NULL, SLICE_NULL, kv->o->timeout_ns, &op);
	buf_deinit(&request);
	if (next != NATS_MSG) {
		kv_note_failure_of_conn(kv);
		return;
	}

	struct slice reason = SLICE_NULL;
	const unsigned status = op.header.n ? header_status(op.header, &reason) : 0;
	kv->failure.code = 0;
	if (status == 404) return;
	if (status || slice_to_u64(header_get(op.header, SLICE("Nats-Sequence")), &entry->revision) != OK ||
		time_parse(header_get(op.header, SLICE("Nats-Time-Stamp")), &entry->time_ns) != OK) {
		kv->failure.code = API_INVALID_REPLY;
		(void)snprintf(kv->failure.text, sizeof kv->failure.text, "the server refuses: %.*s (%u)",
			SLICE_FMT(slice_first(reason, 200)), status);
		return;
	}
	entry->has_value = !bucket_entry_removal(op.header);
	buf_append_slice(&entry->value, op.payload);
}

static bool kv_is_denied(const struct kv *kv)
{
	return kv->failure.code == API_DENIED || kv->failure.code == js_error_code(JS_STATION_DENIED);
}

/* Asks the leader, which has the latest value. Permissions that name single keys allow only a direct get, so that follows a
 * refusal, and is used at once from then on. Returns false with kv->failure. */
static bool kv_read(struct kv *kv, const char *subject, struct kv_entry *entry)
{
	if (!kv->reads_directly) kv_read_from_leader(kv, subject, entry);
	kv->reads_directly |= kv_is_denied(kv);
	if (kv->reads_directly) kv_read_directly(kv, subject, entry);
	return kv->failure.code == 0;
}

static int kv_print_value(const struct kv *kv, const struct kv_entry *entry)
{
	const struct options *o = kv->o;
	const struct slice value = buf_slice(&entry->value);
	struct buf out = { 0 };
	if (o->json) {
		json_begin(&out);
		json_put_str(&out, "key", o->args[1]);
		json_put_u64(&out, "revision", entry->revision);
		json_put_time(&out, "time", entry->time_ns);
		json_put_payload(&out, value, value.n, SIZE_MAX);
		json_end_object(&out);
	} else {
		buf_append_slice(&out, value);
	}
	if (o->json || (o->is_terminal && !option_flag(o, "raw"))) buf_append_byte(&out, '\n');

	stop_catch_signals();
	const int code = output_write(o, buf_slice(&out));
	buf_deinit(&out);
	return code;
}

int cli_kv_get(struct nats_conn *conn, const struct options *o)
{
	struct kv kv;
	struct buf subject = { 0 };
	struct kv_entry entry = { 0 };
	int code = kv_init(&kv, conn, o) && kv_subject_of_key(&kv, &subject, false) ? EXIT_DONE : EXIT_USAGE;
	if (code == EXIT_DONE) code = kv_read(&kv, buf_str(&subject), &entry) ? EXIT_DONE : kv_fail(&kv);
	if (code == EXIT_DONE) code = entry.has_value ? kv_print_value(&kv, &entry) : kv_fail_missing_key(&kv);
	buf_deinit(&entry.value);
	buf_deinit(&subject);
	return code;
}

/* ---- writing one key ---- */

/* Returns the revision, or 0 with kv->failure. */
static uint64_t kv_publish(struct kv *kv, struct slice subject, struct slice header, struct slice value)
{
	struct wire_op op;
	const enum nats_next next = nats_conn_request(kv->conn, subject, header, value, kv->o->timeout_ns, &op);
	if (next != NATS_MSG) {
		kv_note_failure_of_conn(kv);
		return 0;
	}

	json_t *ack = js_json_load_reply(op.payload);
	const uint64_t revision = json_field_is(ack, "stream", kv->stream) ? json_get_count(ack, "seq") : 0;
	api_failure_of(&kv->failure, json_object_get(ack, "error"));
	json_decref(ack);
	if (kv->failure.code) return 0;
	if (!revision)
		kv->failure = (struct api_failure) { .code = API_INVALID_REPLY,
			.text = "another service that listens on the key's subject has answered, so the outcome is "
				"unknown" };
	return revision;
}

/* Stores the message and reports it as `outcome`. Returns the exit code. */
static int kv_write(struct kv *kv, struct slice subject, struct slice header, struct slice value, const char *outcome)
{
	const struct options *o = kv->o;
	const uint64_t revision = kv_publish(kv, subject, header, value);
	if (!revision) return kv_fail(kv);

	json_t *result = json_pack("{s:s,s:I}", "key", o->args[1], "revision", (json_int_t)revision);
	if (o->json)
		(void)output_json(result);
	else
		output_line("%s %s, revision %llu", o->args[1], outcome, (unsigned long long)revision);
	json_decref(result);
	return EXIT_DONE;
}

int cli_kv_put(struct nats_conn *conn, const struct options *o)
{
	struct kv kv;
	struct buf subject = { 0 }, value = { 0 };
	int code = kv_init(&kv, conn, o) && kv_subject_of_key(&kv, &subject, true) ? EXIT_DONE : EXIT_USAGE;
	if (code == EXIT_DONE) code = input_whole_of(conn, o, o->arg_count > 2 ? o->args[2] : NULL, true, &value);
	if (code == EXIT_DONE) code = kv_ensure_bucket(&kv) ? EXIT_DONE : EXIT_FAILED;
	if (code == EXIT_DONE) code = kv_write(&kv, buf_slice(&subject), SLICE_NULL, buf_slice(&value), "stored");
	buf_deinit(&value);
	buf_deinit(&subject);
	return code;
}

/* A misspelt key is an error, and leaves no marker. A user who may only write deletes without that check. */
static int kv_remove_key(struct kv *kv, const char *subject)
{
	struct kv_entry entry = { 0 };
	const bool is_read = kv_read(kv, subject, &entry);
	buf_deinit(&entry.value);
	if (!is_read && !kv_is_denied(kv)) return kv_fail(kv);
	if (is_read && !entry.has_value && !(option_flag(kv->o, "purge") && entry.revision))
		return kv_fail_missing_key(kv);

	struct buf header = { 0 };
	bucket_removal_header(&header, option_flag(kv->o, "purge"));
	const int code = kv_write(kv, slice_of_str(subject), buf_slice(&header), SLICE_NULL,
		option_flag(kv->o, "purge") ? "purged" : "deleted");
	buf_deinit(&header);
	return code;
}

int cli_kv_rm(struct nats_conn *conn, const struct options *o)
{
	struct kv kv;
	struct buf subject = { 0 };
	if (!kv_init(&kv, conn, o)) return EXIT_USAGE;
	if (o->arg_count == 1) return kv_remove_bucket(&kv);

	const int code = kv_subject_of_key(&kv, &subject, false) ? kv_remove_key(&kv, buf_str(&subject)) : EXIT_USAGE;
	buf_deinit(&subject);
	return code;
}

/* ---- listing keys. `found` maps the subject of each key with a value to [revision, time, size] ---- */

static void kv_found_set(json_t *found, const char *subject, const struct kv_entry *entry, uint64_t size)
{
	if (entry->has_value)
		json_field_set(found, subject,
			json_pack(
				"[I,I,I]", (json_int_t)entry->revision, (json_int_t)entry->time_ns, (json_int_t)size));
	else
		(void)json_object_del(found, subject);
}

/* Reads the headers of up to 1,000 messages with each request. A key that is replaced meanwhile moves to the end of the
 * stream, so the scan still finds it. */
static void kv_find_by_scans(struct kv *kv, const char *pattern, json_t *found)
{
	struct partition_scan scan = { .next = 1 };
	struct buf subject = { 0 };
	while (!partition_scan_is_at_end(&scan)) {
		json_t *body = json_pack("{s:{s:I,s:s,s:i}}", "thebes_scan", "from", (json_int_t)scan.next, "subject",
			pattern, "payload_bytes", 0);
		json_t *answer = api_try(kv->conn, kv->o, body, &kv->failure, "STREAM.MSG.GET.%s", kv->stream);
		if (!answer) break;
		partition_scan_add_answer(&scan, answer);
		json_decref(answer);

		for (; scan.messages; partition_scan_drop_head(&scan)) {
			const struct kv_entry entry = { .revision = scan.head.seq,
				.time_ns = scan.head.time_ns,
				.has_value = !bucket_entry_removal(scan.head.header) };
			buf_clear(&subject);
			buf_append_slice(&subject, scan.head.subject);
			kv_found_set(found, buf_str(&subject), &entry, scan.head.size);
		}
	}
	buf_deinit(&subject);
}

/* Leaves out the keys that the user may not read. Returns false with kv->failure. */
static bool kv_read_each(struct kv *kv, json_t *subjects, json_t *found, size_t *denied_count)
{
	for (void *at = json_object_iter(subjects); at; at = json_object_iter_next(subjects, at)) {
		struct kv_entry entry = { 0 };
		const bool is_read = kv_read(kv, json_object_iter_key(at), &entry);
		kv_found_set(found, json_object_iter_key(at), &entry, entry.value.n);
		buf_deinit(&entry.value);
		if (!is_read && !kv_is_denied(kv)) return false;
		*denied_count += !is_read;
	}
	return true;
}

/* Needs one request for each key, but no scans: for nats-server, and for users who may only send direct gets. */
static void kv_find_by_gets(struct kv *kv, const char *pattern, json_t *found)
{
	size_t offset = 0, denied_count = 0;
	for (bool has_more = true; has_more;) {
		json_t *body = json_pack("{s:s,s:I}", "subjects_filter", pattern, "offset", (json_int_t)offset);
		json_t *info = api_try(kv->conn, kv->o, body, &kv->failure, "STREAM.INFO.%s", kv->stream);
		json_t *subjects = json_get_field(info, "state.subjects");
		const bool is_read = info && kv_read_each(kv, subjects, found, &denied_count);
		offset += json_object_size(subjects);
		has_more = json_object_size(subjects) > 0 && offset < json_get_count(info, "total");
		json_decref(info);
		if (!is_read) return;
	}

	if (denied_count == 0 || denied_count < offset) kv->failure.code = 0;
}

static int kv_subject_compare(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static void kv_print_key(const struct options *o, const char *key, json_t *facts)
{
	if (!o->json) {
		output_line("%s", key);
		return;
	}
	json_t *line = json_pack("{s:s,s:O,s:o,s:O}", "key", key, "revision", json_array_get(facts, 0), "time",
		json_time_new(json_integer_value(json_array_get(facts, 1))), "size", json_array_get(facts, 2));
	(void)output_json(line);
	json_decref(line);
}

static void kv_print_keys(const struct kv *kv, json_t *found, size_t prefix_bytes)
{
	const char **subjects = mem_alloc((json_object_size(found) + 1) * sizeof *subjects);
	size_t count = 0;
	for (void *at = json_object_iter(found); at; at = json_object_iter_next(found, at))
		if (strlen(json_object_iter_key(at)) > prefix_bytes) subjects[count++] = json_object_iter_key(at);
	qsort(subjects, count, sizeof *subjects, kv_subject_compare);

	for (size_t i = 0; i < count && !ferror(stdout); i++)
		kv_print_key(kv->o, subjects[i] + prefix_bytes, json_object_get(found, subjects[i]));
	if (count == 0 && !kv->o->json)
		cli_warn(kv->o, "the bucket %s has no %skeys", kv->name, kv->o->arg_count > 1 ? "such " : "");
	mem_free(subjects);
}

static int kv_list_keys(struct kv *kv, const char *pattern, size_t prefix_bytes)
{
	json_t *found = json_object();
	kv_find_by_scans(kv, pattern, found);
	if (kv_is_denied(kv) || api_failure_is_lack_of_scans(&kv->failure)) kv_find_by_gets(kv, pattern, found);
	if (!kv->failure.code) kv_print_keys(kv, found, prefix_bytes);
	json_decref(found);
	return kv->failure.code ? kv_fail(kv) : EXIT_DONE;
}

int cli_kv_ls(struct nats_conn *conn, const struct options *o)
{
	struct kv kv;
	struct buf pattern = { 0 };
	if (o->arg_count == 0) return kv_list_buckets(conn, o);
	if (!kv_init(&kv, conn, o)) return EXIT_USAGE;

	buf_printf(&pattern, "%s%s.", store_subject_prefix(STORE_BUCKET), kv.name);
	const size_t prefix_bytes = pattern.n;
	buf_append_str(&pattern, o->arg_count > 1 ? o->args[1] : ">");
	json_t *text = json_text_new(buf_slice(&pattern));
	const int code =
		text && subject_is_valid(buf_slice(&pattern))
			? kv_list_keys(&kv, buf_str(&pattern), prefix_bytes)
			: cli_usage_error(o,
				  "PATTERN has words between dots; * stands for one word, and > for all further ones");
	json_decref(text);
	buf_deinit(&pattern);
	return code;
}

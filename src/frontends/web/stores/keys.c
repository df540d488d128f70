/* SPDX-License-Identifier: Apache-2.0 */
/* The keys of a bucket. A key is a subject, a revision is a sequence, and a deletion is a message with a header. */
#include "store.h"

#include "messages/message.h"

enum { LISTED_PAYLOAD_BYTES = 256, HISTORY_PAYLOAD_BYTES = 4096 };

struct key_call {
	struct store store;
	struct slice key; /* borrowed from the call */
	bool is_download;
	struct buf history[BUCKET_HISTORY_MAX]; /* oldest first */
	size_t history_count;
};

static void key_deinit(void *state)
{
	struct key_call *k = state;
	for (size_t i = 0; i < k->history_count; i++) buf_deinit(&k->history[i]);
	store_deinit(&k->store);
}

/* Returns NULL if it has ended the call. */
static struct key_call *key_open(struct web_call *c, bool is_new_value)
{
	struct key_call *k = store_open(c, STORE_BUCKET, sizeof *k, key_deinit);
	if (!k) return NULL;
	k->key = slice_of_str(web_text(c, "key"));
	store_subject_begin(&k->store, ".");
	buf_append_slice(&k->store.subject, k->key);
	if (subject_is_literal(buf_slice(&k->store.subject)) && (!is_new_value || bucket_key_is_valid(k->key)))
		return k;
	web_fail(c, 400, "a key is at most %d letters, digits and - / _ =, with single dots between them",
		BUCKET_KEY_BYTES_MAX);
	return NULL;
}

/* Appends the members. */
static void entry_print(struct buf *to, struct slice key, const struct store_msg *m, size_t payload_bytes_max)
{
	const char *removal = bucket_entry_removal(m->header);
	json_put_text(to, "key", key);
	json_put_u64(to, "revision", m->seq);
	json_put_time(to, "time", m->time_ns);
	json_put_str(to, "operation", removal ? removal : "put");
	web_payload_print(to, m->payload, payload_bytes_max);
}

static void key_fail_missing(struct web_call *c)
{
	struct key_call *k = c->state;
	web_fail(c, 404, "the bucket %s has no key %.*s%s", buf_str(&k->store.name), SLICE_FMT(k->key),
		web_has(c, "revision") ? " with this revision" : "");
}

/* ---- reads ---- */

static bool listed_key_print(struct web_call *c, struct buf *to, struct slice key, const struct store_msg *m)
{
	if (bucket_entry_removal(m->header) && !web_flag(c, "deleted")) return false;
	json_begin_object(to, NULL);
	entry_print(to, key, m, LISTED_PAYLOAD_BYTES);
	json_end_object(to);
	return true;
}

void rest_keys_list(struct web_call *c)
{
	static const struct store_page_ops ops = { "keys", listed_key_print };
	const char *pattern = web_text(c, "pattern");
	store_page(c, STORE_BUCKET, ".", pattern[0] ? pattern : ">", &ops);
}

static void get_done(struct web_call *c, const struct store_msg *m)
{
	struct key_call *k = c->state;
	if (!m || bucket_entry_removal(m->header) || (web_has(c, "revision") && m->seq != web_number(c, "revision"))) {
		key_fail_missing(c);
	} else if (k->is_download) {
		web_reply_download(c, k->key, m->payload);
	} else {
		struct buf answer = { 0 };
		json_begin(&answer);
		entry_print(&answer, k->key, m, SIZE_MAX);
		json_end_object(&answer);
		web_reply_text(c, 200, buf_slice(&answer));
		buf_deinit(&answer);
	}
}

static void get_start(struct web_call *c, bool is_download)
{
	struct key_call *k = key_open(c, false);
	if (!k) return;
	k->is_download = is_download;
	store_read(
		&k->store, web_has(c, "revision") ? STORE_FROM_SEQ : STORE_LAST, web_number(c, "revision"), get_done);
}

void rest_key_get(struct web_call *c) { get_start(c, false); }
void rest_key_download(struct web_call *c) { get_start(c, true); }

static void history_reply(struct web_call *c)
{
	struct key_call *k = c->state;
	struct buf answer = { 0 };
	json_begin(&answer);
	json_begin_array(&answer, "entries");
	for (size_t i = k->history_count; i-- > 0;) json_put_raw(&answer, NULL, buf_slice(&k->history[i]));
	json_end_array(&answer);
	json_end_object(&answer);
	web_reply_text(c, 200, buf_slice(&answer));
	buf_deinit(&answer);
}

static void history_read_done(struct web_call *c, const struct store_msg *m)
{
	struct key_call *k = c->state;
	if (m) {
		struct buf *entry = &k->history[k->history_count++];
		json_begin(entry);
		entry_print(entry, k->key, m, HISTORY_PAYLOAD_BYTES);
		json_end_object(entry);
	}
	if (m && k->history_count < BUCKET_HISTORY_MAX)
		store_read(&k->store, STORE_FROM_SEQ, m->seq + 1, history_read_done);
	else if (k->history_count)
		history_reply(c);
	else
		web_fail(c, 404, "the bucket %s has no key %.*s", buf_str(&k->store.name), SLICE_FMT(k->key));
}

void rest_key_history(struct web_call *c)
{
	struct key_call *k = key_open(c, false);
	if (k) store_read(&k->store, STORE_FROM_SEQ, 1, history_read_done);
}

/* ---- changes ---- */

static void change_done(struct web_call *c, uint64_t seq)
{
	struct key_call *k = c->state;
	uint64_t expected = web_number(c, "revision");
	if (seq)
		web_reply(c, json_pack("{s:s,s:I}", "key", web_text(c, "key"), "revision", (json_int_t)seq));
	else if (expected)
		web_fail(c, 409, "the revision of the key %.*s is not %llu", SLICE_FMT(k->key),
			(unsigned long long)expected);
	else
		web_fail(c, 409, "the key %.*s has a value", SLICE_FMT(k->key));
}

static uint64_t change_expected_seq(const struct web_call *c)
{
	return web_has(c, "revision") ? web_number(c, "revision") : STORE_ANY_SEQ;
}

static void put_write(struct web_call *c, uint64_t expected_seq)
{
	struct buf header = { 0 };
	store_write(c->state, &header, c->body, expected_seq, change_done);
	buf_deinit(&header);
}

/* A deleted key has no value, but a last message. */
static void create_read_done(struct web_call *c, const struct store_msg *m)
{
	if (m && !bucket_entry_removal(m->header))
		change_done(c, 0);
	else
		put_write(c, m ? m->seq : 0);
}

void rest_key_put(struct web_call *c)
{
	struct key_call *k = key_open(c, true);
	if (!k || !web_admit_messages(c, 1, k->store.subject.n + c->body.n)) return;
	k->store.skips_denied = true;
	if (change_expected_seq(c) == 0)
		store_read(&k->store, STORE_LAST, 0, create_read_done);
	else
		put_write(c, change_expected_seq(c));
}

void rest_key_remove(struct web_call *c)
{
	struct key_call *k = key_open(c, false);
	if (!k || !web_admit_messages(c, 1, k->store.subject.n)) return;
	struct buf header = { 0 };
	bucket_removal_header(&header, web_flag(c, "purge"));
	store_write(&k->store, &header, SLICE_NULL, change_expected_seq(c), change_done);
	buf_deinit(&header);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The descriptions of objects, and the routes that list, show and remove objects. */
#include "object.h"

#include <stdlib.h>

enum { STORED_NAME_BYTES_MAX = 1024 };

void *object_open(struct web_call *c, size_t state_bytes, void (*deinit)(void *state))
{
	ASSERT(state_bytes >= sizeof(struct object_call));
	struct object_call *o = store_open(c, STORE_OBJECTS, state_bytes, deinit);
	if (!o) return NULL;
	buf_append_str(&o->name, web_text(c, "name"));
	if (o->name.n <= STORED_NAME_BYTES_MAX) return o;
	web_fail(c, 400, "the name of an object has at most %d bytes", STORED_NAME_BYTES_MAX);
	return NULL;
}

void object_deinit(void *state)
{
	struct object_call *o = state;
	buf_deinit(&o->name);
	json_decref(o->description);
	EVP_MD_CTX_free(o->digest);
	store_deinit(&o->store);
}

/* The clients use the alphabet for URLs, with padding. */
void object_digest_add(struct object_call *o, struct slice chunk)
{
	if (!o->digest) {
		o->digest = EVP_MD_CTX_new();
		bool has_begun = o->digest && EVP_DigestInit_ex(o->digest, EVP_sha256(), NULL);
		ASSERT(has_begun);
	}
	bool is_added = EVP_DigestUpdate(o->digest, chunk.p, chunk.n);
	ASSERT(is_added);
}

void object_digest_print(struct object_call *o, struct buf *to)
{
	uint8_t sum[EVP_MAX_MD_SIZE];
	unsigned bytes = 0;
	object_digest_add(o, SLICE(""));
	bool has_ended = EVP_DigestFinal_ex(o->digest, sum, &bytes);
	ASSERT(has_ended);
	buf_append_str(to, "SHA-256=");
	padded_base64url_encode(to, slice_of(sum, bytes));
}

/* ---- descriptions ---- */

/* Returns NULL for a deleted object, and for a message that is no description. */
static json_t *description_load(const struct store_msg *m)
{
	struct js_error why;
	json_t *description = m ? js_json_load_with_text(m->payload, &why) : NULL;
	if (!json_get_flag(description, "deleted")) return description;
	json_decref(description);
	return NULL;
}

static void description_subject(struct object_call *o)
{
	store_subject_begin(&o->store, ".M.");
	store_entry_subject(STORE_OBJECTS, &o->store.subject, buf_slice(&o->name));
}

static void description_read_done(struct web_call *c, const struct store_msg *m)
{
	struct object_call *o = c->state;
	json_decref(o->description);
	o->description = description_load(m);
	o->seq = m ? m->seq : 0;
	o->time_ns = m ? m->time_ns : 0;
	o->then(c);
}

void object_find_description(struct object_call *o, web_handler_fn *then)
{
	o->then = then;
	description_subject(o);
	store_read(&o->store, STORE_LAST, 0, description_read_done);
}

bool object_fail_missing(struct object_call *o)
{
	if (o->description) return false;
	web_fail(
		o->store.call, 404, "the object store %s has no object %s", buf_str(&o->store.name), buf_str(&o->name));
	return true;
}

void object_write_description(struct object_call *o, json_t *description, store_written_fn *then)
{
	struct buf header = { 0 };
	char *text = json_dumps(description, JSON_COMPACT);
	header_start(&header, 0, NULL);
	(void)header_append(&header, SLICE("Nats-Rollup"), SLICE("sub"));
	description_subject(o);
	store_write(&o->store, &header, slice_of_str(text), o->seq, then);
	free(text);
	buf_deinit(&header);
}

/* Any writer of the store chooses the id. With a wildcard, it would name the chunks of other objects. */
bool object_chunk_subject(struct object_call *o, json_t *description)
{
	store_subject_begin(&o->store, ".C.");
	buf_append_str(&o->store.subject, json_get_text(description, "nuid"));
	return subject_is_literal(buf_slice(&o->store.subject));
}

static void purge_answered(struct web_call *c, json_t *answer, size_t tag)
{
	(void)answer;
	(void)tag;
	((struct object_call *)c->state)->then(c);
}

void object_purge_chunks(struct object_call *o, web_handler_fn *then)
{
	struct store *s = &o->store;
	o->then = then;
	if (object_chunk_subject(o, o->description))
		web_api_try(s->call, purge_answered, 0, json_pack("{s:s}", "filter", buf_str(&s->subject)),
			"STREAM.PURGE.%s", buf_str(&s->stream));
	else
		then(s->call);
}

/* Appends the members. */
static void description_print(struct buf *to, struct slice name, json_t *description, int64_t time_ns)
{
	json_put_text(to, "name", name);
	json_put_str(to, "description", json_get_text(description, "description"));
	json_put_i64(to, "size", json_get_number(description, "size"));
	json_put_i64(to, "chunks", json_get_number(description, "chunks"));
	json_put_str(to, "digest", json_get_text(description, "digest"));
	json_put_time(to, "time", time_ns);
	if (!json_get_text(description, "options.link.bucket")[0]) {
		json_put_raw(to, "link", SLICE("null"));
		return;
	}
	json_begin_object(to, "link");
	json_put_str(to, "bucket", json_get_text(description, "options.link.bucket"));
	json_put_str(to, "name", json_get_text(description, "options.link.name"));
	json_end_object(to);
}

void object_reply(struct object_call *o, unsigned status)
{
	struct buf answer = { 0 };
	json_begin(&answer);
	description_print(&answer, buf_slice(&o->name), o->description, o->time_ns);
	json_end_object(&answer);
	web_reply_text(o->store.call, status, buf_slice(&answer));
	buf_deinit(&answer);
}

/* ---- routes ---- */

static bool listed_print(struct web_call *c, struct buf *to, struct slice name, const struct store_msg *m)
{
	json_t *description = description_load(m);
	(void)c;
	if (!description) return false;
	json_begin_object(to, NULL);
	description_print(to, name, description, m->time_ns);
	json_end_object(to);
	json_decref(description);
	return true;
}

void rest_objects_list(struct web_call *c)
{
	static const struct store_page_ops ops = { "objects", listed_print };
	store_page(c, STORE_OBJECTS, ".M.", ">", &ops);
}

static void info_found(struct web_call *c)
{
	if (!object_fail_missing(c->state)) object_reply(c->state, 200);
}

void rest_object_info(struct web_call *c)
{
	struct object_call *o = object_open(c, sizeof *o, object_deinit);
	if (o) object_find_description(o, info_found);
}

static web_handler_fn remove_found;

static void remove_reply(struct web_call *c) { web_reply(c, json_pack("{s:b}", "success", true)); }

static void remove_written(struct web_call *c, uint64_t seq)
{
	if (seq)
		object_purge_chunks(c->state, remove_reply);
	else
		object_find_description(c->state, remove_found); /* it was replaced meanwhile */
}

static void remove_found(struct web_call *c)
{
	struct object_call *o = c->state;
	if (object_fail_missing(o)) return;
	json_field_set(o->description, "deleted", json_true());
	json_field_set(o->description, "size", json_integer(0));
	json_field_set(o->description, "chunks", json_integer(0));
	(void)json_object_del(o->description, "digest");
	object_write_description(o, o->description, remove_written);
}

void rest_object_remove(struct web_call *c)
{
	struct object_call *o = object_open(c, sizeof *o, object_deinit);
	if (o) object_find_description(o, remove_found);
}

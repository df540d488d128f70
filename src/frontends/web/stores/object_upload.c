/* SPDX-License-Identifier: Apache-2.0 */
/* The upload of an object: chunks under a new id, then the description, then the removal of the old chunks. Until the
 * description is stored, readers get the old object. */
#include "object.h"

#include "thebes/quota_payer.h"

enum { CHUNKS_IN_FLIGHT_MAX = 8, CHUNK_BYTES = 128 * 1024, OBJECT_ID_BYTES = 11 };

struct chunk_write {
	struct local_call request;
	struct upload *upload;
};

struct upload {
	struct object_call object;
	json_t *description; /* owned, of the new object */
	struct buf input;    /* received, and not yet sent */
	size_t chunk_bytes, in_flight;
	uint64_t bytes, chunks;
	bool has_all_input;
	bool waits_for_quota;
	struct chunk_write writes[CHUNKS_IN_FLIGHT_MAX];
	/* The chunks are removed if the call ends while this is set. */
	bool has_loose_chunks;
	struct local_clients *locals; /* borrowed */
	struct auth_session user;     /* a copy */
};

static void purge_ignore(struct local_call *q, enum err result, const struct local_msg *answer)
{
	(void)q;
	(void)result;
	(void)answer;
}

/* Nobody waits for the answer. The request follows the chunks that are still on their way. */
static void upload_purge_loose_chunks(struct upload *u)
{
	struct store *s = &u->object.store;
	struct local_client client = { 0 };
	struct local_call request = { .done = purge_ignore, .timeout_ns = WEB_TIMEOUT_NS };
	struct buf subject = { 0 }, body = { 0 };
	bool has_subject = object_chunk_subject(&u->object, u->description);
	ASSERT(has_subject);
	buf_printf(&subject, "$JS.API.STREAM.PURGE.%s", buf_str(&s->stream));
	json_begin(&body);
	json_put_text(&body, "filter", buf_slice(&s->subject));
	json_end_object(&body);
	local_open(&client, u->locals, &u->user);
	struct local_msg m = { .subject = buf_slice(&subject), .payload = buf_slice(&body) };
	if (local_request(&client, &request, &m) == OK) local_call_cancel(&request);
	local_close(&client);
	buf_deinit(&subject);
	buf_deinit(&body);
}

static void upload_deinit(void *state)
{
	struct upload *u = state;
	if (u->has_loose_chunks) upload_purge_loose_chunks(u);
	if (u->locals) auth_session_release(&u->user);
	json_decref(u->description);
	buf_deinit(&u->input);
	object_deinit(&u->object);
}

/* ---- the description ---- */

static web_handler_fn upload_describe;

static void upload_reply(struct web_call *c)
{
	struct upload *u = c->state;
	json_decref(u->object.description);
	u->object.description = json_incref(u->description);
	u->object.time_ns = io_wall_ns(c->parts->io);
	object_reply(&u->object, 201);
}

static void upload_described(struct web_call *c, uint64_t seq)
{
	struct upload *u = c->state;
	u->has_loose_chunks = seq == 0;
	if (seq)
		object_purge_chunks(&u->object, upload_reply);
	else
		object_find_description(&u->object, upload_describe); /* another upload ended meanwhile */
}

static void upload_describe(struct web_call *c)
{
	struct upload *u = c->state;
	u->has_loose_chunks = false; /* without an answer, the description may be stored all the same */
	object_write_description(&u->object, u->description, upload_described);
}

static void upload_finish(struct upload *u)
{
	struct buf digest = { 0 };
	object_digest_print(&u->object, &digest);
	json_field_set(u->description, "digest", json_string(buf_str(&digest)));
	json_field_set(u->description, "size", json_integer((json_int_t)u->bytes));
	json_field_set(u->description, "chunks", json_integer((json_int_t)u->chunks));
	buf_deinit(&digest);
	object_find_description(&u->object, upload_describe);
}

/* ---- chunks ---- */

static void upload_continue(struct upload *u);

static void chunk_written(struct local_call *q, enum err result, const struct local_msg *answer)
{
	struct upload *u = CONTAINER_OF(q, struct chunk_write, request)->upload;
	ASSERT(u->in_flight > 0);
	u->in_flight--;
	if (store_written_seq(&u->object.store, result, answer)) upload_continue(u);
}

/* Returns false if it has ended the call. */
static bool chunk_send(struct upload *u, struct slice chunk)
{
	struct store *s = &u->object.store;
	struct chunk_write *w = u->writes;
	while (local_call_is_pending(&w->request)) w++;
	ASSERT(w < u->writes + CHUNKS_IN_FLIGHT_MAX);
	*w = (struct chunk_write) { .request = { .done = chunk_written, .timeout_ns = WEB_TIMEOUT_NS }, .upload = u };
	struct local_msg m = { .subject = buf_slice(&s->subject), .payload = chunk };
	enum err e = local_request(&s->call->client, &w->request, &m);
	if (e != OK) {
		web_fail_local(s->call, e, m.subject);
		return false;
	}
	object_digest_add(&u->object, chunk);
	u->has_loose_chunks = true;
	u->bytes += chunk.n;
	u->chunks++;
	u->in_flight++;
	return true;
}

static void upload_resume(struct web_call *c)
{
	struct upload *u = c->state;
	u->waits_for_quota = false;
	upload_continue(u);
}

/* An upload that has begun is slowed down, because a refusal would discard its chunks. */
static void upload_pay(struct upload *u, size_t bytes)
{
	struct web_call *c = u->object.store.call;
	const uint64_t wait_ns = quota_admit_request(&c->client.session, 1, u->object.store.subject.n + bytes).ns;
	if (wait_ns == 0) return;
	u->waits_for_quota = true;
	web_body_pause(c, true);
	web_after(c, u64_min(wait_ns, SECONDS(1)), upload_resume); /* the quota may be raised meanwhile */
}

static void upload_continue(struct upload *u)
{
	struct web_call *c = u->object.store.call;
	if (u->waits_for_quota) return;
	while (u->in_flight < CHUNKS_IN_FLIGHT_MAX && u->input.n >= (u->has_all_input ? 1 : u->chunk_bytes)) {
		struct slice chunk = slice_first(buf_slice(&u->input), u->chunk_bytes);
		upload_pay(u, chunk.n);
		if (u->waits_for_quota || !chunk_send(u, chunk)) return;
		buf_consume(&u->input, chunk.n);
	}
	if (!u->has_all_input)
		web_body_pause(c, u->input.n >= u->chunk_bytes);
	else if (u->in_flight == 0)
		upload_finish(u);
}

static void upload_receive(struct web_call *c, struct slice part, bool is_last)
{
	struct upload *u = c->state;
	buf_append_slice(&u->input, part);
	u->has_all_input = is_last;
	if (u->chunk_bytes) upload_continue(u);
}

static void upload_store_found(struct web_call *c, json_t *info, size_t tag)
{
	struct upload *u = c->state;
	(void)tag;
	if (store_fail_answer(&u->object.store, info)) return;
	long long bytes_max = json_get_number(info, "config.max_msg_size");
	u->chunk_bytes = size_min(CHUNK_BYTES, web_payload_bytes_max(c));
	if (bytes_max > 0) u->chunk_bytes = size_min(u->chunk_bytes, (size_t)bytes_max);
	json_field_set(u->description, "options", json_pack("{s:I}", "max_chunk_size", (json_int_t)u->chunk_bytes));
	bool has_subject = object_chunk_subject(&u->object, u->description);
	ASSERT(has_subject);
	upload_continue(u);
}

void rest_object_upload(struct web_call *c)
{
	struct upload *u = object_open(c, sizeof *u, upload_deinit);
	if (!u || !web_admit_messages(c, 1, 0)) return; /* its description */
	struct store *s = &u->object.store;
	uint8_t random[OBJECT_ID_BYTES];
	struct buf id = { 0 };
	io_random(c->parts->io, random, sizeof random);
	hex_encode(&id, slice_of(random, sizeof random));
	/* Clients take the time from the message, and expect Go's zero time here. */
	u->description = json_pack("{s:s,s:s,s:s,s:s,s:s}", "name", buf_str(&u->object.name), "description",
		web_text(c, "description"), "bucket", buf_str(&s->name), "nuid", buf_str(&id), "mtime",
		"0001-01-01T00:00:00Z");
	buf_deinit(&id);
	u->locals = c->parts->locals;
	auth_session_copy(&u->user, &c->client.session);
	web_body_read(c, upload_receive);
	web_body_pause(c, true);
	web_api_try(c, upload_store_found, 0, NULL, "STREAM.INFO.%s", buf_str(&s->stream));
}

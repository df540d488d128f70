/* SPDX-License-Identifier: Apache-2.0 */
/* Buckets and object stores as a whole: their names, and the routes that list, create, show and remove them. */
#include "store.h"

#include "thebes/create_only.h"
#include "thebes/station_loss.h"
#include "thebes/station_requests.h"

static const struct {
	const char *noun, *parameter, *member;
} kinds[] = {
	[STORE_BUCKET] = { "bucket", "bucket", "buckets" },
	[STORE_OBJECTS] = { "object store", "store", "object_stores" },
};

const char *store_noun(enum store_kind kind) { return kinds[kind].noun; }

bool store_set_name(struct store *s, struct slice name)
{
	if (!store_name_is_valid(name)) return false;
	buf_clear(&s->name);
	buf_append_slice(&s->name, name);
	buf_clear(&s->stream);
	buf_printf(&s->stream, "%s%.*s", store_stream_prefix(s->kind), SLICE_FMT(name));
	s->lacks_direct_get = false;
	return true;
}

void store_subject_begin(struct store *s, const char *infix)
{
	buf_clear(&s->subject);
	buf_printf(&s->subject, "%s%s%s", store_subject_prefix(s->kind), buf_str(&s->name), infix);
}

void store_deinit(void *state)
{
	struct store *s = state;
	buf_deinit(&s->name);
	buf_deinit(&s->stream);
	buf_deinit(&s->subject);
}

static void *store_open_named(
	struct web_call *c, enum store_kind kind, const char *name, size_t state_bytes, void (*deinit)(void *state))
{
	ASSERT(state_bytes >= sizeof(struct store));
	struct store *s = web_state(c, state_bytes, deinit);
	s->call = c;
	s->kind = kind;
	if (store_set_name(s, slice_of_str(name))) return s;
	web_fail(c, 400, "the name of the %s must be at most %d letters, digits, - and _", kinds[kind].noun,
		STORE_NAME_BYTES_MAX);
	return NULL;
}

void *store_open(struct web_call *c, enum store_kind kind, size_t state_bytes, void (*deinit)(void *state))
{
	return store_open_named(c, kind, web_text(c, kinds[kind].parameter), state_bytes, deinit);
}

bool store_fail_answer(struct store *s, json_t *answer)
{
	if (!reply_is_error(answer, JS_STREAM_NOT_FOUND)) return web_fail_answer(s->call, answer);
	web_fail(s->call, 404, "there is no %s %s", kinds[s->kind].noun, buf_str(&s->name));
	return true;
}

/* ---- one store ---- */

static json_t *store_report_new(const struct web_call *c, enum store_kind kind, json_t *info)
{
	json_t *store = store_describe(kind, info);
	web_mark_read_only(c, store, json_get_text(info, "config.name"));
	return store;
}

static void store_answered(struct web_call *c, json_t *answer, size_t tag)
{
	struct store *s = c->state;
	(void)tag;
	if (store_fail_answer(s, answer)) return;
	bool has_info = json_get_field(answer, "config") != NULL;
	web_reply(c, has_info ? store_report_new(c, s->kind, answer) : json_pack("{s:b}", "success", true));
}

static void store_show(struct web_call *c, enum store_kind kind)
{
	struct store *s = store_open(c, kind, sizeof *s, store_deinit);
	if (s) web_api_try(c, store_answered, 0, NULL, "STREAM.INFO.%s", buf_str(&s->stream));
}

static void store_delete(struct web_call *c)
{
	struct store *s = c->state;
	json_t *body = web_flag(c, "accept_loss") ? json_pack("{s:b}", JS_ACCEPT_LOSS, true) : NULL;
	web_api_try(c, store_answered, 0, body, "STREAM.DELETE.%s", buf_str(&s->stream));
}

/* An empty store needs no confirmation, and a protected one refuses the deletion itself. */
static void store_delete_unconfirmed(struct web_call *c, json_t *info, size_t tag)
{
	struct store *s = c->state;
	(void)tag;
	if (store_fail_answer(s, info)) return;
	const bool is_empty = json_get_field(info, "state") && json_get_number(info, "state.messages") == 0;
	if (is_empty || config_is_protected(json_object_get(info, "config"))) {
		store_delete(c);
		return;
	}

	json_t *loss = json_object();
	loss_add_effect(loss, "removes all its %s", s->kind == STORE_BUCKET ? "keys" : "objects");
	loss_describe(loss, false);
	json_t *refusal = loss_refusal_new(buf_str(&s->name), loss);
	(void)web_fail_answer(c, refusal);
	json_decref(refusal);
}

static void store_remove(struct web_call *c, enum store_kind kind)
{
	struct store *s = store_open(c, kind, sizeof *s, store_deinit);
	struct buf subject = { 0 };
	if (!s) return;
	buf_printf(&subject, "$JS.API.STREAM.DELETE.%s", buf_str(&s->stream));
	if (!local_may_publish(&c->client, buf_slice(&subject)))
		web_fail_local(c, ERR_DENIED, buf_slice(&subject));
	else if (web_flag(c, "accept_loss"))
		store_delete(c);
	else
		web_api_try(c, store_delete_unconfirmed, 0, NULL, "STREAM.INFO.%s", buf_str(&s->stream));
	buf_deinit(&subject);
}

void rest_bucket_info(struct web_call *c) { store_show(c, STORE_BUCKET); }
void rest_bucket_remove(struct web_call *c) { store_remove(c, STORE_BUCKET); }
void rest_object_store_info(struct web_call *c) { store_show(c, STORE_OBJECTS); }
void rest_object_store_remove(struct web_call *c) { store_remove(c, STORE_OBJECTS); }

static void store_added(struct web_call *c, json_t *answer, size_t tag)
{
	struct store *s = c->state;
	struct js_error e;
	if (!reply_is_error(answer, JS_OBJECT_REVISION)) {
		store_answered(c, answer, tag);
		return;
	}
	(void)js_error_set_exists(&e, kinds[s->kind].noun, buf_slice(&s->name));
	web_fail_js(c, &e);
}

static void store_add(struct web_call *c, enum store_kind kind)
{
	struct store *s = store_open_named(c, kind, json_get_text(c->json, "name"), sizeof *s, store_deinit);
	if (!s) return;
	json_t *config = store_config_new(kind, buf_str(&s->name), c->json);
	if (json_get_flag(c->json, CREATE_ONLY_KEY)) json_field_set(config, JS_CREATE_ONLY, json_true());
	web_api_try(c, store_added, 0, config, "STREAM.CREATE.%s", buf_str(&s->stream));
}

void rest_bucket_add(struct web_call *c) { store_add(c, STORE_BUCKET); }
void rest_object_store_add(struct web_call *c) { store_add(c, STORE_OBJECTS); }

/* ---- the list ---- */

struct store_list {
	enum store_kind kind;
	uint64_t names_seen, total;
	size_t waiting; /* requests */
	json_t *page;   /* owned; an element is null until its answer */
};

static void list_deinit(void *state) { json_decref(((struct store_list *)state)->page); }

static void list_end_request(struct web_call *c)
{
	struct store_list *l = c->state;
	ASSERT(l->waiting > 0);
	if (--l->waiting) return;
	for (size_t i = json_array_size(l->page); i-- > 0;) {
		if (!json_is_null(json_array_get(l->page, i))) continue;
		(void)json_array_remove(l->page, i);
		l->total--;
	}
	web_reply(c, json_pack("{s:O,s:I,s:I}", kinds[l->kind].member, l->page, "total", (json_int_t)l->total, "offset",
			     (json_int_t)web_number(c, "offset")));
}

/* A store without a leader, or in doubt, must not hide the others: it is listed with its error. */
static void list_info_answered(struct web_call *c, json_t *info, size_t index)
{
	struct store_list *l = c->state;
	json_t *row = json_array_get(l->page, index);
	if (reply_is_error(info, JS_STREAM_NOT_FOUND))
		(void)json_array_set_new(l->page, index, json_null());
	else if (json_get_field(info, "error"))
		json_field_set(row, "error", json_string(json_get_text(info, "error.description")));
	else
		(void)json_array_set_new(l->page, index, store_report_new(c, l->kind, info));
	list_end_request(c);
}

static void list_consider(struct web_call *c, const char *stream)
{
	struct store_list *l = c->state;
	const char *name = store_name_of_stream(l->kind, stream);
	if (!name || !strcasestr(name, web_text(c, "search"))) return;
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.STREAM.INFO.%s", stream);
	bool is_visible = local_may_publish(&c->client, buf_slice(&subject));
	buf_deinit(&subject);
	if (!is_visible) return;
	size_t index = json_array_size(l->page);
	if (l->total++ < web_number(c, "offset") || index == web_number(c, "limit")) return;
	(void)json_array_append_new(l->page, json_pack("{s:s}", "name", name));
	l->waiting++;
	web_api_try(c, list_info_answered, index, NULL, "STREAM.INFO.%s", stream);
}

static void list_names_answered(struct web_call *c, json_t *answer)
{
	struct store_list *l = c->state;
	json_t *names = json_object_get(answer, "streams");
	for (size_t i = 0; i < json_array_size(names); i++)
		list_consider(c, json_string_value(json_array_get(names, i)));
	l->names_seen += json_array_size(names);
	if (json_array_size(names) && l->names_seen < (uint64_t)json_get_number(answer, "total"))
		web_api(c, list_names_answered, json_pack("{s:I}", "offset", (json_int_t)l->names_seen),
			"STREAM.NAMES");
	else
		list_end_request(c);
}

static void list_start(struct web_call *c, enum store_kind kind)
{
	struct store_list *l = web_state(c, sizeof *l, list_deinit);
	*l = (struct store_list) { .kind = kind, .waiting = 1, .page = json_array() };
	web_api(c, list_names_answered, NULL, "STREAM.NAMES");
}

void rest_buckets_list(struct web_call *c) { list_start(c, STORE_BUCKET); }
void rest_object_stores_list(struct web_call *c) { list_start(c, STORE_OBJECTS); }

/* SPDX-License-Identifier: Apache-2.0 */
/* The requests under $JS.API.THEBES.TAG. The name of the tag is in api_request.stream. OBJECT.DELETE removes one. */
#include "tag_internal.h"

#include "thebes/api_cluster.h"
#include "thebes/api_handlers.h"
#include "thebes/api_rights.h"
#include "thebes/auth_sender.h"
#include "thebes/create_only.h"
#include "thebes/json_writer.h"
#include "thebes/stored_user.h"

enum { TAGS_PAGE_BYTES = 256 * 1024 };

bool api_rights_tags(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct sink_origin origin = sink_origin(q->msg->from);
	if (!sender_is_management(origin)) return js_error_set(e, JS_OBJECT_DENIED, "a management user");
	rights->sender.name = origin.user;
	return true;
}

static struct tag_scope request_scope(const struct api_request *r)
{
	return (struct tag_scope) { r->api->stations, r->api->catalogue, r->account->name };
}

/* Appends the name as a tag stores it: in lower case, unless a stream or a user has just this spelling. */
static void target_name_print(struct buf *b, const struct api_request *r, enum tag_target target, struct slice name)
{
	const struct tag_scope scope = request_scope(r);
	const bool is_exact = target == TAG_STATION ? catalogue_find(scope.catalogue, scope.account, name) != NULL
						    : target == TAG_USER && tag_target_exists(&scope, target, name);
	for (size_t i = 0; i < name.n; i++)
		buf_append_byte(b, !is_exact && name.p[i] >= 'A' && name.p[i] <= 'Z' ? name.p[i] | 0x20 : name.p[i]);
}

/* Prints the members of a tag, without the names that do not exist. */
static void tag_print(struct buf *b, const struct api_request *r, struct slice name, json_t *fields)
{
	const struct tag_scope scope = request_scope(r);
	json_put_text(b, "name", name);
	json_put_str(b, "color", json_get_field(fields, "color") ? json_get_text(fields, "color") : TAG_DEFAULT_COLOR);
	for (enum tag_target t = 0; t < TAG_TARGET_COUNT; t++) {
		const json_t *list = json_object_get(fields, tag_target_lists[t]);
		json_begin_array(b, tag_target_lists[t]);
		for (size_t i = 0; i < json_array_size(list); i++)
			if (tag_target_exists(&scope, t, json_slice(json_array_get(list, i))))
				json_put_text(b, NULL, json_slice(json_array_get(list, i)));
		json_end_array(b);
	}
}

/* ---- listing ---- */

static bool tag_is_on_all(const json_t *fields, const struct buf wanted[TAG_TARGET_COUNT])
{
	for (enum tag_target t = 0; t < TAG_TARGET_COUNT; t++)
		if (wanted[t].n &&
			tag_list_find(json_object_get(fields, tag_target_lists[t]), buf_slice(&wanted[t])) < 0)
			return false;
	return true;
}

void api_tag_list(struct api_request *r)
{
	struct slice names[TAG_TARGET_COUNT] = { 0 };
	struct buf wanted[TAG_TARGET_COUNT] = { 0 }, b = { 0 };
	uint64_t offset = 0, total = 0;
	const struct js_param params[] = { { "offset", JS_OFFSET, &offset },
		{ "station", JS_TEXT, &names[TAG_STATION] }, { "schema", JS_TEXT, &names[TAG_SCHEMA] },
		{ "user", JS_TEXT, &names[TAG_USER] } };
	json_t *root;
	size_t count;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	for (enum tag_target t = 0; t < TAG_TARGET_COUNT; t++) target_name_print(&wanted[t], r, t, names[t]);
	json_decref(root);
	const struct object **all = objects_list(r->api->catalogue, SLICE(TAG_KIND), r->account->name, &count);
	json_put_u64(&b, "offset", offset);
	json_begin_array(&b, "tags");
	for (size_t i = 0; i < count; i++) {
		json_t *fields = tag_fields_load(all[i]);
		if (tag_is_on_all(fields, wanted) && total++ >= offset && b.n < TAGS_PAGE_BYTES) {
			json_begin_object(&b, NULL);
			tag_print(&b, r, all[i]->name, fields);
			json_end_object(&b);
		}
		json_decref(fields);
	}
	json_end_array(&b);
	json_put_u64(&b, "total", total);
	for (enum tag_target t = 0; t < TAG_TARGET_COUNT; t++) buf_deinit(&wanted[t]);
	mem_free(all);
	api_answer_message(r, &b); /* an audit's receivers may lack the right */
}

/* ---- attaching and detaching ---- */

struct tag_change {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	json_t *fields;                 /* owned */
	struct object_req req;
};

static void tag_change_free(struct api_extension *x)
{
	struct tag_change *c = CONTAINER_OF(x, struct tag_change, extension);
	json_decref(c->fields);
	mem_free(c);
}

static void tag_change_answer(struct api_request *r)
{
	struct buf b = { 0 };
	tag_print(&b, r, slice_of_str(r->stream), CONTAINER_OF(r->extension, struct tag_change, extension)->fields);
	mem_free(r->audited);
	r->audited = NULL;
	api_answer(r, &b);
}

static void tag_change_done(struct object_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct tag_change, req)->request;
	r->error = q->error;
	if (q->result == OK)
		api_after_spread(r, tag_change_answer);
	else if (q->result == ERR_INVALID)
		api_fail(r);
	else if (q->result == ERR_UNKNOWN_OUTCOME || q->result == ERR_CLOSED)
		api_drop(r);
	else
		api_refuse_err(r, q->result);
}

/* Returns false with r->error set. */
static bool tag_change_list(
	struct api_request *r, json_t *fields, enum tag_target t, const json_t *names, bool attaches)
{
	const struct tag_scope scope = request_scope(r);
	struct buf name = { 0 };
	bool is_good = true;
	if (!json_object_get(fields, tag_target_lists[t])) json_field_set(fields, tag_target_lists[t], json_array());
	json_t *list = json_object_get(fields, tag_target_lists[t]);
	for (size_t i = 0; is_good && i < json_array_size(names); i++, buf_clear(&name)) {
		target_name_print(&name, r, t, json_slice(json_array_get(names, i)));
		const ptrdiff_t at = tag_list_find(list, buf_slice(&name));
		if (at >= 0 && !attaches)
			(void)json_array_remove(list, (size_t)at);
		else if (!tag_target_exists(&scope, t, buf_slice(&name)))
			is_good = js_error_set(&r->error, JS_OBJECT_INVALID, "there is no %s %.200s",
				tag_target_words[t], buf_str(&name));
		else if (at < 0 && attaches)
			(void)json_array_append_new(list, json_stringn((const char *)name.p, name.n));
	}
	if (json_array_size(list) == 0) (void)json_object_del(fields, tag_target_lists[t]);
	buf_deinit(&name);
	return is_good;
}

/* The body has the form of a tag's fields. */
static void tag_change(struct api_request *r, bool attaches)
{
	const struct slice name = slice_of_str(r->stream);
	const struct object *old = object_find(r->api->catalogue, SLICE(TAG_KIND), r->account->name, name);
	struct tag_change *c = NEW(struct tag_change);
	*c = (struct tag_change) { .extension.free = tag_change_free,
		.request = r,
		.fields = tag_fields_load(old),
		.req.done = tag_change_done };
	r->extension = &c->extension;
	json_t *body = js_json_load(r->body.n ? buf_slice(&r->body) : SLICE("{}"), &r->error);
	const bool is_taken = old && json_get_flag(body, CREATE_ONLY_KEY);
	(void)json_object_del(body, CREATE_ONLY_KEY);
	if (is_taken) (void)js_error_set_exists(&r->error, "tag", name);
	bool is_good = body && !is_taken && tag_check(name, body, &r->error) &&
		       (old || attaches || js_error_set(&r->error, JS_OBJECT_NOT_FOUND, NULL));
	if (is_good && json_object_get(body, "color"))
		(void)json_object_set(c->fields, "color", json_object_get(body, "color"));
	for (enum tag_target t = 0; is_good && t < TAG_TARGET_COUNT; t++)
		is_good = tag_change_list(r, c->fields, t, json_object_get(body, tag_target_lists[t]), attaches);
	json_decref(body);
	if (is_good)
		tag_put(r->api->catalogue,
			(struct object_change) { SLICE(TAG_KIND), r->account->name, name, SLICE_NULL,
				buf_slice(&r->sender), old ? old->revision : 0 },
			c->fields, &c->req);
	else
		api_fail(r);
}

void api_tag_attach(struct api_request *r) { tag_change(r, true); }
void api_tag_detach(struct api_request *r) { tag_change(r, false); }

/* SPDX-License-Identifier: Apache-2.0 */
/* Refuses the requests that would change the read-only parts of a region. Consumers and publishes are refused by
 * their stream. */
#include "region_internal.h"

#include "thebes/requests/region.h"

static bool row_is_one_of(const struct api_request *r, const char *const *subjects)
{
	for (; *subjects; subjects++)
		if (strcmp(r->row->subject, *subjects) == 0) return true;
	return false;
}

/* A copy that could not open the secrets of a connector or an alert gets them by such a put. */
static bool put_changes_only_secrets(const struct api_request *r, const struct object *o)
{
	const struct object_kind *kind = object_kind_find(r->api->catalogue, o->kind);
	json_t *body = region_json_load(buf_slice(&r->body)), *stored = region_json_load(o->json), *value;
	json_t *fields = json_object_get(body, "fields");
	const char *key;
	void *next;
	json_object_foreach_safe(fields, next, key, value)
	{
		if (object_kind_has_secret(kind, slice_of_str(key))) (void)json_object_del(fields, key);
	}
	const bool is_equal = *kind->secrets && json_equal(fields, stored);
	json_decref(body);
	json_decref(stored);
	return is_equal;
}

static bool request_changes_shared_definition(const struct api_request *r)
{
	static const char *const of_flow[] = { "THEBES.FLOW.ADD", "THEBES.FLOW.SET", "THEBES.FLOW.RECOPY",
		"THEBES.FLOW.DELETE", NULL };
	static const char *const of_function[] = { "THEBES.FUNCTION.ADD", "THEBES.FUNCTION.ACTIVATE",
		"THEBES.FUNCTION.DELETE", NULL };
	static const char *const of_tag[] = { "THEBES.TAG.ATTACH", "THEBES.TAG.DETACH", NULL };
	static const char *const of_any[] = { "THEBES.OBJECT.PUT", "THEBES.OBJECT.DELETE", NULL };
	struct object id = { .account = r->account->name, .name = slice_of_str(r->stream) };
	if (row_is_one_of(r, of_flow)) id.kind = SLICE("flow");
	if (row_is_one_of(r, of_function)) id.kind = SLICE("function");
	if (row_is_one_of(r, of_tag)) id.kind = SLICE("tag");
	if (row_is_one_of(r, of_any)) {
		id.kind = slice_of_str(r->stream);
		id.name = slice_of_str(r->consumer);
	}
	if (id.kind.n == 0) return false;
	const struct object *o = object_find(r->api->catalogue, id.kind, id.account, id.name);
	if (!definition_is_on_standby(r->api->catalogue, o ? o : &id)) return false;
	return !o || strcmp(r->row->subject, of_any[0]) != 0 || !put_changes_only_secrets(r, o);
}

bool api_region_refuses(struct api_request *r)
{
	static const char *const of_stream[] = { "STREAM.CREATE", "STREAM.UPDATE", "STREAM.DELETE", "STREAM.PURGE",
		"STREAM.RESTORE", "STREAM.MSG.DELETE", "THEBES.SCHEDULE.CANCEL", "THEBES.SCHEDULE.SET", "SCHEMA.ATTACH",
		"SCHEMA.DETACH", "DLS.COPY", "DLS.REJECT", "THEBES.JOB.CANCEL", "THEBES.JOB.RETRY", "THEBES.JOB.REMOVE",
		NULL };
	static const char *const of_group[] = { "DLS.RESEND", "DLS.DROP", "DLS.REFUSE", NULL };
	static const char *const of_account[] = { "SCHEMA.ADD", "SCHEMA.ACTIVATE", "SCHEMA.DELETE", "USER.ADD",
		"USER.UPDATE", "USER.PASSWORD", "USER.DELETE", "THEBES.QUOTA.SET", "THEBES.QUOTA.DELETE", NULL };
	const struct catalogue *catalogue = r->api->catalogue;
	const struct slice account = r->account->name, stream = slice_of_str(r->stream);
	bool is_refused = false;
	if (!object_find(catalogue, SLICE(REGION_KIND), account, SLICE(REGION_NAME))) return false;
	if (row_is_one_of(r, of_group))
		r->is_read_only = region_is_read_only(r->api->stations, catalogue, account, stream);
	else if (row_is_one_of(r, of_account))
		is_refused = region_is_read_only(r->api->stations, catalogue, account, SLICE_NULL);
	else if (row_is_one_of(r, of_stream))
		is_refused = region_is_read_only(r->api->stations, catalogue, account, stream);
	else
		is_refused = request_changes_shared_definition(r);
	if (!is_refused) return false;
	if (r->body.n) explicit_bzero(r->body.p, r->body.n); /* it may have a password */
	buf_clear(&r->body);
	api_refuse(r, JS_REGION_READ_ONLY, NULL);
	return true;
}

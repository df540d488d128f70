/* SPDX-License-Identifier: Apache-2.0 */
/* After a switch, the functions, connectors, flows, alerts and tags of an account must continue in the other region,
 * and must not run in both. So the controller copies these definitions from the origin, and marks each on both sides.
 * It takes one at a time, and each step is a pass:
 *
 *   fetch ─> check ─> the origin marks it ─> this side marks it ─> put ─> the sharing record gets its version
 *
 * A definition that cannot be stored here is not marked, and keeps running in the other region after a switch. It does not
 * hold a switch up; the status names it. */
#include "controller.h"

#include "thebes/api_secrets.h"
#include "thebes/auth_principal.h"

/* controller.objects.progress has an entry for each "KIND.NAME", with these members:
 *   version   of the origin's object
 *   answer    to OBJECT, until the entry is done
 *   secrets   their names at the origin
 *   replaces  the revision of this region's object before the put; 0: there was none
 *   done, refusal */
static json_t *progress_find(const struct controller *ctl, const struct object *id, struct buf *key)
{
	buf_clear(key);
	buf_printf(key, "%.*s.%.*s", SLICE_FMT(id->kind), SLICE_FMT(id->name));
	return json_object_get(ctl->objects.progress, buf_str(key));
}

static void progress_end(json_t *entry, const char *refusal /* may be NULL */)
{
	(void)json_object_del(entry, "answer");
	json_field_set(entry, "done", json_true());
	if (refusal) json_field_set(entry, "refusal", json_string_nocheck(refusal));
}

static json_t *controller_listed(const struct controller *ctl, struct slice kind, struct slice name)
{
	json_t *of_kind = json_object_getn(json_object_get(ctl->origin, "objects"), (const char *)kind.p, kind.n);
	return name.n ? json_object_getn(of_kind, (const char *)name.p, name.n) : NULL;
}

/* ---- fetching ---- */

void controller_on_object(struct region_call *q, struct slice text)
{
	struct controller *ctl = CONTAINER_OF(q, struct controller, objects.call);
	json_t *answer = region_json_load(text);
	const struct object id = { .kind = json_get_slice(answer, "kind"), .name = json_get_slice(answer, "name") };
	const uint64_t version = json_get_count(answer, "version");
	struct buf key = { 0 };
	if (version && id.kind.n && version == json_get_count(controller_listed(ctl, id.kind, id.name), "version") &&
		json_is_object(json_object_get(answer, "fields"))) {
		(void)progress_find(ctl, &id, &key);
		json_field_set(ctl->objects.progress, buf_str(&key),
			json_pack("{s:I,s:O,s:O*}", "version", (json_int_t)version, "answer", answer, "secrets",
				json_object_get(answer, "secrets")));
		controller_pass_soon(ctl);
	}
	buf_deinit(&key);
	json_decref(answer);
}

static void controller_fetch_object(struct controller *ctl, const struct object *id, bool shares)
{
	struct buf text = { 0 };
	if (ctl->objects.call.link) return;
	json_t *body = json_pack("{s:I,s:s%,s:s%,s:b,s:o}", "id", (json_int_t)ctl->state.id, "kind",
		(const char *)id->kind.p, id->kind.n, "name", (const char *)id->name.p, id->name.n, "share", shares,
		"stations", globs_to_json(buf_slice(&ctl->state.stations)));
	(void)json_dump_append(&text, body, JSON_COMPACT);
	(void)region_call(ctl->link, &ctl->objects.call, SLICE("OBJECT"), buf_slice(&text));
	json_decref(body);
	buf_deinit(&text);
}

/* ---- storing ---- */

/* An answer, with its secrets opened. */
struct fetched {
	json_t *fields;  /* borrowed from the answer */
	json_t *secrets; /* owned; NULL: it has none, or they cannot be opened */
	struct slice owner;
	bool lacks_secrets;
};

static struct fetched fetched_open(const struct controller *ctl, const struct object *id, json_t *answer)
{
	struct fetched f = { json_object_get(answer, "fields"), NULL, json_get_slice(answer, "owner"), false };
	f.secrets = api_secrets_unseal(ctl->regions->api, id, f.fields, json_get_text(answer, "sealed_secrets"));
	f.lacks_secrets = !f.secrets && json_array_size(json_object_get(answer, "secrets")) > 0;
	return f;
}

/* Without opened secrets the put keeps those that `own` has, as far as their addresses stay the same. */
static json_t *fetched_fields_new(const struct fetched *f, const struct object *own)
{
	json_t *fields = json_copy(f->fields), *old = own && f->secrets ? region_json_load(own->secrets) : NULL;
	for (void *at = json_object_iter(old); at; at = json_object_iter_next(old, at))
		json_field_set(fields, json_object_iter_key(at), json_null());
	if (f->secrets) (void)json_object_update(fields, f->secrets);
	json_decref(old);
	return fields;
}

static bool fetched_equals(const struct fetched *f, const struct object *own)
{
	json_t *fields = region_json_load(own->json), *secrets = region_json_load(own->secrets);
	const bool is_equal = json_equal(fields, f->fields) && slice_eq(own->changed_by, f->owner) &&
			      (!f->secrets || json_equal(secrets, f->secrets));
	json_decref(fields);
	json_decref(secrets);
	return is_equal;
}

static bool fetched_check(
	const struct controller *ctl, const struct fetched *f, const struct object *id, struct js_error *e)
{
	json_t *fields = fetched_fields_new(f, NULL);
	const bool is_valid = object_kind_find(ctl->regions->catalogue, id->kind)->check(id->name, fields, e);
	json_decref(fields);
	return is_valid;
}

static void controller_on_put_refused(struct controller *ctl, const struct js_error *e)
{
	json_t *entry = json_object_get(ctl->objects.progress, buf_str(&ctl->objects.putting));
	if (entry && e->id != JS_OBJECT_REVISION) progress_end(entry, e->text);
}

static void controller_put_object(
	struct controller *ctl, const struct fetched *f, const struct object *id, const struct object *own)
{
	json_t *fields = fetched_fields_new(f, own);
	struct buf text = { 0 };
	(void)json_dump_append(&text, fields, JSON_COMPACT);
	const struct object_change change = { id->kind, id->account, id->name, buf_slice(&text), f->owner,
		own ? own->revision : 0 };
	struct catalogue_req *req =
		controller_change(ctl, "%.*s %.*s is copied", SLICE_FMT(id->kind), SLICE_FMT(id->name));
	CONTAINER_OF(req, struct controller_change, req)->refused = controller_on_put_refused;
	json_field_set(progress_find(ctl, id, &ctl->objects.putting), "replaces",
		json_integer((json_int_t)change.expected_revision));
	object_put(ctl->regions->catalogue, &change, controller_object_change(req));
	explicit_bzero(text.p, text.n);
	buf_deinit(&text);
	json_decref(fields);
}

static void controller_put_sharing_record(struct controller *ctl, const struct object *o, struct sharing_record record)
{
	sharing_record_put(ctl->regions->catalogue, ctl->state.side, o, record,
		controller_object_change(controller_change(ctl, "%s", "")));
}

/* Takes the next step with a fetched definition. */
static void controller_store_object(
	struct controller *ctl, json_t *entry, const struct object *id, struct sharing_record record)
{
	const struct object *own = object_find(ctl->regions->catalogue, id->kind, id->account, id->name);
	json_t *answer = json_object_get(entry, "answer");
	struct fetched f = fetched_open(ctl, id, answer);
	const struct sharing_record last = { SHARING_SHARED, json_get_count(entry, "version"), f.lacks_secrets };
	const bool is_put =
		own && json_get_field(entry, "replaces") && own->revision != json_get_count(entry, "replaces");
	struct js_error e;
	if (f.owner.n > PRINCIPAL_BYTES_MAX) {
		progress_end(entry, "the name of its owner is too long");
	} else if (!own && record.sharing != SHARING_SHARED && !fetched_check(ctl, &f, id, &e)) {
		progress_end(entry,
			f.lacks_secrets ? "it needs its secrets: give both regions the same backup_key" : e.text);
	} else if (!json_get_flag(answer, "shared")) {
		controller_fetch_object(ctl, id, true);
	} else if (record.sharing != SHARING_SHARED) {
		controller_put_sharing_record(ctl, id, (struct sharing_record) { .sharing = SHARING_SHARED });
	} else if (!is_put && (!own || !fetched_equals(&f, own))) {
		controller_put_object(ctl, &f, id, own);
	} else if (record.version != last.version || record.lacks_secrets != last.lacks_secrets) {
		controller_put_sharing_record(ctl, id, last);
	} else {
		progress_end(entry, NULL);
	}
	json_decref(f.secrets);
}

/* The versions of a function, NAME-NUMBER, belong to the same region as the function. */
static bool controller_has_own(const struct controller *ctl, struct object id)
{
	const struct catalogue *catalogue = ctl->regions->catalogue;
	if (object_find(catalogue, id.kind, id.account, id.name) &&
		sharing_record_get(catalogue, ctl->state.side, &id).sharing != SHARING_SHARED)
		return true;
	if (!slice_eq(id.kind, SLICE("function_source"))) return false;
	while (id.name.n && id.name.p[--id.name.n] != '-') continue;
	id.kind = SLICE("function");
	return object_find(catalogue, id.kind, id.account, id.name) &&
	       sharing_record_get(catalogue, ctl->state.side, &id).sharing != SHARING_SHARED;
}

/* Returns false while it is being worked on. */
static bool controller_follow_object(struct controller *ctl, const struct object *id, json_t *listed, struct buf *key)
{
	const uint64_t version = json_get_count(listed, "version");
	json_t *entry = progress_find(ctl, id, key);
	if (entry && json_get_count(entry, "version") != version) entry = NULL;
	if (!json_get_flag(entry, "done")) {
		if (controller_has_own(ctl, *id)) return true;
		const struct sharing_record record = sharing_record_get(ctl->regions->catalogue, ctl->state.side, id);
		if (entry) {
			controller_store_object(ctl, entry, id, record);
		} else if (record.version == version && !record.lacks_secrets && json_get_flag(listed, "shared")) {
			entry = json_pack("{s:I,s:b}", "version", (json_int_t)version, "done", true);
			json_field_set(ctl->objects.progress, buf_str(key), entry);
		} else {
			controller_fetch_object(ctl, id, false);
		}
	}
	/* The description that lists it as shared also has the inbox of a flow. */
	if (!json_get_flag(listed, "shared") && !json_get_field(entry, "refusal")) ctl->is_equal = false;
	return json_get_flag(entry, "done");
}

static bool controller_follow_kind(struct controller *ctl, const char *kind)
{
	struct buf key = { 0 };
	const char *name;
	json_t *listed;
	bool is_done = true;
	json_object_foreach(json_object_get(json_object_get(ctl->origin, "objects"), kind), name, listed)
	{
		const struct object id = {
			.kind = slice_of_str(kind), .account = ctl->task->account, .name = slice_of_str(name)
		};
		if (id.name.n && id.name.n <= OBJECT_NAME_BYTES_MAX)
			is_done = controller_follow_object(ctl, &id, listed, &key);
		if (!is_done) break;
	}
	buf_deinit(&key);
	return is_done;
}

/* ---- definitions that the origin does not list ---- */

static void controller_review_kind(struct controller *ctl, const char *kind)
{
	size_t count;
	const struct object **all =
		objects_list(ctl->regions->catalogue, slice_of_str(kind), ctl->task->account, &count);
	ASSERT(json_is_object(json_object_get(ctl->origin, "objects"))); /* or all would count as unlisted */
	for (const struct object **o = all; o < all + count; o++) {
		const enum definition_sharing sharing =
			sharing_record_get(ctl->regions->catalogue, ctl->state.side, *o).sharing;
		const bool is_listed = controller_listed(ctl, (*o)->kind, (*o)->name) != NULL;
		if (sharing == SHARING_NONE && controller_request_change(ctl))
			controller_put_sharing_record(ctl, *o, (struct sharing_record) { .sharing = SHARING_OWN });
		else if (sharing == SHARING_SHARED && !is_listed &&
			 definition_is_copied(*o, buf_slice(&ctl->state.stations)) && controller_request_change(ctl))
			controller_delete_object(
				ctl, *o, controller_change(ctl, "%s %.*s is removed", kind, SLICE_FMT((*o)->name)));
	}
	mem_free(all);
}

static void controller_remove_stale_sharing_records(struct controller *ctl)
{
	size_t count;
	const struct object **records =
		objects_list(ctl->regions->catalogue, SLICE(SHARING_RECORD_KIND), ctl->task->account, &count);
	for (size_t i = 0; i < count; i++) {
		json_t *fields = region_json_load(records[i]->json);
		const struct slice kind = json_get_slice(fields, "kind"), name = json_get_slice(fields, "name");
		if (!object_find(ctl->regions->catalogue, kind, ctl->task->account, name) &&
			!controller_listed(ctl, kind, name) && controller_request_change(ctl))
			controller_delete_object(ctl, records[i], controller_change(ctl, "%s", ""));
		json_decref(fields);
	}
	mem_free(records);
}

static void controller_forget_unlisted(struct controller *ctl)
{
	const char *key;
	json_t *entry;
	void *next;
	json_object_foreach_safe(ctl->objects.progress, next, key, entry)
	{
		const struct slice text = slice_of_str(key);
		const size_t dot = (size_t)slice_find(text, '.');
		if (!controller_listed(ctl, slice_first(text, dot), slice_from(text, dot + 1)))
			(void)json_object_del(ctl->objects.progress, key);
	}
}

void controller_adjust_objects(struct controller *ctl)
{
	const uint64_t index = catalogue_index(ctl->regions->catalogue), digest = json_get_count(ctl->origin, "digest");
	const bool was_equal = ctl->is_equal, copies = json_is_object(json_object_get(ctl->origin, "objects"));
	if (ctl->objects.equal_index == index && ctl->objects.equal_digest == digest) return;
	ctl->is_equal = true;
	if (copies) controller_forget_unlisted(ctl);
	for (const char *const *kind = copied_kinds; copies && *kind; kind++) {
		if (controller_follow_kind(ctl, *kind)) continue;
		ctl->is_equal = false;
		return;
	}
	for (const char *const *kind = copied_kinds; copies && *kind; kind++) controller_review_kind(ctl, *kind);
	if (copies || ctl->state.role == REGION_PRIMARY) controller_remove_stale_sharing_records(ctl);
	ctl->objects.equal_index = ctl->is_equal ? index : 0;
	ctl->objects.equal_digest = digest;
	ctl->is_equal &= was_equal;
}

/* ---- the status ---- */

static void definition_row_print(
	struct buf *b, struct slice kind, struct slice name, const char *state, const char *why)
{
	json_begin_object(b, NULL);
	json_put_text(b, "kind", kind);
	json_put_text(b, "name", name);
	json_put_str(b, "state", state);
	if (*why) json_put_str(b, "trouble", why);
	json_end_object(b);
}

static bool object_lacks_secrets(const struct object *o, const json_t *names)
{
	json_t *secrets = json_array_size(names) ? region_json_load(o->secrets) : NULL;
	bool lacks = false;
	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		lacks |= name && !json_object_get(secrets, name);
	}
	json_decref(secrets);
	return lacks;
}

static void definition_print(struct buf *b, const struct controller *ctl, const struct object *o, struct buf *key)
{
	json_t *entry = progress_find(ctl, o, key);
	if (!definition_is_on_standby(ctl->regions->catalogue, o))
		definition_row_print(b, o->kind, o->name, "own",
			controller_listed(ctl, o->kind, o->name)
				? "the other region has another one of this name, which is not copied"
				: "");
	else if (json_get_field(entry, "refusal"))
		definition_row_print(b, o->kind, o->name, "outdated", json_get_text(entry, "refusal"));
	else if (object_lacks_secrets(o, json_object_get(entry, "secrets")))
		definition_row_print(b, o->kind, o->name, "lacks_secrets",
			"it lacks its secrets: set them here, or give both regions the same backup_key");
	else
		definition_row_print(b, o->kind, o->name, "copied", "");
}

void controller_objects_print(struct buf *b, const struct controller *ctl)
{
	struct buf key = { 0 };
	const char *name;
	json_t *entry;
	size_t count, listed = 0;
	json_begin_array(b, "definitions");
	json_object_foreach(ctl->objects.progress, name, entry)
	{
		const struct slice text = slice_of_str(name), kind = slice_first(text, (size_t)slice_find(text, '.'));
		const struct slice own = slice_from(text, kind.n + 1);
		if (json_get_field(entry, "refusal") &&
			!object_find(ctl->regions->catalogue, kind, ctl->task->account, own) &&
			listed++ < REGION_LISTED_MAX)
			definition_row_print(b, kind, own, "missing", json_get_text(entry, "refusal"));
	}
	for (const char *const *kind = copied_kinds + 1; *kind; kind++) { /* a function stands for its sources */
		const struct object **all =
			objects_list(ctl->regions->catalogue, slice_of_str(*kind), ctl->task->account, &count);
		for (size_t i = 0; i < count && listed < REGION_LISTED_MAX; i++, listed++)
			definition_print(b, ctl, all[i], &key);
		mem_free(all);
	}
	json_end_array(b);
	buf_deinit(&key);
}

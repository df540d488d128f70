/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the stored users and the schemas of an account those of its origin. */
#include "controller.h"

#include "thebes/auth_accounts.h"

bool region_check_empty(const struct regions *all, struct slice account, const struct region_state *s,
	struct slice user, struct js_error *e)
{
	size_t count, others = 0;
	if (s->id) return true;
	struct station **stations = region_stations(all->stations, account, &count);
	for (size_t i = 0; i < count; i++) others += station_is_in_region(all, stations[i], s);
	mem_free(stations);
	const struct stored_user **users = catalogue_users(all->catalogue, account, &count);
	for (size_t i = 0; i < count; i++) others += !slice_eq(users[i]->name, stored_user_name(user));
	mem_free(users);
	mem_free(catalogue_schemas(all->catalogue, account, &count));
	return others + count == 0 || js_error_set(e, JS_REGION_REFUSED,
					      "a copy would replace what the account has: remove its matching "
					      "stations, schemas and stored users");
}

/* ---- users ---- */

static bool globs_are_valid(enum station_list list, struct slice globs)
{
	for (struct slice glob; stored_user_next_glob(&globs, &glob);)
		if (!station_entry_is_valid(list, glob)) return false;
	return globs.n == 0;
}

/* A member that is missing gives the fewest rights. */
static bool user_parse(struct stored_user *out, const struct controller *ctl, const char *name, json_t *fields)
{
	*out = (struct stored_user) { .name = slice_of_str(name),
		.account = ctl->task->account,
		.hash = json_get_slice(fields, "hash"),
		.is_restricted = !json_get_flag(fields, "unrestricted"),
		.is_application = !json_get_flag(fields, "management") };
	bool is_valid = stored_user_name_is_valid(out->name) && slice_eq(stored_user_name(out->name), out->name) &&
			stored_user_hash_is_valid(out->hash) && (out->is_application || !out->is_restricted);
	for (size_t i = 0; i < STATION_LISTS; i++) {
		json_t *groups = i == STATIONS_READ ? json_object_get(fields, "read_groups") : NULL;
		out->stations[i] = json_slice(groups ? groups : json_array_get(json_object_get(fields, "stations"), i));
		is_valid &= out->stations[i].n <= 2 * (size_t)STORED_USER_GLOBS_BYTES_MAX &&
			    globs_are_valid((enum station_list)i, out->stations[i]);
	}
	return is_valid && (out->is_restricted || !out->stations[STATIONS_MANAGE].n);
}

static bool user_parse_viewer(struct stored_user *user, json_t *viewer)
{
	if (!viewer) return true;
	*user = (struct stored_user) { .name = user->name,
		.account = user->account,
		.hash = json_get_slice(viewer, "hash"),
		.is_restricted = true,
		.is_application = true,
		.view = json_get_flag(viewer, "payloads") ? AUTH_VIEW_PAYLOADS : AUTH_VIEW_METRICS,
		.view_stations = json_get_slice(viewer, "stations") };
	return stored_user_hash_is_valid(user->hash) &&
	       user->view_stations.n <= 2 * (size_t)STORED_USER_GLOBS_BYTES_MAX &&
	       globs_are_valid(STATIONS_WRITE, user->view_stations);
}

static bool user_parse_subjects(struct stored_user *user, struct slice subjects)
{
	user->subscribe = subjects;
	return subjects.n == 0 || (user->is_restricted && !user->view && stored_user_subjects_are_valid(subjects));
}

static bool user_rights_are_equal(const struct stored_user *a, const struct stored_user *b)
{
	bool are_equal =
		a->id == b->id && a->is_restricted == b->is_restricted && a->is_application == b->is_application;
	for (size_t i = 0; i < STATION_LISTS; i++) are_equal &= slice_eq(a->stations[i], b->stations[i]);
	are_equal &= slice_eq(a->subscribe, b->subscribe);
	return are_equal && a->view == b->view && slice_eq(a->view_stations, b->view_stations);
}

static void controller_change_user(
	struct controller *ctl, enum catalogue_user_change change, const struct stored_user *user)
{
	static const char *const verbs[] = { "is added", "has a new password", "is removed", "has new permissions" };
	if (!controller_request_change(ctl)) return;
	catalogue_user_change(ctl->regions->catalogue, change, user,
		controller_change(ctl, "user \"%.*s\" %s", SLICE_FMT(user->name), verbs[change - CATALOGUE_USER_ADD]));
}

/* The tasks run as one of the users, who stays. */
static bool controller_runs_as(const struct controller *ctl, const struct stored_user *user)
{
	return slice_eq(user->name, stored_user_name(auth_session_name(&ctl->task->client.session)));
}

static void controller_follow_user(struct controller *ctl, const char *name, json_t *fields)
{
	const struct auth *auth = ctl->task->stations->auth;
	const struct stored_user *own = catalogue_user_find(ctl->regions->catalogue, slice_of_str(name));
	const struct account *in_file = auth_file_user_account(auth, slice_of_str(name));
	struct stored_user user;
	const bool is_valid = user_parse(&user, ctl, name, fields) &&
			      user_parse_viewer(&user, json_object_get(fields, "viewer")) &&
			      user_parse_subjects(&user, json_get_slice(fields, "subscribe"));
	user.id = json_get_count(fields, "id");
	if (!is_valid)
		controller_note_problem(ctl, "user %.80s of the other region is invalid", name);
	else if ((own && !slice_eq(own->account, user.account)) || (in_file && in_file != ctl->task->client.account))
		controller_note_problem(ctl, "user %s is not copied, because another account has that name here", name);
	else if (!own && !auth_account_has_tenant(
				 auth, ctl->task->client.account, stored_user_tenant(user.name), &(struct slice) { 0 }))
		controller_note_problem(
			ctl, "user %s is not copied, because the account has no user of that tenant in the file", name);
	else if (!own)
		controller_change_user(ctl, CATALOGUE_USER_ADD, &user);
	else if (own->id != user.id && !slice_eq(own->hash, user.hash) && !controller_runs_as(ctl, own))
		controller_change_user(ctl, CATALOGUE_USER_DELETE, own); /* the origin has given its name to another */
	else if (!user_rights_are_equal(own, &user))
		controller_change_user(ctl, CATALOGUE_USER_RIGHTS, &user);
	else if (!slice_eq(own->hash, user.hash))
		controller_change_user(ctl, CATALOGUE_USER_PASSWORD, &user);
}

void controller_adjust_users(struct controller *ctl)
{
	json_t *theirs = json_object_get(ctl->origin, "users"), *fields;
	const char *name;
	size_t count;
	const struct stored_user **own = catalogue_users(ctl->regions->catalogue, ctl->task->account, &count);
	ASSERT(json_is_object(theirs));
	for (size_t i = 0; i < count; i++)
		if (!json_object_getn(theirs, (const char *)own[i]->name.p, own[i]->name.n) &&
			!controller_runs_as(ctl, own[i]))
			controller_change_user(ctl, CATALOGUE_USER_DELETE, own[i]);
	mem_free(own);
	if (json_object_size(theirs) && auth_has_operator(ctl->task->stations->auth))
		controller_note_problem(
			ctl, "the other region has stored users, which the account of an operator cannot have");
	else if (json_object_size(theirs) > STORED_USERS_MAX)
		controller_note_problem(ctl, "the other region has too many users");
	else
		json_object_foreach(theirs, name, fields) controller_follow_user(ctl, name, fields);
}

/* ---- schemas ---- */

static bool schema_is_start_of(const struct catalogue_schema *own, json_t *theirs)
{
	const json_t *digests = json_object_get(theirs, "versions");
	bool is = json_field_is(theirs, "type", schema_type_name(own->type));
	for (uint32_t i = 0; is && i < own->version_count; i++)
		is = (uint64_t)json_integer_value(json_array_get(digests, i)) ==
		     schema_version_digest(own->versions[i]);
	return is;
}

/* A frozen stream checks no messages, so it may name a schema that is missing for a moment. */
static void controller_delete_schema(struct controller *ctl, const struct catalogue_schema *schema)
{
	size_t count;
	const char *user = NULL;
	struct station **all = region_stations(ctl->task->stations, ctl->task->account, &count);
	for (size_t i = 0; i < count; i++)
		if (!station_is_frozen(all[i]) &&
			slice_eq_str(schema->name, station_settings_now(all[i])->stages.schema.name))
			user = station_settings_now(all[i])->name;
	mem_free(all);
	if (user)
		controller_note_problem(ctl, "schema %.*s differs from the other region's: detach it from stream %s",
			SLICE_FMT(schema->name), user);
	else if (controller_request_change(ctl))
		catalogue_schema_delete(ctl->regions->catalogue, ctl->task->account, schema->name,
			controller_change(ctl, "schema %.*s is removed", SLICE_FMT(schema->name)));
}

/* Saved messages cannot be read without their schema. A copy that names it may be about to be saved. */
static bool controller_keeps_schema(const struct controller *ctl, struct slice name)
{
	size_t count;
	bool is_kept = false;
	struct station **all = region_stations(ctl->task->stations, ctl->task->account, &count);
	for (size_t i = 0; i < count && !is_kept; i++) {
		const struct stream_config *c = station_settings_now(all[i]);
		json_t *metadata = station_is_saved(all[i]) ? region_json_load(slice_of_str(c->metadata)) : NULL;
		is_kept = slice_eq(name, json_slice(json_object_get(metadata, SAVED_SCHEMA_KEY))) ||
			  (station_is_frozen(all[i]) && slice_eq_str(name, c->stages.schema.name));
		json_decref(metadata);
	}
	mem_free(all);
	return is_kept;
}

void controller_on_schema(struct region_call *q, struct slice answer)
{
	static const char *const keys[] = { "text", "message", "descriptor" };
	struct controller *ctl = CONTAINER_OF(q, struct controller, schema_call);
	json_t *reply = region_json_load(answer);
	const char *name = json_get_text(reply, "name");
	json_t *listed = json_object_get(json_object_get(ctl->origin, "schemas"), name);
	struct buf parts[COUNT_OF(keys)] = { 0 };
	enum schema_type type;
	bool is_valid = schema_type_parse(slice_of_str(json_get_text(listed, "type")), &type);
	for (size_t i = 0; i < COUNT_OF(keys); i++)
		(void)base64_decode(&parts[i], slice_of_str(json_get_text(reply, keys[i])));
	const struct catalogue_schema_version v = { .number = (uint32_t)json_get_count(reply, "version"),
		.text = buf_slice(&parts[0]),
		.message = buf_slice(&parts[1]),
		.descriptor = buf_slice(&parts[2]) };
	json_int_t digest =
		json_integer_value(json_array_get(json_object_get(listed, "versions"), (size_t)v.number - 1));
	if (is_valid && !ctl->is_ending && (uint64_t)digest == schema_version_digest(&v))
		catalogue_schema_add(ctl->regions->catalogue, ctl->task->account, slice_of_str(name), type, &v,
			controller_change(ctl, "schema %s has version %u", name, v.number));
	for (size_t i = 0; i < COUNT_OF(keys); i++) buf_deinit(&parts[i]);
	json_decref(reply);
}

static void controller_fetch_schema(struct controller *ctl, const char *name, uint32_t number)
{
	struct buf body = { 0 };
	if (!controller_request_change(ctl) || ctl->schema_call.link) return;
	json_begin(&body);
	json_put_str(&body, "name", name);
	json_put_u64(&body, "version", number);
	json_end_object(&body);
	(void)region_call(ctl->link, &ctl->schema_call, SLICE("SCHEMA"), buf_slice(&body));
	buf_deinit(&body);
}

static void controller_follow_schema(struct controller *ctl, const char *name, json_t *theirs)
{
	const struct catalogue_schema *own =
		catalogue_schema_find(ctl->regions->catalogue, ctl->task->account, slice_of_str(name));
	uint64_t active = json_get_count(theirs, "active"),
		 count = json_array_size(json_object_get(theirs, "versions"));
	if (!*name || strlen(name) > STREAM_SCHEMA_NAME_MAX || active == 0 || active > count) {
		controller_note_problem(ctl, "schema %.128s of the other region is invalid", name);
	} else if (own && !schema_is_start_of(own, theirs)) {
		controller_delete_schema(ctl, own);
	} else if (!own || own->version_count < count) {
		controller_fetch_schema(ctl, name, catalogue_schema_next_number(own));
	} else if (own->active != active && controller_request_change(ctl)) {
		const struct catalogue_schema_change change = { ctl->task->account, own->name, (uint32_t)active, NULL,
			0 };
		catalogue_schema_change(ctl->regions->catalogue, &change,
			controller_change(ctl, "schema %s has the active version %u", name, change.activate));
	}
}

void controller_adjust_schemas(struct controller *ctl)
{
	json_t *theirs = json_object_get(ctl->origin, "schemas"), *fields;
	const char *name;
	size_t count;
	const struct catalogue_schema **own = catalogue_schemas(ctl->regions->catalogue, ctl->task->account, &count);
	ASSERT(json_is_object(theirs));
	for (size_t i = 0; i < count; i++)
		if (!json_object_getn(theirs, (const char *)own[i]->name.p, own[i]->name.n) &&
			!controller_keeps_schema(ctl, own[i]->name))
			controller_delete_schema(ctl, own[i]);
	mem_free(own);
	json_object_foreach(theirs, name, fields) controller_follow_schema(ctl, name, fields);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A starting node does not know the permissions of its last run, so it cannot tell a revocation from an administrator's
 * choice to show a subject to the readers of a station. But it can tell who has made a setting: the user in the audit
 * entry that added it, or else the creator of the station. If that author may no longer make the setting, it is
 * suspended from what the setting feeds. A setting without a known author suspends nobody. */
#include "station_leaks.h"

#include "thebes/audit_stations.h"
#include "thebes/auth_creator.h"

/* ---- the authors of settings ---- */

struct setting_author {
	struct slice user; /* empty: a management user, or not known */
	uint64_t entry_id; /* 0: the user is the creator of the station */
	int64_t time_ns;
};

struct authored_station {
	const struct station *station;
	int64_t created_ns;
	struct setting_author authors[]; /* by the number of the setting */
};

struct author_search {
	const struct api *api;
	struct user_suspensions *found;
	struct account *account;
	struct map stations;      /* of that account: stream -> struct authored_station (owned) */
	int64_t complete_from_ns; /* earlier, a management user may have replaced a setting without a trace */
	struct slice user;        /* whose setting is being checked */
};

static struct slice authored_station_key(const void *item)
{
	return station_stream_name(((const struct authored_station *)item)->station);
}

static ptrdiff_t text_position(struct slice text, struct slice part)
{
	const uint8_t *at = text.n ? memmem(text.p, text.n, part.p, part.n) : nullptr;
	return at ? at - text.p : -1;
}

/* The details of a change have `subjects BEFORE -> AFTER`, and likewise for other settings. Long details are truncated,
 * and nobody is suspended for what they leave open: it counts as made by the change only for a management user. */
static bool change_may_have_made(const struct audit_station_entry *entry, const struct stream_config *c, size_t setting)
{
	const struct slice details = entry->details;
	const bool may_hide_it = entry->is_by_management && text_position(details, SLICE("...\",")) >= 0;
	if (setting == c->subject_count + SETTING_REPUBLISH)
		return may_hide_it || text_position(details, SLICE("republish ")) >= 0;
	if (setting == c->subject_count + SETTING_COPY_TO)
		return may_hide_it || text_position(details, SLICE(".copy_to ")) >= 0;
	const ptrdiff_t start = text_position(details, SLICE("subjects "));
	if (start < 0) return may_hide_it;

	struct slice before = slice_from(details, (size_t)start);
	const ptrdiff_t arrow = text_position(before, SLICE(" -> "));
	if (arrow < 0 && !entry->is_by_management) return false;
	if (arrow >= 0) before = slice_first(before, (size_t)arrow);
	struct buf quoted = { 0 };
	buf_printf(&quoted, "\\\"%s\\\"", c->subjects[setting]);
	const bool is_added = text_position(before, buf_slice(&quoted)) < 0;
	buf_deinit(&quoted);
	return is_added;
}

/* A restored partition, and one that a management user has added, keep the creator of their station. */
static void author_search_on_entry(void *arg, const struct audit_station_entry *entry)
{
	struct author_search *q = arg;
	struct buf stream = { 0 };
	station_name_internal(&stream, entry->station, entry->partition);
	struct authored_station *s = map_get(&q->stations, buf_slice(&stream));
	buf_deinit(&stream);
	if (!s || entry->time_ns < s->created_ns) return;

	const bool is_change = slice_eq(entry->action, SLICE("change"));
	const bool replaces_creator = slice_eq(entry->action, SLICE("restore")) ||
				      (slice_eq(entry->action, SLICE("create")) && entry->is_by_management);
	const struct slice user = is_change && !entry->is_by_management ? entry->user : SLICE_NULL;
	for (size_t i = 0; i < station_setting_count(s->station); i++) {
		if (entry->id < s->authors[i].entry_id) continue;
		if (is_change ? change_may_have_made(entry, station_listed_config(s->station), i) : replaces_creator)
			s->authors[i] = (struct setting_author) { user, entry->id, entry->time_ns };
	}
}

/* The copy of another region has the settings of its origin, whose audit log is not here. */
static bool author_search_on_station(void *arg, struct station *s)
{
	struct author_search *q = arg;
	const size_t count = station_setting_count(s);
	bool may_leak = false;
	for (size_t i = 0; i < count; i++) may_leak |= station_setting_may_leak(s, i);
	const struct catalogue_stream *row =
		may_leak ? catalogue_find(q->api->catalogue, q->account->name, station_stream_name(s)) : nullptr;
	if (!row || station_listed_config(s)->frozen_settings) return true;

	struct authored_station *authored = mem_alloc(sizeof *authored + count * sizeof *authored->authors);
	*authored = (struct authored_station) { s, row->created_ns };
	const struct slice creator = auth_creator_name(q->account, station_listed_config(s)->creator);
	for (size_t i = 0; i < count; i++)
		authored->authors[i] = (struct setting_author) { creator, 0, row->created_ns };
	map_put(&q->stations, authored);
	return true;
}

/* ---- suspensions ---- */

bool user_suspensions_contain(const struct auth_suspension *list, size_t count, const struct auth_suspension *s)
{
	for (size_t i = 0; i < count; i++)
		if (list[i].access == s->access && slice_eq(list[i].target, s->target) &&
			slice_eq(list[i].user, s->user) && slice_eq(list[i].account, s->account))
			return true;
	return false;
}

static struct auth_suspension suspension_of_station(
	const struct author_search *q, enum suspended_access access, const struct station *s)
{
	const struct slice stream = station_stream_name(s);
	const ptrdiff_t dollar = slice_find(stream, '$');
	ASSERT(dollar > 0);
	return (struct auth_suspension) { .access = access,
		.account = q->account->name,
		.user = q->user,
		.target = slice_first(stream, (size_t)dollar) };
}

static bool author_is_suspended(void *arg, const struct station *s)
{
	const struct author_search *q = arg;
	const struct auth_suspension reading = suspension_of_station(q, SUSPENDS_STATION, s);
	return user_suspensions_contain(q->found->items, q->found->count, &reading);
}

static struct slice suspensions_keep(struct user_suspensions *found, struct slice text)
{
	return slice_of(arena_strndup(&found->texts, text.p, text.n), text.n);
}

static void suspension_explain(struct buf *reason, struct buf *remedy, const struct station_leak *leak,
	const struct station *denied, struct slice user)
{
	struct buf origin = { 0 }, name = { 0 };
	buf_printf(reason, "user \"%.*s\" is suspended from ", SLICE_FMT(user));
	if (leak->access == SUSPENDS_SUBSCRIPTION)
		buf_printf(reason, "subscribing to %.*s", SLICE_FMT(leak->subject));
	else
		buf_printf(reason, "%sstation %s", leak->access == SUSPENDS_WRITING ? "writing to " : "",
			station_print_name(&name, denied));
	buf_printf(reason, ", because it has made station %s %s %.*s, and no longer has the permissions for that",
		station_print_name(&origin, leak->origin), leak->setting ? "pass messages to" : "store",
		SLICE_FMT(leak->subject));

	buf_append_str(remedy, "restore the permission, or ");
	if (leak->access == SUSPENDS_STATION)
		buf_printf(remedy, "take station %s from the user's read_stations and reload. Then ", buf_str(&name));
	buf_printf(remedy, "remove %s of station %s with `thebes station set`",
		!leak->setting                            ? "that subject"
		: strcmp(leak->setting, "republish") == 0 ? "the republish"
							  : "the copy_to",
		buf_str(&origin));
	if (leak->access == SUSPENDS_STATION)
		buf_printf(remedy, ", and purge station %s before the user gets it back", buf_str(&name));
	buf_deinit(&origin);
	buf_deinit(&name);
}

static void author_on_leak(void *arg, const struct station_leak *leak)
{
	struct author_search *q = arg;
	struct user_suspensions *found = q->found;
	const struct station *denied = leak->setting && leak->access == SUSPENDS_STATION ? leak->target : leak->origin;
	struct auth_suspension s = suspension_of_station(q, leak->access, denied);
	if (leak->access == SUSPENDS_SUBSCRIPTION) s.target = leak->subject;
	if (user_suspensions_contain(found->items, found->count, &s)) return;

	struct buf reason = { 0 }, remedy = { 0 };
	suspension_explain(&reason, &remedy, leak, denied, q->user);
	s.target = suspensions_keep(found, s.target);
	s.user = suspensions_keep(found, s.user);
	s.stream = suspensions_keep(found, station_stream_name(leak->origin));
	s.subject = suspensions_keep(found, leak->subject);
	s.reason = suspensions_keep(found, buf_slice(&reason));
	s.remedy = suspensions_keep(found, buf_slice(&remedy));
	array_push(found, s);
	buf_deinit(&reason);
	buf_deinit(&remedy);
}

static void author_search_check(struct author_search *q, const struct authored_station *s)
{
	for (size_t i = 0; i < station_setting_count(s->station); i++) {
		const struct setting_author *author = &s->authors[i];
		struct auth_session session;
		if (author->time_ns < q->complete_from_ns ||
			!auth_session_of_configured(&session, q->account, author->user))
			continue;

		const struct leak_search search = { q->api->stations, nullptr, &session, author_on_leak,
			author_is_suspended, q };
		q->user = auth_session_name(&session);
		leak_search_setting(&search, s->station, i);
		auth_session_release(&session);
	}
}

/* A station from which the user is suspended may pass its messages on, so the checks repeat until they add nothing. */
static void author_search_run(struct author_search *q)
{
	struct authored_station *s;
	map_init(&q->stations, q->account->auth->seed, authored_station_key);
	stations_each(q->api->stations, q->account->name, author_search_on_station, q);
	if (q->stations.count)
		q->complete_from_ns =
			audit_each_station_setup(q->api->catalogue, q->account->name, author_search_on_entry, q);

	size_t count;
	do {
		count = q->found->count;
		for (size_t at = 0; (s = map_next(&q->stations, &at)) != nullptr;) author_search_check(q, s);
	} while (q->found->count > count);

	for (size_t at = 0; (s = map_next(&q->stations, &at)) != nullptr;) mem_free(s);
	map_deinit(&q->stations);
}

void user_suspensions_find(struct user_suspensions *found, const struct api *api)
{
	*found = (struct user_suspensions) { 0 };
	arena_init(&found->texts, 0);
	LIST_EACH (node, &api->stations->auth->account_list) {
		struct author_search q = {
			.api = api, .found = found, .account = CONTAINER_OF(node, struct account, link)
		};
		author_search_run(&q);
	}
}

void user_suspensions_deinit(struct user_suspensions *found)
{
	array_deinit(found);
	arena_deinit(&found->texts);
}

/* ---- changes that would end a suspension ---- */

static bool config_uses_subject(const struct stream_config *c, struct slice subject)
{
	struct buf destination = { 0 };
	if (c->republish.compiled) subject_transform_pattern(c->republish.compiled, &destination);
	bool is_used =
		slice_eq(subject, buf_slice(&destination)) || slice_eq_str(subject, c->stages.dead_letters.copy_to);
	for (size_t i = 0; i < c->subject_count; i++) is_used |= slice_eq_str(subject, c->subjects[i]);
	buf_deinit(&destination);
	return is_used;
}

bool user_suspensions_lack_cause(const struct api *api)
{
	size_t count;
	const struct auth_suspension *all = auth_suspensions(api->stations->auth, &count);
	for (size_t i = 0; i < count; i++) {
		const struct station *s = stations_find(api->stations, all[i].account, all[i].stream);
		if (!s || !config_uses_subject(station_listed_config(s), all[i].subject)) return true;
	}
	return false;
}

bool user_suspensions_allow_change(
	const struct api *api, const struct station *s, const struct stream_config *next, struct js_error *e)
{
	size_t count;
	const struct slice stream = station_stream_name(s);
	const struct auth_suspension *all = auth_suspensions(api->stations->auth, &count);
	for (size_t i = 0; i < count; i++) {
		const struct auth_suspension *held = &all[i];
		if (held->access != SUSPENDS_STATION || !slice_eq(held->stream, stream)) continue;
		if (!slice_eq(held->account, station_account(s)->name)) continue;
		if (!config_uses_subject(station_listed_config(s), held->subject)) continue;

		const bool is_own = slice_eq(held->target, slice_first(stream, (size_t)slice_find(stream, '$')));
		if (next ? config_uses_subject(next, held->subject) : is_own) continue;
		return js_error_set(e, JS_USER_KEEPS_ACCESS,
			"it would end the suspension of user \"%.*s\", who could then read what was stored meanwhile. "
			"First change the user as `thebes doctor` shows",
			SLICE_FMT(slice_first(held->user, 64)));
	}
	return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Refuses a change of permissions that the settings of a station would undo. */
#include "station_leaks.h"

#include "thebes/auth_requests.h"

struct reduction {
	struct leak_search search;
	const char *read_list, *write_list; /* as the operator knows them */
	struct buf problem;                 /* the first one */
};

static void reduction_on_leak(void *arg, const struct station_leak *leak)
{
	struct reduction *r = arg;
	struct buf origin = { 0 }, target = { 0 };
	if (r->problem.n) return;

	const char *from = station_print_name(&origin, leak->origin);
	const char *list = leak->access == SUSPENDS_WRITING ? r->write_list : r->read_list;
	if (!leak->setting)
		buf_printf(&r->problem,
			"the user would still read %.*s through station %s, which stores that subject. Remove it with "
			"`thebes station set --subjects`, or take the station from %s in the same change",
			SLICE_FMT(slice_first(leak->subject, 100)), from, list);
	else if (leak->target && leak->access != SUSPENDS_SUBSCRIPTION)
		buf_printf(&r->problem,
			"station %s passes messages to station %s by its %s. Remove that setting, or take both "
			"stations "
			"from %s in the same change",
			from, station_print_name(&target, leak->target), leak->setting, list);
	else
		buf_printf(&r->problem,
			"station %s passes messages to %.*s by its %s. Remove that setting, or take both the station "
			"and that subject from the user in the same change",
			from, SLICE_FMT(slice_first(leak->subject, 100)), leak->setting);
	buf_deinit(&origin);
	buf_deinit(&target);
}

static bool reduction_on_station(void *arg, struct station *s)
{
	struct reduction *r = arg;
	for (size_t i = 0; i < station_setting_count(s); i++) leak_search_setting(&r->search, s, i);
	return r->problem.n == 0;
}

/* Sets r->problem, if there is one. */
static void reduction_check(
	struct reduction *r, const struct api *api, const struct auth_session *old, const struct auth_session *next)
{
	r->search = (struct leak_search) { api->stations, old, next, reduction_on_leak, .arg = r };
	stations_each(api->stations, old->account->name, reduction_on_station, r);
}

/* The first lists of a user are a grant like that of a new user, so they are not compared with anything. */
bool user_reduction_is_effective(
	const struct api *api, const struct stored_user *old, const struct stored_user *next, struct js_error *e)
{
	struct reduction r = { .read_list = "--read", .write_list = "--write" };
	struct account *account = auth_account(api->stations->auth, old->account);
	struct auth_session before, after;
	if (!auth_session_of_stored(&before, account, old)) return true;
	if (auth_session_of_stored(&after, account, next)) {
		if (auth_has_station_rights(&before) && auth_has_station_rights(&after))
			reduction_check(&r, api, &before, &after);
		auth_session_release(&after);
	}
	auth_session_release(&before);

	const bool is_effective = r.problem.n == 0 || js_error_set(e, JS_USER_KEEPS_ACCESS, "%s", buf_str(&r.problem));
	buf_deinit(&r.problem);
	return is_effective;
}

bool user_reduction_allows_reload(
	void *arg, const char *who, const struct auth_session *old, const struct auth_session *next, struct buf *why)
{
	struct reduction r = { .read_list = "read_stations", .write_list = "write_stations" };
	reduction_check(&r, arg, old, next);

	const bool is_effective = r.problem.n == 0;
	if (!is_effective)
		buf_printf(why,
			"the change of %s would not take the access away, so nothing of this file was taken: %s", who,
			buf_str(&r.problem));
	buf_deinit(&r.problem);
	return is_effective;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The additional subjects of a station, its `republish` and the copies of its dead letters have no owner, so they do not stop
 * when the user who set them loses a permission. This file finds those that would undo a change of a stored user. */
#include "user_reduction.h"

#include "thebes/auth_requests.h"
#include "thebes/station_by_name.h"

struct reduction {
	const struct stations *stations; /* borrowed, like the others */
	const struct stored_user *old, *next;
	struct js_error *error;
	bool is_effective;
	/* while the targets of a station are visited */
	const struct station *origin;
	struct slice destination;
	const char *setting;
};

/* ---- what a user may do ---- */

/* An entry for one group counts as its station. */
static bool list_names_station(struct slice list, const struct station *s)
{
	const struct slice stream = station_stream_name(s);
	const ptrdiff_t dollar = slice_find(stream, '$');
	for (struct slice entry; dollar > 0 && stored_user_next_glob(&list, &entry);) {
		const ptrdiff_t slash = slice_find(entry, '/');
		if (station_glob_matches(
			    slash < 0 ? entry : slice_first(entry, (size_t)slash), slice_first(stream, (size_t)dollar)))
			return true;
	}
	return false;
}

static bool user_reads_station(const struct stored_user *u, const struct station *s)
{
	return list_names_station(u->stations[STATIONS_READ], s) &&
	       !list_names_station(u->stations[STATIONS_DENY_READ], s);
}

static bool user_changes_station(const struct stored_user *u, enum station_list list, const struct station *s)
{
	return list_names_station(u->stations[list], s) && !list_names_station(u->stations[STATIONS_DENY_WRITE], s);
}

static bool user_subscribes_to(const struct stored_user *u, struct slice pattern)
{
	for (struct slice list = u->subscribe, entry; stored_user_next_glob(&list, &entry);)
		if (subject_is_subset(pattern, entry)) return true;
	return false;
}

static const char *station_print_name(struct buf *to, const struct station *s)
{
	unsigned partition;
	station_name_external(to, station_stream_name(s), &partition);
	return buf_str(to);
}

/* ---- additional subjects ---- */

static void reduction_check_subjects(struct reduction *r, const struct station *s)
{
	const struct stream_config *c = station_listed_config(s);
	if (!user_reads_station(r->next, s)) return;
	for (size_t i = 0; r->is_effective && i < c->subject_count; i++) {
		const struct slice subject = slice_of_str(c->subjects[i]);
		const bool is_own = subject_is_of_stream(subject, station_stream_name(s)) ||
				    subject_is_station_name(subject, config_by_name(c));
		if (is_own || !user_subscribes_to(r->old, subject) || user_subscribes_to(r->next, subject)) continue;

		struct buf name = { 0 };
		r->is_effective = js_error_set(r->error, JS_USER_KEEPS_ACCESS,
			"the user would still read %.100s through station %s, which stores that subject. Remove it "
			"with "
			"`thebes station set --subjects`, or take the station from --read in the same change",
			c->subjects[i], station_print_name(&name, s));
		buf_deinit(&name);
	}
}

/* ---- messages that a station passes on ---- */

static bool station_stores_some(const struct station *s, struct slice pattern)
{
	const struct stream_config *c = station_listed_config(s);
	for (size_t i = 0; i < c->subject_count; i++)
		if (subject_overlaps(slice_of_str(c->subjects[i]), pattern)) return true;
	return false;
}

static bool reduction_on_target(void *arg, struct station *target)
{
	struct reduction *r = arg;
	if (!user_changes_station(r->old, STATIONS_WRITE, target) || !station_stores_some(target, r->destination))
		return true;
	const bool reads_on = user_reads_station(r->old, r->origin) && !user_reads_station(r->next, r->origin) &&
			      user_reads_station(r->next, target);
	const bool writes_on = !user_changes_station(r->next, STATIONS_WRITE, target) &&
			       user_changes_station(r->next, STATIONS_WRITE, r->origin);
	if (!reads_on && !writes_on) return true;

	struct buf from = { 0 }, to = { 0 };
	r->is_effective = js_error_set(r->error, JS_USER_KEEPS_ACCESS,
		"station %s passes messages to station %s by its %s. Remove that setting, or take both stations from "
		"--%s in "
		"the same change",
		station_print_name(&from, r->origin), station_print_name(&to, target), r->setting,
		reads_on ? "read" : "write");
	buf_deinit(&from);
	buf_deinit(&to);
	return false;
}

static void reduction_check_destination(struct reduction *r, struct slice destination, const char *setting)
{
	if (!r->is_effective || destination.n == 0) return;
	r->destination = destination;
	r->setting = setting;
	stations_each(r->stations, r->old->account, reduction_on_target, r);
}

/* Only what the user could have set up counts: it may configure the origin, and write to the target. */
static void reduction_check_forwarding(struct reduction *r, const struct station *s)
{
	const struct stream_config *c = station_listed_config(s);
	struct buf pattern = { 0 };
	if (!user_changes_station(r->old, STATIONS_WRITE, s) && !user_changes_station(r->old, STATIONS_MANAGE, s))
		return;

	r->origin = s;
	if (c->republish.compiled) subject_transform_pattern(c->republish.compiled, &pattern);
	reduction_check_destination(r, buf_slice(&pattern), "republish");
	reduction_check_destination(r, slice_of_str(c->stages.dead_letters.copy_to), "copies of dead letters");
	buf_deinit(&pattern);
}

/* ---- all stations ---- */

static bool reduction_on_station(void *arg, struct station *s)
{
	struct reduction *r = arg;
	reduction_check_subjects(r, s);
	reduction_check_forwarding(r, s);
	return r->is_effective;
}

/* The first lists of a user are a grant like that of a new user, so they are not compared with anything. */
bool user_reduction_is_effective(
	const struct api *api, const struct stored_user *old, const struct stored_user *next, struct js_error *e)
{
	struct reduction r = { .stations = api->stations, .old = old, .next = next, .error = e, .is_effective = true };
	if (old->is_restricted && next->is_restricted)
		stations_each(api->stations, old->account, reduction_on_station, &r);
	return r.is_effective;
}

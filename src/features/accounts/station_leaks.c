/* SPDX-License-Identifier: Apache-2.0 */
/* The additional subjects of a station, its `republish` and the copies of its dead letters have no owner, so they do
 * not stop when the user who set them loses a permission. This file finds those that undo such a loss. */
#include "station_leaks.h"

#include "thebes/auth_requests.h"
#include "thebes/station_by_name.h"

const char *station_print_name(struct buf *to, const struct station *s)
{
	unsigned partition;
	station_name_external(to, station_stream_name(s), &partition);
	return buf_str(to);
}

size_t station_setting_count(const struct station *s)
{
	return station_listed_config(s)->subject_count + FORWARDING_SETTINGS;
}

bool station_setting_may_leak(const struct station *s, size_t setting)
{
	const struct stream_config *c = station_listed_config(s);
	if (slice_find(station_stream_name(s), '$') <= 0) return false;
	if (setting == c->subject_count + SETTING_REPUBLISH) return c->republish.compiled != nullptr;
	if (setting == c->subject_count + SETTING_COPY_TO) return *c->stages.dead_letters.copy_to != '\0';

	const struct slice subject = slice_of_str(c->subjects[setting]);
	return !subject_is_of_stream(subject, station_stream_name(s)) &&
	       !subject_is_station_name(subject, config_by_name(c));
}

/* ---- additional subjects ---- */

static void leak_search_subject(const struct leak_search *q, const struct station *s, struct slice subject)
{
	const struct slice stream = station_stream_name(s);
	if (q->old && !auth_may_record(q->old, stream, subject)) return;
	if (auth_may_record(q->next, stream, subject) || auth_configures_freely(q->next, stream)) return;
	if (auth_reads_station(q->next, stream))
		q->on_leak(q->arg, &(struct station_leak) { SUSPENDS_STATION, s, .subject = subject });
}

/* ---- messages that a station passes on ---- */

struct forwarding {
	const struct leak_search *search;
	struct station_leak leak;
	bool has_lost_origin; /* the permission to read it */
	bool has_target;
};

static bool session_may_forward(const struct auth_session *s, const struct station_leak *leak)
{
	return auth_may_publish_all(s, leak->subject) ||
	       (leak->target && auth_changes_station(s, STATIONS_WRITE, station_stream_name(leak->target)));
}

static void forwarding_report(struct forwarding *f, enum suspended_access access)
{
	f->leak.access = access;
	f->search->on_leak(f->search->arg, &f->leak);
}

static void forwarding_check(struct forwarding *f, const struct station *target /* may be nullptr */)
{
	const struct leak_search *q = f->search;
	f->leak.target = target;
	if (q->old && !session_may_forward(q->old, &f->leak)) return;

	if (f->has_lost_origin && target && auth_reads_station(q->next, station_stream_name(target)))
		forwarding_report(f, SUSPENDS_STATION);
	if (f->has_lost_origin && auth_may_subscribe_some(q->next, f->leak.subject))
		forwarding_report(f, SUSPENDS_SUBSCRIPTION);
	if (!session_may_forward(q->next, &f->leak) &&
		auth_changes_station(q->next, STATIONS_WRITE, station_stream_name(f->leak.origin)))
		forwarding_report(f, SUSPENDS_WRITING);
}

static bool forwarding_on_station(void *arg, struct station *s)
{
	struct forwarding *f = arg;
	if (!stream_config_overlaps(station_listed_config(s), f->leak.subject)) return true;
	f->has_target = true;
	forwarding_check(f, s);
	return true;
}

/* Only what the user could have set up counts: it may configure the origin, and publish to the destination. */
static void leak_search_forwarding(
	const struct leak_search *q, const struct station *s, struct slice destination, const char *setting)
{
	const struct slice stream = station_stream_name(s);
	if (q->old && !auth_changes_station(q->old, STATIONS_WRITE, stream) &&
		!auth_changes_station(q->old, STATIONS_MANAGE, stream))
		return;

	const bool reads = auth_reads_station(q->next, stream) && !(q->is_suspended && q->is_suspended(q->arg, s));
	struct forwarding f = { .search = q,
		.leak = { .origin = s, .setting = setting, .subject = destination },
		.has_lost_origin = !reads && (!q->old || auth_reads_station(q->old, stream)) };
	if (!f.has_lost_origin && auth_may_publish_all(q->next, destination)) return;
	stations_each(q->stations, station_account(s)->name, forwarding_on_station, &f);
	if (!f.has_target) forwarding_check(&f, nullptr);
}

void leak_search_setting(const struct leak_search *search, const struct station *s, size_t setting)
{
	const struct stream_config *c = station_listed_config(s);
	struct buf pattern = { 0 };
	if (!station_setting_may_leak(s, setting)) return;

	if (setting < c->subject_count) {
		leak_search_subject(search, s, slice_of_str(c->subjects[setting]));
	} else if (setting == c->subject_count + SETTING_REPUBLISH) {
		subject_transform_pattern(c->republish.compiled, &pattern);
		leak_search_forwarding(search, s, buf_slice(&pattern), "republish");
	} else {
		leak_search_forwarding(
			search, s, slice_of_str(c->stages.dead_letters.copy_to), "copies of dead letters");
	}
	buf_deinit(&pattern);
}

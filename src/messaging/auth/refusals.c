/* SPDX-License-Identifier: Apache-2.0 */
/* Names the permission that a user with permissions on stations lacks, and how an administrator grants it. */
#include "station_rights.h"

#include "thebes/auth_manage.h"

enum { SHOWN_LIST_BYTES_MAX = 100 }; /* the text must fit into an error of the API */

static void right_print_name(struct buf *to, struct slice name)
{
	for (size_t i = 0; i < name.n; i++) buf_append_byte(to, name.p[i] == '#' ? '.' : name.p[i]);
}

static void right_print_entry(struct buf *to, struct right_target target)
{
	right_print_name(to, target.station);
	if (target.group.n) buf_append_byte(to, '/');
	right_print_name(to, target.group);
}

/* `user set` replaces a list, so the command repeats the entries that the user has. */
static void grant_print_command(struct buf *to, const struct auth_session *s, const char *option, struct slice entries,
	struct right_target target)
{
	const bool is_shown = entries.n <= SHOWN_LIST_BYTES_MAX;
	const bool is_quoted = !is_shown || slice_find(entries, '*') >= 0;
	buf_printf(to, "thebes user set %.*s --%s %s", SLICE_FMT(s->user->name), option, is_quoted ? "'" : "");
	buf_append_slice(to, is_shown ? entries : SLICE("CURRENT_LIST,"));
	right_print_entry(to, target);
	if (is_quoted) buf_append_byte(to, '\'');
}

static const char *const right_words[STATION_LISTS] = {
	[STATIONS_READ] = "read", [STATIONS_WRITE] = "write", [STATIONS_MANAGE] = "manage"
};

static void right_print_remedy(
	struct buf *to, const struct auth_session *s, enum station_list list, struct right_target target)
{
	const enum station_list denials = list == STATIONS_READ ? STATIONS_DENY_READ : STATIONS_DENY_WRITE;
	if (station_list_matches(s->permissions, denials, target.station)) { /* no grant would help */
		buf_printf(to, "a deny-%s entry forbids it", list == STATIONS_READ ? "read" : "write");
		return;
	}

	buf_append_str(to, "to grant it: ");
	if (auth_session_is_stored(s) && s->policy->stored.is_restricted) {
		grant_print_command(to, s, right_words[list], s->policy->stored.stations[list], target);
	} else {
		buf_append_str(to, "add ");
		right_print_entry(to, target);
		buf_printf(to, " to %s_stations", right_words[list]);
	}
}

static void right_print_grant(
	struct buf *to, const struct auth_session *s, enum station_list list, struct right_target target)
{
	buf_append_str(to, " (");
	right_print_remedy(to, s, list, target);
	buf_append_byte(to, ')');
}

static enum station_list list_of_rights(unsigned rights)
{
	if (rights & (READ | GROUP | READ_BUCKET)) return STATIONS_READ;
	return rights & WRITE ? STATIONS_WRITE : STATIONS_MANAGE;
}

/* Keeps the group only for a user who is limited to other groups of the station. Returns true for such a user. */
static bool right_narrow_target(const struct auth_session *s, enum station_list list, struct right_target *target)
{
	const bool has_other_group =
		list == STATIONS_READ &&
		station_rights_include(s->permissions, GROUP, (struct right_target) { .station = target->station });
	if (!has_other_group || slice_eq(target->group, SLICE("*"))) target->group = SLICE_NULL;
	return has_other_group;
}

/* Until level 11: the command of 0.7.0 searches these texts. */
static void right_print(struct buf *to, const struct auth_session *s, unsigned rights, struct right_target target)
{
	const enum station_list list = list_of_rights(rights);
	const bool has_other_group = right_narrow_target(s, list, &target);

	if (rights == READ_BUCKET) {
		buf_append_str(to, "read the bucket ");
	} else if (rights == ANY) {
		buf_append_str(to, "read or write station ");
	} else if (target.group.n) {
		buf_append_str(to, "read group ");
		right_print_name(to, target.group);
		buf_append_str(to, " of station ");
	} else if (list == STATIONS_READ) {
		buf_append_str(to, has_other_group ? "read all groups of station " : "read station ");
	} else {
		buf_append_str(to, list == STATIONS_WRITE ? "write station " : "manage station ");
	}
	right_print_name(to, target.station);
	right_print_grant(to, s, list, target);
}

static void viewer_print_missing(const struct permissions *p, struct slice subject, struct buf *to)
{
	struct right_target target;
	enum auth_view view;
	const bool is_for_viewers = station_rights_view_needed(p, subject, &view, &target);
	if (is_for_viewers && view > p->view) {
		buf_append_str(to, "see payloads");
	} else if (is_for_viewers && target.station.n) {
		bool is_schema = station_rights_schema_read(p, subject).n > 0;
		buf_append_str(to, is_schema ? "view a station with the schema " : "view station ");
		right_print_name(to, target.station);
	} else {
		buf_append_str(to, "do more than view stations");
	}
}

/* For a request that no permission on a station allows. */
static const char *request_missing_right(struct slice request)
{
	const bool is_object = slice_has_prefix(request, SLICE("THEBES.OBJECT."));
	if (slice_has_prefix(request, SLICE("USER."))) return "manage users";
	if (slice_has_prefix(request, SLICE("THEBES.FUNCTION.")) ||
		slice_has_prefix(request, SLICE("THEBES.CONNECTOR.")) ||
		(is_object && memmem(request.p, request.n, ".connector.", strlen(".connector."))))
		return "manage functions and connectors, which takes a management user";
	if (slice_has_prefix(request, SLICE("THEBES.TIER.")) ||
		(is_object && memmem(request.p, request.n, ".tier", strlen(".tier"))))
		return "manage tiers, which takes a management user";
	return "use the whole account, beyond its stations";
}

static bool subject_print_missing(const struct auth_session *s, struct slice subject, struct buf *to)
{
	struct right_target target;
	const struct slice request = station_rights_request(s->permissions, subject);
	const unsigned rights = station_rights_needed(s->permissions, subject, &target);
	if (rights == EVERYBODY) {
		if (request.n) buf_append_str(to, request_missing_right(request));
		return request.n > 0;
	}

	if (slice_has_prefix(request, SLICE("SCHEMA.INFO."))) {
		buf_append_str(to, "read or write a station with the schema ");
		right_print_name(to, target.station);
	} else if (slice_has_prefix(request, SLICE("SCHEMA.ADD.")) ||
		   slice_has_prefix(request, SLICE("SCHEMA.ACTIVATE."))) {
		buf_append_str(to, "write the schema ");
		right_print_name(to, target.station);
		right_print_grant(to, s, STATIONS_WRITE, target);
	} else {
		right_print(to, s, rights, target);
	}
	return true;
}

bool auth_missing_right(const struct auth_session *s, struct slice subject, struct buf *to)
{
	if (!auth_has_station_rights(s) || auth_denies_subject(s, subject)) return false;
	struct buf other = { 0 };
	if (by_name_respell(s, subject, &other)) subject = buf_slice(&other);
	if (s->permissions->view) viewer_print_missing(s->permissions, subject, to);
	const bool is_printed = s->permissions->view || subject_print_missing(s, subject, to);
	buf_deinit(&other);
	return is_printed;
}

bool auth_describe_missing_right(const struct auth_session *s, struct slice subject, struct missing_right *missing)
{
	if (!auth_has_station_rights(s) || s->permissions->view || auth_denies_subject(s, subject)) return false;
	struct buf other = {};
	struct right_target target;
	if (by_name_respell(s, subject, &other)) subject = buf_slice(&other);
	const unsigned rights = station_rights_needed(s->permissions, subject, &target);
	const bool is_about_schema =
		slice_has_prefix(station_rights_request(s->permissions, subject), SLICE("SCHEMA."));

	const bool is_about_station = rights != EVERYBODY && !is_about_schema;
	if (is_about_station) {
		const enum station_list list = list_of_rights(rights);
		const bool has_other_group = right_narrow_target(s, list, &target);
		*missing = (struct missing_right) { .right = rights == ANY ? "any" : right_words[list] };
		right_print_name(&missing->station, target.station);
		right_print_name(&missing->group, has_other_group && !target.group.n ? SLICE("*") : target.group);
		right_print_remedy(&missing->remedy, s, list, target);
	}
	buf_deinit(&other);
	return is_about_station;
}

/* The user may have been removed or changed while its request was relayed. */
static void refusal_print(const struct auth_session *s, unsigned rights, struct right_target target, struct buf *to)
{
	buf_append_str(to, "(missing right: \"");
	if (s && auth_has_station_rights(s)) {
		right_print(to, s, rights, target);
	} else {
		buf_append_str(to, rights == MANAGE ? "manage station " : "read station ");
		right_print_name(to, target.station);
	}
	buf_append_str(to, "\")");
}

void auth_print_missing_manage(const struct auth_session *s, struct slice stream, struct buf *to)
{
	refusal_print(s, MANAGE, (struct right_target) { .station = partition_station(stream) }, to);
}

void auth_print_missing_read(const struct auth_session *s, struct slice stream, struct slice group, struct buf *to)
{
	refusal_print(s, GROUP, (struct right_target) { partition_station(stream), group }, to);
}

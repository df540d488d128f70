/* SPDX-License-Identifier: Apache-2.0 */
/* The creator of a station has the permission to manage it. Stations come and go, so these results are not cached. */
#include "thebes/auth_creator.h"

#include "station_rights.h"
#include "thebes/auth_requests.h"

/* The prefix is that of the markers of stations by name, under which no stream may have a subject. */
void creator_marker_print(struct buf *to, struct slice stream, struct slice creator)
{
	buf_printf(to, BY_NAME_MARKER_PREFIX "%.*s.creator.", SLICE_FMT(stream));
	base64url_encode(to, creator);
}

void auth_creator_print(struct buf *to, const struct account *account, struct slice name)
{
	const bool may_be_stored = account->auth->stored.find && !user_has_grants(account, name);
	const struct stored_user *user = may_be_stored ? stored_user_find(account->auth, name) : NULL;
	buf_append_slice(to, user && user->id ? stored_user_principal(user) : name);
}

struct slice auth_creator_name(const struct account *account, const char *creator)
{
	if (!creator || !account) return SLICE_NULL;
	const struct slice name = principal_name(slice_of_str(creator));
	struct buf current = { 0 };
	auth_creator_print(&current, account, name);
	const bool is_current = slice_eq_str(buf_slice(&current), creator);
	buf_deinit(&current);
	return is_current ? name : SLICE_NULL;
}

static bool partition_has_creator(const struct account *account, struct slice stream, struct slice creator)
{
	struct buf marker = { 0 };
	creator_marker_print(&marker, stream, creator);
	const bool is_found = router_find_private(&account->router, buf_slice(&marker)) != NULL;
	buf_deinit(&marker);
	return is_found;
}

/* The first partition answers for one that does not exist yet. The others answer while the station is being removed. */
bool session_created_station(const struct auth_session *s, struct slice stream)
{
	const struct right_target target = { .station = partition_station(stream) };
	if (!s->account || !s->user || !auth_has_station_rights(s) || s->permissions->view) return false;
	if (!token_is_station_name(target.station) || !station_rights_include(s->permissions, WRITE, target))
		return false;

	const struct slice user = principal_id(auth_session_principal(s));
	struct buf first = { 0 };
	buf_printf(&first, "%.*s$1", SLICE_FMT(target.station));
	const bool is_creator = partition_has_creator(s->account, buf_slice(&first), user) ||
				partition_has_creator(s->account, stream, user);
	buf_deinit(&first);
	return is_creator;
}

static bool creator_allows_spelling(const struct auth_session *s, struct slice subject)
{
	struct right_target target;
	if (!(station_rights_needed(s->permissions, subject, &target) & MANAGE) || target.station.n == 0) return false;
	if (slice_eq(target.group, SLICE("*"))) return false; /* as in station_rights_include */

	struct slice stream;
	size_t at = (size_t)(target.station.p - subject.p);
	return subject_next(subject, &at, &stream) && session_created_station(s, stream);
}

bool creator_allows_request(const struct auth_session *s, struct slice subject)
{
	if (!auth_has_station_rights(s) || station_rights_request(s->permissions, subject).n == 0) return false;
	struct buf other = { 0 };
	const bool is_allowed =
		creator_allows_spelling(s, by_name_respell(s, subject, &other) ? buf_slice(&other) : subject) &&
		!auth_denies_subject(s, subject) && delegation_allows_publish(s->permissions, subject);
	buf_deinit(&other);
	return is_allowed;
}

struct auth_creatable auth_creatable_of(const struct auth_session *s)
{
	const struct permissions *p = s->permissions;
	if (s->account->is_system || (p && p->view)) return (struct auth_creatable) { 0 };

	const bool streams = auth_may_publish_some(s, SLICE("$JS.API.STREAM.CREATE.*"));
	const bool stations =
		streams || (p && (p->stations[STATIONS_WRITE].count || p->stations[STATIONS_MANAGE].count));
	const bool reads =
		auth_may_publish_some(s, SLICE("$JS.API.CONSUMER.CREATE.>")) || (p && p->stations[STATIONS_READ].count);
	/* A queue stores the subject of its name, to which its creator must be allowed to subscribe. */
	const bool has_subjects = !p || !p->subscribe_allow.is_set || p->subscribe_allow.count;
	return (struct auth_creatable) { .stations = stations,
		.queues = stations && has_subjects,
		.groups = reads || (p && p->stations[STATIONS_MANAGE].count),
		.flows = reads && stations,
		.buckets = streams && auth_may_publish_some(s, SLICE("$KV.>")),
		.object_stores = streams && auth_may_publish_some(s, SLICE("$O.>")) };
}

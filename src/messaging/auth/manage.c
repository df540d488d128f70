/* SPDX-License-Identifier: Apache-2.0 */
/* The permissions on stations that the subject of a request does not decide (auth_manage.h). */
#include "thebes/auth_manage.h"

#include "station_rights.h"

static bool session_has_right(const struct auth_session *s, unsigned right, struct slice stream, struct slice group)
{
	const struct right_target target = { partition_station(stream), group };
	return s && auth_has_station_rights(s) && !s->permissions->view && token_is_station_name(target.station) &&
	       station_rights_include(s->permissions, right, target);
}

bool auth_manages_station(const struct auth_session *s, struct slice stream)
{
	return session_has_right(s, MANAGE, stream, SLICE_NULL) || (s && session_created_station(s, stream));
}

bool auth_reads_group(const struct auth_session *s, struct slice stream, struct slice group)
{
	return session_has_right(s, group.n ? GROUP : READ, stream, group);
}

bool auth_lacks_manage(const struct auth_session *s, struct slice subject, struct slice stream)
{
	return s && auth_is_confined(s, subject) && token_is_station_name(partition_station(stream)) &&
	       !auth_manages_station(s, stream) && !by_name_allows_partition(s, subject);
}

/* The rollup of a schedule only replaces that schedule, unless its subject is the one of ordinary messages. A stream
 * without schedules ignores the pattern `0`, and refuses all others. */
static bool msg_purges(const struct msg *m)
{
	const struct slice pattern = header_get(m->header, SLICE("Nats-Schedule"));
	if (pattern.n == 0 || slice_eq(pattern, SLICE("0")))
		return header_get(m->header, SLICE("Nats-Rollup")).p != NULL;
	const ptrdiff_t dot = slice_find(m->subject, '.');
	return header_get(m->header, SLICE("Nats-Schedule-Rollup")).p ||
	       (dot > 0 && slice_eq(slice_from(m->subject, (size_t)dot), SLICE(".final")));
}

bool auth_denies_rollup(const struct auth_session *s, const struct msg *m, struct slice stream)
{
	return s && auth_has_station_rights(s) && msg_purges(m) && auth_lacks_manage(s, m->subject, stream);
}

bool permissions_limit(const struct permissions *p, struct slice subject)
{
	return permissions_confine(p, subject) && station_rights_allow_only_own(p, subject);
}

bool auth_is_limited(const struct auth_session *s, struct slice subject)
{
	return s && permissions_limit(s->permissions, subject) && !by_name_allows_partition(s, subject) &&
	       !creator_allows_request(s, subject);
}

bool permissions_only_manage_pushed(const struct permissions *p, const struct auth_consumer *c)
{
	const struct right_target target = { partition_station(c->stream), c->name };
	return c->deliver_subject.n && station_rights_include(p, MANAGE, target) &&
	       !station_rights_include(p, GROUP, target);
}

bool auth_only_manages_pushed(const struct auth_session *s, const struct auth_consumer *c)
{
	return c->deliver_subject.n && auth_manages_station(s, c->stream) &&
	       !session_has_right(s, GROUP, c->stream, c->name);
}

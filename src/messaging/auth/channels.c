/* SPDX-License-Identifier: Apache-2.0 */
/* channels — rights on the channels of NATS Streaming, and on the subjects of its protocol. A user has a right on a channel
 * by the permissions for the subject of that name, or by rights on its station. A deny entry for the subject refuses both. */
#include "auth_internal.h"

#include "thebes/auth_channels.h"

static bool channel_pattern_applies(void *arg, const struct pattern *p)
{
	(void)arg;
	return p->queue.n == 0;
}

static bool channel_list_has(const struct patterns *list, struct slice subject)
{
	return patterns_match(list, subject, channel_pattern_applies, NULL);
}

static bool channel_is_allowed_by(const struct patterns *allow, struct slice name)
{
	return !allow->is_set || channel_list_has(allow, name);
}

/* Checks a subject of JetStream that has the stream between two texts. */
static bool channel_station_allows(
	const struct auth_session *s, const struct auth_channel *c, const char *before, const char *after)
{
	struct buf subject = { 0 };
	if (!c->is_foreign && !s->permissions->has_station_rights) return false;
	buf_append_str(&subject, before);
	buf_append_slice(&subject, c->stream);
	buf_append_str(&subject, after);
	bool is_allowed = permissions_allow_publish(s->permissions, buf_slice(&subject));
	buf_deinit(&subject);
	return is_allowed;
}

/* A deny entry may name the channel, or the subject of its station. */
static bool channel_is_denied_by(const struct patterns *deny, const struct auth_channel *c)
{
	struct buf subject = { 0 };
	if (deny->count == 0) return false;
	buf_printf(&subject, "%.*s.final", SLICE_FMT(c->stream));
	bool is_denied = channel_list_has(deny, c->name) || channel_list_has(deny, buf_slice(&subject));
	buf_deinit(&subject);
	return is_denied;
}

bool auth_may_write_channel(const struct auth_session *s, const struct auth_channel *c)
{
	const struct permissions *p = s->permissions;
	if (!s->account || !p) return s->account != NULL;
	if (channel_is_denied_by(&p->publish_deny, c)) return false;
	if (!c->is_foreign && channel_is_allowed_by(&p->publish_allow, c->name)) return true;
	return channel_station_allows(s, c, "", ".final");
}

bool auth_may_read_channel(const struct auth_session *s, const struct auth_channel *c)
{
	const struct permissions *p = s->permissions;
	if (!s->account || !p) return s->account != NULL;
	if (channel_is_denied_by(&p->subscribe_deny, c)) return false;
	if (station_rights_deny_reading(p, partition_station(c->stream))) return false;
	if (!c->is_foreign && channel_is_allowed_by(&p->subscribe_allow, c->name)) return true;
	return channel_station_allows(s, c, "$JS.API.CONSUMER.CREATE.", "") &&
	       channel_station_allows(s, c, "$JS.API.CONSUMER.MSG.NEXT.", ".stan");
}

/* The channel records the subject's traffic for the readers of its station, and answers the requests in it. */
bool auth_may_share_channel(const struct auth_session *s, struct slice name)
{
	const struct permissions *p = s->permissions;
	return !p ||
	       (channel_is_allowed_by(&p->subscribe_allow, name) && !channel_list_has(&p->subscribe_deny, name) &&
		       channel_is_allowed_by(&p->publish_allow, name) && !channel_list_has(&p->publish_deny, name));
}

/* ---- the subjects of the protocol ---- */

/* Returns the verb of `_STAN.VERB.CLUSTER[.REST]` if this server is that cluster; else it is empty. */
static struct slice streaming_verb(const struct auth_session *s, struct slice subject, struct slice *rest)
{
	struct slice id = s->auth->streaming_id, verb;
	size_t at = strlen("_STAN.");
	if (id.n == 0 || !slice_has_prefix(subject, SLICE("_STAN.")) || !subject_next(subject, &at, &verb))
		return SLICE_NULL;
	struct slice tail = slice_from(subject, at);
	if (!slice_has_prefix(tail, id) || (tail.n > id.n && tail.p[id.n] != '.')) return SLICE_NULL;
	*rest = slice_from(tail, id.n + 1);
	return verb;
}

/* Each request is checked again for its channel or its client. The server chooses the subjects of acks and heartbeats, so
 * no allow list has to name them. */
bool streaming_allows_publish(const struct auth_session *s, struct slice subject)
{
	static const char *const requests[] = { "discover", "pub", "sub", "unsub", "subclose", "close" };
	struct slice rest, verb = streaming_verb(s, subject, &rest);
	if (verb.n == 0 || s->permissions->view || channel_list_has(&s->permissions->publish_deny, subject))
		return false;
	for (size_t i = 0; i < COUNT_OF(requests); i++)
		if (slice_eq_str(verb, requests[i])) return s->permissions->has_station_rights;
	return slice_eq(verb, SLICE("ack")) || slice_eq(verb, SLICE("hb"));
}

bool streaming_is_inbox(const struct auth_session *s, struct slice subject)
{
	return s->auth->streaming_id.n && s->permissions->has_station_rights && !s->permissions->view &&
	       slice_has_prefix(subject, SLICE("_STAN.acks.")) && subject_is_literal(subject);
}

bool streaming_may_hide(const struct auth_session *s, struct slice pattern)
{
	return s->auth->streaming_id.n && subject_is_valid(pattern) && subject_overlaps(pattern, SLICE("_STAN.pub.>"));
}

bool streaming_hides(const struct auth_session *s, struct slice subject)
{
	struct auth_channel c = { 0 };
	const struct permissions *p = s->permissions;
	if (!slice_eq(streaming_verb(s, subject, &c.name), SLICE("pub")) || c.name.n == 0) return false;
	/* Which station a channel has is not known here. */
	if (p->stations[STATIONS_DENY_READ].count) return true;
	return channel_list_has(&p->subscribe_deny, c.name) || !channel_is_allowed_by(&p->subscribe_allow, c.name);
}

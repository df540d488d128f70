/* SPDX-License-Identifier: Apache-2.0 */
/* A station by name has two spellings: `orders` and `orders$1`. Rights on the station cover the first one too, and a deny
 * entry for one spelling also denies the other. Both hold only while the station has that setting, because `orders` may
 * otherwise be any subject or stream. So these results are not cached. */
#include "thebes/auth_by_name.h"

#include "auth_internal.h"

enum { STATION_NAME_BYTES_MAX = 128 };

/* `name` has '#' for '.'. */
static struct sub *marker_find(const struct auth_session *s, struct slice name)
{
	const struct slice prefix = SLICE(BY_NAME_MARKER_PREFIX);
	uint8_t text[sizeof BY_NAME_MARKER_PREFIX + STATION_NAME_BYTES_MAX];
	if (!s->account || name.n == 0 || name.n > STATION_NAME_BYTES_MAX) return NULL;
	memcpy(text, prefix.p, prefix.n);
	memcpy(text + prefix.n, name.p, name.n);
	return router_find_private(&s->account->router, slice_of(text, prefix.n + name.n));
}

/* Returns the stream name for the subject of a station, in `text`; empty if no station can have this subject. */
static struct slice name_of_subject(uint8_t text[STATION_NAME_BYTES_MAX], struct slice subject)
{
	if (subject.n > STATION_NAME_BYTES_MAX) return SLICE_NULL;
	for (size_t i = 0; i < subject.n; i++) {
		if (subject.p[i] == '#' || subject.p[i] == '$') return SLICE_NULL;
		text[i] = subject.p[i] == '.' ? '#' : subject.p[i];
	}
	return slice_of(text, subject.n);
}

static struct slice token_at(struct slice subject, size_t at)
{
	struct slice token = SLICE_NULL;
	if (at < subject.n) (void)subject_next(subject, &at, &token);
	return token;
}

/* Returns the token with the stream of a JetStream request to this cluster; empty for other subjects. */
static struct slice request_stream(const struct auth_session *s, struct slice subject)
{
	if (!auth_is_own_api(s, subject)) return SLICE_NULL;
	const struct link_request q = link_request_of(s->permissions, subject, subject);
	const bool is_of_jetstream = slice_has_prefix(q.request, SLICE("CONSUMER.")) ||
				     slice_has_prefix(q.request, SLICE("STREAM.")) ||
				     slice_has_prefix(q.request, SLICE("DIRECT."));
	return is_of_jetstream ? q.stream : SLICE_NULL;
}

/* Replaces the content of `to` by the subject with `name` and `suffix` in the place of its `token`, and returns it. */
static struct slice subject_respelled(
	struct buf *to, struct slice subject, struct slice token, struct slice name, const char *suffix)
{
	const size_t at = (size_t)(token.p - subject.p);
	buf_clear(to);
	buf_append_slice(to, slice_first(subject, at));
	buf_append_slice(to, name);
	buf_append_str(to, suffix);
	buf_append_slice(to, slice_from(subject, at + token.n));
	return buf_slice(to);
}

/* ---- deny entries ---- */

static bool entry_is_found(void *arg, const struct pattern *p)
{
	(void)arg;
	(void)p;
	return true;
}

static bool is_on_deny_list(const struct permissions *p, struct slice subject)
{
	return patterns_match(&p->publish_deny, subject, entry_is_found, NULL);
}

/* Returns true if the subject is denied with some partition of the station `name` in the place of its `token`. An entry
 * with a wildcard there denies partition 1; any other entry names the partition. */
static bool is_denied_for_partition(
	const struct permissions *p, struct slice subject, struct slice token, struct slice name)
{
	struct buf other = { 0 };
	bool is_denied = is_on_deny_list(p, subject_respelled(&other, subject, token, name, "$1"));
	for (size_t i = 0; i < p->publish_deny.count && !is_denied; i++) {
		const struct slice entry = p->publish_deny.at[i].subject;
		struct slice named;
		for (size_t at = 0; !is_denied && subject_next(entry, &at, &named);)
			is_denied = slice_eq(partition_station(named), name) &&
				    subject_match(entry, subject_respelled(&other, subject, token, named, ""));
	}
	buf_deinit(&other);
	return is_denied;
}

static bool request_is_denied_otherwise(const struct auth_session *s, struct slice subject, struct slice stream)
{
	const struct slice station = partition_station(stream);
	if (!marker_find(s, station.n ? station : stream)) return false;
	if (station.n == 0) return is_denied_for_partition(s->permissions, subject, stream, stream);
	struct buf other = { 0 };
	const bool is_denied = is_on_deny_list(s->permissions, subject_respelled(&other, subject, stream, station, ""));
	buf_deinit(&other);
	return is_denied;
}

static bool message_is_denied_otherwise(const struct auth_session *s, struct slice subject)
{
	uint8_t text[STATION_NAME_BYTES_MAX];
	const struct slice station = partition_station(token_at(subject, 0));
	if (station.n == 0) {
		const struct slice name = name_of_subject(text, subject), stored = SLICE("partition.final");
		return marker_find(s, name) &&
		       is_denied_for_partition(s->permissions, stored, token_at(stored, 0), name);
	}
	if (!marker_find(s, station)) return false;
	for (size_t i = 0; i < station.n; i++) text[i] = station.p[i] == '#' ? '.' : station.p[i];
	return is_on_deny_list(s->permissions, slice_of(text, station.n));
}

bool by_name_denies(const struct auth_session *s, struct slice subject)
{
	if (!s->permissions->publish_deny.count) return false;
	const struct slice stream = request_stream(s, subject);
	return stream.n ? request_is_denied_otherwise(s, subject, stream) : message_is_denied_otherwise(s, subject);
}

/* ---- rights on stations ---- */

bool by_name_respell(const struct auth_session *s, struct slice subject, struct buf *to)
{
	uint8_t text[STATION_NAME_BYTES_MAX];
	const struct slice stream = request_stream(s, subject),
			   name = stream.n ? stream : name_of_subject(text, subject);
	if (!marker_find(s, name)) return false;
	if (stream.n)
		(void)subject_respelled(to, subject, stream, name, "$1");
	else
		buf_printf(to, "%.*s$1.final", SLICE_FMT(name));
	return true;
}

/* Declaring the stream of a station by name changes nothing, and is answered like a request for information. */
static bool declaration_respell(const struct auth_session *s, struct slice subject, struct buf *to)
{
	const struct slice stream = request_stream(s, subject);
	if (!marker_find(s, stream)) return false;
	const struct slice request = link_request_of(s->permissions, subject, subject).request;
	if (!slice_has_prefix(request, SLICE("STREAM.CREATE.")) && !slice_has_prefix(request, SLICE("STREAM.UPDATE.")))
		return false;
	buf_printf(
		to, "%.*sSTREAM.INFO.%.*s$1", (int)(subject.n - request.n), (const char *)subject.p, SLICE_FMT(stream));
	return true;
}

static bool station_rights_allow_name(const struct auth_session *s, struct slice subject)
{
	struct permissions *p = s->permissions;
	struct buf other = { 0 };
	const bool is_allowed = p && p->has_station_rights &&
				(declaration_respell(s, subject, &other) || by_name_respell(s, subject, &other)) &&
				station_rights_allow_publish(p, buf_slice(&other)) && !is_on_deny_list(p, subject) &&
				!by_name_denies(s, subject);
	buf_deinit(&other);
	return is_allowed;
}

bool by_name_allows_request(const struct auth_session *s, struct slice subject)
{
	return auth_is_own_api(s, subject) && station_rights_allow_name(s, subject);
}

struct sub *auth_station_to_write(const struct auth_session *s, struct slice subject)
{
	uint8_t text[STATION_NAME_BYTES_MAX];
	struct sub *marker = marker_find(s, name_of_subject(text, subject));
	return marker && station_rights_allow_name(s, subject) ? marker : NULL;
}

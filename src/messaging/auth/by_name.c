/* SPDX-License-Identifier: Apache-2.0 */
/* A station by name has two spellings: `orders` and `orders$1`. Rights on the station cover the first one too, an allow
 * entry for the first covers the second, and a deny entry for one spelling also denies the other. All this holds only while
 * the station has that setting, because `orders` may otherwise be any subject or stream. So these results are not cached. */
#include "thebes/auth_by_name.h"

#include "auth_internal.h"

enum { STATION_NAME_BYTES_MAX = 128 };

/* `name` has '#' for '.'. `number` is empty for the marker of the station. */
static struct sub *account_find_marker(const struct account *account, struct slice name, struct slice number)
{
	const struct slice prefix = SLICE(BY_NAME_MARKER_PREFIX);
	uint8_t text[sizeof BY_NAME_MARKER_PREFIX + STATION_NAME_BYTES_MAX + U64_TEXT_MAX];
	if (!account || name.n == 0 || name.n > STATION_NAME_BYTES_MAX || number.n > U64_TEXT_MAX) return NULL;
	size_t n = prefix.n + name.n;
	memcpy(text, prefix.p, prefix.n);
	memcpy(text + prefix.n, name.p, name.n);
	if (number.n) {
		text[n++] = '.';
		memcpy(text + n, number.p, number.n);
	}
	return router_find_private(&account->router, slice_of(text, n + number.n));
}

static struct sub *marker_find(const struct auth_session *s, struct slice name)
{
	return account_find_marker(s->account, name, SLICE_NULL);
}

/* Requests and acks with the name then mean that stream. Messages still go to the station, and deny entries still apply. */
static bool account_has_name_taken(const struct account *account, struct slice name)
{
	return account_find_marker(account, name, SLICE(BY_NAME_TAKEN_TOKEN)) != NULL;
}

static bool stream_means_station(const struct auth_session *s, struct slice stream)
{
	return marker_find(s, stream) && !account_has_name_taken(s->account, stream);
}

static bool partition_has_marker(const struct account *account, struct slice stream)
{
	const struct slice name = partition_station(stream);
	if (name.n == 0) return false;
	const struct slice number = slice_from(stream, name.n + 1);
	return account_find_marker(account, name, slice_eq(number, SLICE("1")) ? SLICE_NULL : number) != NULL;
}

bool account_has_named_partition(const struct account *account, struct slice stream)
{
	return partition_has_marker(account, stream) && !account_has_name_taken(account, partition_station(stream));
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

/* Returns the token with the stream of a request about messages, consumers or jobs to this cluster; empty for other subjects. */
static struct slice request_stream(const struct auth *a, struct slice subject)
{
	if (!subject_is_of_own_api(a->policy->domain_prefix, subject)) return SLICE_NULL;
	const struct link_request q = link_request_of(NULL, subject, subject);
	const bool is_of_jetstream = slice_has_prefix(q.request, SLICE("CONSUMER.")) ||
				     slice_has_prefix(q.request, SLICE("STREAM.")) ||
				     slice_has_prefix(q.request, SLICE("DIRECT."));
	return is_of_jetstream || slice_has_prefix(q.request, SLICE("THEBES.JOB.")) ? q.stream : SLICE_NULL;
}

struct slice subject_stream(const struct account *account, struct slice subject)
{
	const struct slice stream = ack_short_stream(subject);
	return stream.n ? stream : request_stream(account->auth, subject);
}

struct slice subject_respelled(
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

/* Returns the subject, in `text`, for the stream name of a station that has a marker. */
static struct slice subject_of_name(uint8_t text[STATION_NAME_BYTES_MAX], struct slice name)
{
	ASSERT(name.n <= STATION_NAME_BYTES_MAX);
	for (size_t i = 0; i < name.n; i++) text[i] = name.p[i] == '#' ? '.' : name.p[i];
	return slice_of(text, name.n);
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
	return marker_find(s, station) && is_on_deny_list(s->permissions, subject_of_name(text, station));
}

/* A named ack is always meant for a partition. */
static bool ack_is_denied_otherwise(const struct auth_session *s, struct slice subject)
{
	struct buf other = { 0 };
	bool is_denied = false;
	if (ack_print_with_partition(&other, subject))
		is_denied = is_on_deny_list(s->permissions, buf_slice(&other));
	else if (s->account && ack_print_with_name(&other, subject) &&
		 is_on_deny_list(s->permissions, buf_slice(&other)))
		is_denied = partition_has_marker(s->account, ack_short_stream(subject)) ||
			    router_leads_to_station(&s->account->router, buf_slice(&other));
	buf_deinit(&other);
	return is_denied;
}

bool by_name_denies(const struct auth_session *s, struct slice subject)
{
	if (!s->permissions->publish_deny.count) return false;
	if (ack_short_stream(subject).n) return ack_is_denied_otherwise(s, subject);
	const struct slice stream = request_stream(s->auth, subject);
	return stream.n ? request_is_denied_otherwise(s, subject, stream) : message_is_denied_otherwise(s, subject);
}

bool auth_denies_subject(const struct auth_session *s, struct slice subject)
{
	return s->permissions && (is_on_deny_list(s->permissions, subject) || by_name_denies(s, subject));
}

struct slice by_name_denied_as(const struct auth_session *s, struct slice stream)
{
	const struct slice name = auth_has_publish_denials(s) ? partition_station(stream) : SLICE_NULL;
	return marker_find(s, name) ? name : SLICE_NULL;
}

bool by_name_hides_own_subject(const struct auth_session *s, struct slice name)
{
	uint8_t text[STATION_NAME_BYTES_MAX];
	return permissions_hide_messages(s->permissions, API_PREFIX, name, subject_of_name(text, name));
}

bool by_name_denies_reading(const struct auth_session *s, struct slice subject)
{
	uint8_t text[STATION_NAME_BYTES_MAX];
	const struct slice name = name_of_subject(text, subject);
	return station_rights_deny_reading(s->permissions, name) && marker_find(s, name);
}

/* ---- allow entries ---- */

/* Of the subjects of a partition, the name stands only for that under which its messages are stored. */
bool by_name_allows_partition(const struct auth_session *s, struct slice subject)
{
	struct permissions *p = s->permissions;
	if (!s->account || !p->publish_allow.count) return false;
	const struct slice first = token_at(subject, 0);
	const bool is_message = slice_eq(slice_from(subject, first.n), SLICE(".final"));
	const struct slice stream = is_message ? first : subject_stream(s->account, subject);
	if (is_message ? !partition_has_marker(s->account, stream) : !account_has_named_partition(s->account, stream))
		return false;

	uint8_t text[STATION_NAME_BYTES_MAX];
	struct buf other = { 0 };
	const struct slice name = partition_station(stream);
	const struct slice named =
		is_message ? subject_of_name(text, name) : subject_respelled(&other, subject, stream, name, "");
	const bool is_allowed =
		!permissions_confine(p, named) && permissions_allow_publish(p, named) && !is_on_deny_list(p, subject);
	buf_deinit(&other);
	return is_allowed;
}

/* ---- rights on stations ---- */

bool by_name_respell(const struct auth_session *s, struct slice subject, struct buf *to)
{
	uint8_t text[STATION_NAME_BYTES_MAX];
	const struct slice stream = request_stream(s->auth, subject),
			   name = stream.n ? stream : name_of_subject(text, subject);
	if (stream.n ? !stream_means_station(s, name) : !marker_find(s, name)) return false;
	if (stream.n)
		(void)subject_respelled(to, subject, stream, name, "$1");
	else
		buf_printf(to, "%.*s$1.final", SLICE_FMT(name));
	return true;
}

/* Declaring the stream of a station by name changes nothing, and is answered like a request for information. */
static bool declaration_respell(const struct auth_session *s, struct slice subject, struct buf *to)
{
	const struct slice stream = request_stream(s->auth, subject);
	if (!stream_means_station(s, stream)) return false;
	const struct slice request = link_request_of(s->permissions, subject, subject).request;
	if (!slice_has_prefix(request, SLICE("STREAM.CREATE.")) && !slice_has_prefix(request, SLICE("STREAM.UPDATE.")))
		return false;
	buf_printf(
		to, "%.*sSTREAM.INFO.%.*s", (int)(subject.n - request.n), (const char *)subject.p, SLICE_FMT(stream));
	return true;
}

static bool station_rights_allow_name(const struct auth_session *s, struct slice subject)
{
	struct permissions *p = s->permissions;
	if (!p || !p->has_station_rights) return false;
	struct buf info = { 0 }, other = { 0 };
	const bool is_declaration = declaration_respell(s, subject, &info);
	const bool is_allowed = by_name_respell(s, is_declaration ? buf_slice(&info) : subject, &other) &&
				station_rights_allow_publish(p, buf_slice(&other)) &&
				!auth_denies_subject(s, subject) &&
				!(is_declaration && auth_denies_subject(s, buf_slice(&info)));
	buf_deinit(&info);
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

/* SPDX-License-Identifier: Apache-2.0 */
/* delegation — the permissions that a request needs to leave its account or server (auth_delegation.h). The table is
 * documented in docs/operate/permissions.md. */
#include "auth_internal.h"

#include "thebes/auth_delegation.h"
#include "thebes/mqtt_store_name.h"

struct delegation {
	const char *request;    /* its beginning, after the prefix of the API */
	const char *needs[2];   /* requests with the same names that achieve as much; none: it needs the whole API */
	bool is_for_management; /* a leaf connection may count as a management user */
};

/* The first row that matches applies. */
static const struct delegation delegations[] = {
	{ .request = "THEBES.STATION." },
	{ .request = "THEBES.GROUP." },
	{ .request = "THEBES.FLOW." },
	{ .request = "THEBES.CONSUMER.RESET.", .needs = { "CONSUMER.DELETE.", "CONSUMER.DURABLE.CREATE." } },
	{ .request = "THEBES.TRACE.MESSAGE.", .needs = { "STREAM.MSG.GET.", "DLS.GET." } },
	{ .request = "THEBES.TRACE.SEARCH.", .needs = { "STREAM.MSG.GET.", "DLS.GET." } },
	{ .request = "THEBES.TRACE." },
	{ .request = "THEBES.DOCTOR" },
	{ .request = "THEBES.HISTORY." },
	{ .request = "THEBES.STAN.LIST" },
	{ .request = "THEBES.CLIENTS.LIST" },
	{ .request = "THEBES.CONNECTOR.LIST" },
	{ .request = "THEBES.CLUSTER." },
	{ .request = "THEBES.AUDIT.", .is_for_management = true },
	{ .request = "THEBES.CLIENTS.", .is_for_management = true },
	{ .request = "THEBES.CONNECTOR.", .is_for_management = true },
	{ .request = "THEBES.LEAF.", .is_for_management = true },
	{ .request = "THEBES.OIDC.", .is_for_management = true },
	{ .request = "THEBES.TIER.", .is_for_management = true },
};

struct slice subject_api_request(struct slice subject)
{
	struct slice token;
	size_t at = strlen("$JS.");
	if (!slice_has_prefix(subject, SLICE("$JS."))) return SLICE_NULL;
	for (int i = 0; i < 2 && subject_next(subject, &at, &token); i++)
		if (slice_eq(token, SLICE("API"))) return at < subject.n ? slice_from(subject, at) : SLICE_NULL;
	return SLICE_NULL;
}

static const struct delegation *delegation_of_request(struct slice request)
{
	if (!slice_has_prefix(request, SLICE("THEBES."))) return NULL;
	for (size_t i = 0; i < COUNT_OF(delegations); i++)
		if (slice_has_prefix(request, slice_of_str(delegations[i].request))) return &delegations[i];
	return NULL;
}

bool subject_opens_mqtt_store(struct slice subject)
{
	const struct slice info = SLICE(".STREAM.INFO." MQTT_STORE_NAME);
	struct slice token;
	for (size_t at = 0; subject_next(subject, &at, &token);)
		if (stream_name_is_of_mqtt(token))
			return subject.n < info.n || token.p + token.n != subject.p + subject.n ||
			       !slice_eq(slice_from(subject, subject.n - info.n), info);
	return false;
}

/* Sets *request to the subject without its prefix. An import, also one of another server, may have any prefix. */
static const struct delegation *delegation_find(struct slice subject, struct slice *request)
{
	static const struct delegation of_mqtt_store = { .request = "", .is_for_management = true };
	*request = subject_api_request(subject);
	if (subject_opens_mqtt_store(subject)) return &of_mqtt_store;
	if (request->n) return delegation_of_request(*request);
	*request = subject;
	for (ptrdiff_t dot; (dot = slice_find(*request, '.')) >= 0;) {
		*request = slice_from(*request, (size_t)dot + 1);
		const struct delegation *d = delegation_of_request(*request);
		if (d) return d;
	}
	return NULL;
}

static bool requests_are_allowed(const struct permissions *p, struct slice prefix, const char *verb, struct slice names)
{
	struct buf pattern = { 0 };
	buf_printf(&pattern, "%.*s%s%.*s", SLICE_FMT(prefix), verb, SLICE_FMT(names));
	bool is_allowed =
		subject_is_valid(buf_slice(&pattern)) && permissions_allow_publish_all(p, buf_slice(&pattern));
	buf_deinit(&pattern);
	return is_allowed;
}

static bool permissions_allow_delegation(const struct permissions *p, struct slice subject, struct slice target)
{
	struct slice request;
	const struct delegation *d = delegation_find(target, &request);
	if (!d) return true;
	if (d->is_for_management) return false;
	/* If an import has renamed the request itself, the related requests may have any subjects. */
	if (subject.n < request.n || !slice_eq(slice_from(subject, subject.n - request.n), request))
		return permissions_allow_publish_all(p, SLICE(">"));
	struct slice prefix = slice_first(subject, subject.n - request.n);
	if (!d->needs[0]) return requests_are_allowed(p, prefix, "", SLICE(">"));
	struct slice names = slice_from(request, strlen(d->request));
	return requests_are_allowed(p, prefix, d->needs[0], names) &&
	       requests_are_allowed(p, prefix, d->needs[1], names);
}

bool auth_may_delegate(const struct auth_session *s, struct slice subject, struct slice target)
{
	struct slice request;
	const struct delegation *d = s && s->permissions ? delegation_find(target, &request) : NULL;
	if (!d) return true;
	/* Under its own API, a user's other permissions apply to the calls too, as for a republish destination. */
	bool is_user = s->user || s->how != AUTH_BY_NOTHING; /* else it is an earlier import */
	if (is_user && !d->needs[0] && auth_is_own_api(s, subject) &&
		!permissions_allow_publish_all(s->permissions, SLICE(">")))
		return false;
	return permissions_allow_delegation(s->permissions, subject, target);
}

static bool subject_is_of_own_api(struct slice domain_prefix, struct slice subject)
{
	return slice_has_prefix(subject, API_PREFIX) || (domain_prefix.n && slice_has_prefix(subject, domain_prefix));
}

bool auth_is_own_api(const struct auth_session *s, struct slice subject)
{
	return subject_is_of_own_api(s->auth->policy->domain_prefix, subject);
}

bool auth_stays_in_domain(const struct auth_session *s)
{
	return s && s->permissions && s->permissions->stays_in_domain;
}

bool delegation_allows_publish(const struct permissions *p, struct slice subject)
{
	return subject_is_of_own_api(p->domain_prefix, subject) || permissions_allow_delegation(p, subject, subject);
}

bool delegation_needs_management(const struct auth_session *s, struct slice subject)
{
	const struct slice request = subject_api_request(subject);
	const struct delegation *d = delegation_of_request(request);
	return (subject_opens_mqtt_store(request.n ? subject : SLICE_NULL) || (d && d->is_for_management)) &&
	       !auth_is_own_api(s, subject);
}

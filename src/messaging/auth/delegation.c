/* SPDX-License-Identifier: Apache-2.0 */
/* Behind a link a request has the rights of the link, which may exceed those of its sender. So a request that leaves
 * its account or server must pass the rule in the column `links` of operations.def (auth_delegation.h). This file
 * has the rules about subjects, and bodies.c those about bodies. They are documented in docs/operate/permissions.md. */
#include "auth_internal.h"

#include "thebes/auth_sender.h"
#include "thebes/mqtt_store_name.h"

#define OWN_REQUESTS SLICE("THEBES.")

static const struct link_row {
	struct slice subject;
	enum links_rule rule;
} link_rows[] = {
#define REQUEST(name, subject, type, names, tail, body, runs_on, order, rights, links, ...)                            \
	{ { (const uint8_t *)(subject), sizeof(subject) - 1 }, LINKS_##links },
#define READ_REQUEST(name, subject, names, runs_on, rights, links)                                                     \
	{ { (const uint8_t *)(subject), sizeof(subject) - 1 }, LINKS_##links },
#include "thebes/operations.def"
};

/* ---- finding the rule ---- */

struct slice subject_api_request(struct slice subject)
{
	struct slice token;
	size_t at = strlen("$JS.");
	if (!slice_has_prefix(subject, SLICE("$JS."))) return SLICE_NULL;
	for (int i = 0; i < 2 && subject_next(subject, &at, &token); i++)
		if (slice_eq(token, SLICE("API"))) return at < subject.n ? slice_from(subject, at) : SLICE_NULL;
	return SLICE_NULL;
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

/* Returns false, and leaves *q, if no row matches. No row's subject continues that of another with further tokens. */
static bool link_request_match(struct link_request *q, struct slice request)
{
	for (const struct link_row *row = link_rows; row < link_rows + COUNT_OF(link_rows); row++) {
		const size_t n = row->subject.n;
		if (request.n < n || (request.n > n && request.p[n] != '.') || !slice_has_prefix(request, row->subject))
			continue;
		q->rule = row->rule;
		q->request = request;
		q->names = request.n > n ? slice_from(request, n + 1) : SLICE_NULL;
		return true;
	}
	return false;
}

/* An import, also one of another server, may have any prefix. So that the subjects of applications are not taken for
 * requests, those of JetStream count only after a token `API`, and only with a rule for their bodies. */
static void link_request_search(struct link_request *q, struct slice subject)
{
	struct slice token;
	for (size_t at = 0; subject_next(subject, &at, &token) && at < subject.n;) {
		const struct slice rest = slice_from(subject, at);
		const bool is_own = slice_has_prefix(rest, OWN_REQUESTS);
		if (!is_own && !slice_eq(token, SLICE("API"))) continue;
		if (link_request_match(q, rest) && (is_own || q->rule >= LINKS_CONFIG)) return;
		q->rule = LINKS_SUBJECT;
	}
}

/* A request under `THEBES.` without a row is one of a later version, and may do anything. */
struct link_request link_request_of(const struct permissions *p, struct slice subject, struct slice target)
{
	struct link_request q = { .permissions = p, .rule = LINKS_SUBJECT, .subject = subject };
	const struct slice request = subject_api_request(target);
	if (request.n == 0)
		link_request_search(&q, target);
	else if (!link_request_match(&q, request) && slice_has_prefix(request, OWN_REQUESTS))
		q.rule = LINKS_MANAGEMENT;
	if (request.n && subject_opens_mqtt_store(target)) q.rule = LINKS_MANAGEMENT;
	if (q.request.n && subject.n > q.request.n && slice_eq(slice_from(subject, subject.n - q.request.n), q.request))
		q.prefix = slice_first(subject, subject.n - q.request.n);
	if (q.names.n) (void)subject_next(q.names, &(size_t) { 0 }, &q.stream);
	return q;
}

enum links_rule subject_links_rule(struct slice subject)
{
	return subject_api_request(subject).n ? link_request_of(NULL, subject, subject).rule : LINKS_SUBJECT;
}

/* ---- rules about subjects ---- */

bool link_request_allows(const struct link_request *q, const char *verb, struct slice names)
{
	struct buf pattern = { 0 };
	if (q->prefix.n == 0) return permissions_allow_publish_all(q->permissions, SLICE(">"));
	buf_printf(&pattern, "%.*s%s%.*s", SLICE_FMT(q->prefix), verb, SLICE_FMT(names));
	bool is_allowed = subject_is_valid(buf_slice(&pattern)) &&
			  permissions_allow_publish_all(q->permissions, buf_slice(&pattern));
	buf_deinit(&pattern);
	return is_allowed;
}

static bool link_request_may_reset(const struct link_request *q)
{
	const struct auth_consumer c = { .stream = q->stream,
		.name = q->names.n > q->stream.n ? slice_from(q->names, q->stream.n + 1) : SLICE_NULL,
		.is_durable = true };
	struct buf create = { 0 }, removal = { 0 };
	buf_printf(&removal, "%.*sCONSUMER.DELETE.%.*s", SLICE_FMT(q->prefix), SLICE_FMT(q->names));
	buf_printf(&create, "%.*sCONSUMER.DURABLE.CREATE.%.*s", SLICE_FMT(q->prefix), SLICE_FMT(q->names));
	const bool may = link_request_allows(q, "CONSUMER.DELETE.", q->names) &&
			 !permissions_limit(q->permissions, buf_slice(&removal)) &&
			 link_request_allows(q, "CONSUMER.DURABLE.CREATE.", q->names) &&
			 !permissions_deny_consumer(q->permissions, q->prefix, buf_slice(&create), &c, NULL);
	buf_deinit(&create);
	buf_deinit(&removal);
	return may;
}

static bool link_request_may_trace(const struct link_request *q)
{
	const struct permissions *p = q->permissions;
	return link_request_allows(q, "STREAM.MSG.GET.", q->names) && link_request_allows(q, "DLS.GET.", q->names) &&
	       !permissions_deny_request(p, q->prefix, "DLS.LIST", q->stream, SLICE_NULL) &&
	       !permissions_deny_gets(p, q->prefix, q->subject, q->stream, NULL) &&
	       !permissions_hide_messages(p, q->prefix, q->stream, SLICE(">"));
}

/* A writer may cancel jobs, although it may not delete other messages. */
static bool link_request_may_delete(const struct link_request *q)
{
	if (!permissions_confine(q->permissions, q->subject))
		return link_request_allows(q, "STREAM.MSG.DELETE.", q->names);
	return !permissions_deny_request(q->permissions, q->prefix, "STREAM.MSG.DELETE", q->stream, SLICE_NULL);
}

static bool link_request_allows_subject(const struct link_request *q)
{
	if (permissions_limit(q->permissions, q->subject)) return false; /* the leader there does not know the user */
	switch (q->rule) {
	case LINKS_NEVER:
	case LINKS_MANAGEMENT: return false;
	case LINKS_ALL_SUBJECTS: return permissions_allow_publish_all(q->permissions, SLICE(">"));
	case LINKS_WHOLE_API:
	case LINKS_SETTINGS: return link_request_allows(q, "", SLICE(">"));
	case LINKS_RESET: return link_request_may_reset(q);
	case LINKS_REWIND: return !permissions_confine(q->permissions, q->subject) || link_request_may_reset(q);
	case LINKS_DELETE: return link_request_may_delete(q);
	case LINKS_TRACE: return link_request_may_trace(q);
	default: return true;
	}
}

/* ---- when a message is published ---- */

bool subject_is_of_own_api(struct slice domain_prefix, struct slice subject)
{
	return slice_has_prefix(subject, API_PREFIX) || (domain_prefix.n && slice_has_prefix(subject, domain_prefix));
}

bool auth_is_own_api(const struct auth_session *s, struct slice subject)
{
	return subject_is_of_own_api(s->auth->policy->domain_prefix, subject);
}

struct slice auth_domain(const struct auth *a)
{
	const struct slice prefix = a->policy->domain_prefix;
	return prefix.n ? slice_of(prefix.p + strlen("$JS."), prefix.n - strlen("$JS..API.")) : SLICE_NULL;
}

bool auth_stays_in_domain(const struct auth_session *s)
{
	return s && s->permissions && s->permissions->stays_in_domain;
}

bool delegation_allows_publish(const struct permissions *p, struct slice subject)
{
	if (subject_is_of_own_api(p->domain_prefix, subject)) return true;
	const struct link_request q = link_request_of(p, subject, subject);
	return link_request_allows_subject(&q);
}

/* The type is that of an unknown request, so command lines of all versions send the single requests themselves. */
void delegation_refuse(struct account *account, const struct msg *request, struct slice target)
{
	const bool needs_status = slice_has_prefix(link_request_of(NULL, target, target).request, SLICE("DIRECT.GET."));
	struct buf body = { 0 };
	buf_printf(&body,
		"{\"type\":\"io.nats.jetstream.api.v1.system_response\",\"error\":{\"code\":403,\"err_code\":%d,"
		"\"description\":\"Permissions Violation: over an import, a leaf connection or a gateway, this "
		"request could do more than the user's permissions allow\"}}",
		DELEGATION_ERROR_CODE);
	const struct msg answer = { .subject = request->reply,
		.header = needs_status ? SLICE("NATS/1.0 403 Permissions Violation\r\n\r\n") : SLICE_NULL,
		.payload = needs_status ? SLICE_NULL : buf_slice(&body),
		.account = account,
		.audience = sink_audience(request->from, request->reply) };
	if (!(request->flags & MSG_TRACE_ONLY)) (void)router_publish(&account->router, &answer);
	buf_deinit(&body);
}

/* Runs for each publish with a reply subject. memmem would cost a seventh of such a publish. */
static bool subject_has_api_token(struct slice subject)
{
	for (ptrdiff_t at; (at = slice_find(subject, 'A')) >= 0; subject = slice_from(subject, (size_t)at + 1))
		if (slice_has_prefix(slice_from(subject, (size_t)at), SLICE("API."))) return true;
	return false;
}

bool delegation_refuses_body(const struct permissions *p, const struct msg *m)
{
	const struct slice subject = m->subject;
	if (!subject_has_api_token(subject) || subject_is_of_own_api(p->domain_prefix, subject)) return false;
	const struct link_request q = link_request_of(p, subject, subject);
	if (link_request_allows_body(&q, m->payload)) return false;
	delegation_refuse(m->account, m, subject);
	return true;
}

bool delegation_needs_management(const struct auth_session *s, struct slice subject)
{
	return !auth_is_own_api(s, subject) && subject_links_rule(subject) <= LINKS_MANAGEMENT;
}

/* ---- when it enters an import ---- */

bool auth_may_delegate(struct sink_origin sender, struct slice subject, struct slice target, struct slice body)
{
	static const struct permissions none = { .publish_allow.is_set = true };
	const struct auth_session *s = sender.session;
	if (sender_is_management(sender)) return true;
	const struct link_request q = link_request_of(s ? s->permissions : &none, subject, target);
	if (q.rule <= LINKS_MANAGEMENT) return false;
	if (!q.permissions) return true;
	const bool uses_own_api = s && (s->user || s->how != AUTH_BY_NOTHING) && auth_is_own_api(s, subject);
	/* Under its own API, a user's other permissions apply to the calls too, as for a republish destination. */
	if (uses_own_api && q.rule <= LINKS_SETTINGS) return permissions_allow_publish_all(q.permissions, SLICE(">"));
	/* The API of this cluster repeats its checks for such a user, and knows what a change keeps. But the node that finds a
	 * message knows only the import. */
	const bool is_checked_there =
		uses_own_api && auth_is_own_api(s, target) &&
		!(q.rule == LINKS_GET && permissions_hide_messages(q.permissions, q.prefix, q.stream, SLICE(">")));
	return link_request_allows_subject(&q) && (is_checked_there || link_request_allows_body(&q, body));
}

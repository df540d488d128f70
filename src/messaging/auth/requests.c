/* SPDX-License-Identifier: Apache-2.0 */
/* Permissions name subjects, but JetStream has several subjects for one action, and the work of a request may
 * outlast it. So these checks apply a user's permissions to the meaning of a request, and to the work that it leaves
 * running. */
#include "auth_internal.h"

#include "thebes/auth_manage.h"
#include "thebes/auth_receive.h"

static bool pattern_is_found(void *arg, const struct pattern *p)
{
	(void)arg;
	(void)p;
	return true;
}

static bool pattern_has_text(const struct pattern *p, const char *text)
{
	return memmem(p->subject.p, p->subject.n, text, strlen(text)) != NULL;
}

static bool list_matches(const struct patterns *list, struct slice subject)
{
	return patterns_match(list, subject, pattern_is_found, NULL);
}

/* Replaces the content of `b` by `PREFIX.REQUEST.STREAM[.CONSUMER]`, and returns it. */
static struct slice request_subject_under(
	struct buf *b, struct slice prefix, const char *request, struct slice stream, struct slice consumer)
{
	buf_clear(b);
	buf_printf(b, "%.*s%s.%.*s%s%.*s", SLICE_FMT(prefix), request, SLICE_FMT(stream), consumer.n ? "." : "",
		SLICE_FMT(consumer));
	return buf_slice(b);
}

static struct slice request_subject(struct buf *b, const char *request, struct slice stream, struct slice consumer)
{
	return request_subject_under(b, API_PREFIX, request, stream, consumer);
}

struct slice auth_domain_prefix(const struct auth_session *s)
{
	return s->auth ? s->auth->policy->domain_prefix : SLICE_NULL;
}

struct slice auth_subject_meant(const struct auth_session *s, struct slice subject)
{
	return domain_strip_bucket(auth_domain_prefix(s), subject);
}

/* ---- staying inside stations ---- */

bool permissions_confine(const struct permissions *p, struct slice subject)
{
	return p && p->has_station_rights && !list_matches(&p->publish_allow, subject);
}

bool auth_is_confined(const struct auth_session *s, struct slice subject)
{
	return permissions_confine(s->permissions, subject);
}

/* A user who may watch the whole bucket learns its keys anyway. */
bool permissions_only_look_up(const struct permissions *p, struct slice subject, struct slice stream)
{
	if (!slice_has_prefix(stream, SLICE("KV_")) || !permissions_confine(p, subject)) return false;
	struct buf b = { 0 };
	const bool may_watch =
		subject_is_valid(stream) &&
		(permissions_allow_publish_all(p, request_subject(&b, "CONSUMER.CREATE", stream, SLICE_NULL)) ||
			permissions_allow_publish_all(p, request_subject(&b, "CONSUMER.CREATE", stream, SLICE("*.>"))));
	buf_deinit(&b);
	return !may_watch;
}

bool auth_only_looks_up(const struct auth_session *s, struct slice subject, struct slice stream)
{
	return permissions_only_look_up(s->permissions, subject, stream);
}

static bool pattern_is_for_all_queues(void *arg, const struct pattern *p)
{
	(void)arg;
	return p->queue.n == 0;
}

/* The Memphis SDKs publish to a partition 0, which is a subject of the station's last partition. */
static bool is_partition_zero(struct slice stream, struct slice pattern)
{
	ptrdiff_t dollar = slice_find(stream, '$');
	if (dollar <= 0 || !slice_has_prefix(pattern, slice_first(stream, (size_t)dollar))) return false;
	return slice_eq_str(slice_from(pattern, (size_t)dollar), "$0.final");
}

bool subject_is_of_stream(struct slice pattern, struct slice stream)
{
	return (slice_has_prefix(pattern, stream) && (pattern.n == stream.n || pattern.p[stream.n] == '.')) ||
	       is_partition_zero(stream, pattern);
}

bool permissions_allow_record(const struct permissions *p, struct slice stream, struct slice pattern)
{
	if (subject_is_of_stream(pattern, stream)) return true;
	return subject_is_valid(pattern) &&
	       patterns_cover(&p->subscribe_allow, pattern, pattern_is_for_all_queues, NULL) &&
	       !patterns_overlap(&p->subscribe_deny, pattern);
}

bool auth_may_record(const struct auth_session *s, struct slice stream, struct slice pattern)
{
	return permissions_allow_record(s->permissions, stream, pattern);
}

bool auth_may_deliver_to(const struct auth_session *s, struct slice subject)
{
	struct auth_session without_responses = *s; /* these allow one message, not a consumer */
	without_responses.replies = NULL;
	return auth_audience(&without_responses, subject, 0) != MSG_FOR_NOBODY;
}

bool auth_has_station_rights(const struct auth_session *s)
{
	return s->permissions && s->permissions->has_station_rights;
}

bool auth_may_write(const struct auth_session *s, struct slice subject)
{
	if (!s->permissions) return true;
	return permissions_allow_publish(s->permissions, subject) ? !by_name_denies(s, subject)
								  : by_name_allows_partition(s, subject);
}

bool auth_may_get_last(const struct auth_session *s, struct slice stream, struct slice subject)
{
	struct buf b = { 0 };
	bool may = auth_may_write(s, request_subject(&b, "DIRECT.GET", stream, subject)) ||
		   auth_may_write(s, request_subject(&b, "STREAM.MSG.GET", stream, SLICE_NULL));
	buf_deinit(&b);
	return may && !auth_hides_messages(s, stream, subject);
}

bool auth_may_cancel(const struct auth_session *s, struct slice stream)
{
	struct buf b = { 0 };
	const bool may = auth_may_write(s, request_subject(&b, "THEBES.JOB.CANCEL", stream, SLICE_NULL));
	buf_deinit(&b);
	return may && !auth_denies_request(s, "STREAM.MSG.DELETE", stream, SLICE_NULL);
}

bool auth_has_station(const struct auth_session *s, struct slice stream)
{
	return s->permissions && station_rights_cover_stream(s->permissions, stream);
}

bool auth_can_receive(const struct auth_session *s, const struct msg *delivery)
{
	static const struct slice acks = SLICE("$JS.ACK.");
	const struct permissions *p = s->permissions;
	if (p && p->view) return viewer_accepts(p, delivery);
	if (!p || !p->has_station_rights || !delivery->to.n || !slice_has_prefix(delivery->reply, acks)) return true;
	struct slice stream;
	size_t at = acks.n;
	if (!subject_next(delivery->reply, &at, &stream) || station_rights_cover_delivery(p, stream, delivery->reply))
		return true;
	if (station_rights_deny_reading(p, partition_station(stream))) return false;
	return list_matches(&p->subscribe_allow, delivery->to) || list_matches(&p->publish_allow, delivery->reply) ||
	       patterns_overlap(&p->publish_allow, SLICE("$JS.API.CONSUMER.>"));
}

void auth_guard_print(const struct auth_session *s, struct slice subject, struct buf *to)
{
	const struct permissions *p = s->permissions;
	if (p && p->has_station_rights && !list_matches(&p->subscribe_allow, subject) &&
		!patterns_overlap(&p->publish_allow, SLICE("$JS.ACK.>")) &&
		!patterns_overlap(&p->publish_allow, SLICE("$JS.API.CONSUMER.>")))
		station_rights_print_guard(p, to);
}

/* ---- the forms of a request ---- */

bool permissions_deny_request(
	const struct permissions *p, struct slice prefix, const char *request, struct slice first, struct slice second)
{
	struct buf b = { 0 };
	bool is_denied = p && prefix.n &&
			 list_matches(&p->publish_deny, request_subject_under(&b, prefix, request, first, second));
	buf_deinit(&b);
	return is_denied;
}

bool auth_denies_request(const struct auth_session *s, const char *request, struct slice first, struct slice second)
{
	const struct slice name = by_name_denied_as(s, first);
	return permissions_deny_request(s->permissions, API_PREFIX, request, first, second) ||
	       (name.n && permissions_deny_request(s->permissions, API_PREFIX, request, name, second));
}

/* Returns the request with `name` in the place of its stream. The result may be in `b`. */
static struct slice request_with_name(
	const struct auth_session *s, struct buf *b, struct slice subject, struct slice name)
{
	const struct slice stream = subject_stream(s->account, subject);
	return stream.n ? subject_respelled(b, subject, stream, name, "") : subject;
}

enum consumer_form { FORM_OLD, FORM_NAMED, FORM_FILTERED, FORM_COUNT };

/* Replaces the content of `b` by a subject that creates the consumer, and returns it. */
static struct slice consumer_subject(
	struct buf *b, struct slice prefix, const struct auth_consumer *c, enum consumer_form form)
{
	if (form == FORM_OLD && c->is_durable)
		return request_subject_under(b, prefix, "CONSUMER.DURABLE.CREATE", c->stream, c->name);
	if (form == FORM_OLD) return request_subject_under(b, prefix, "CONSUMER.CREATE", c->stream, SLICE_NULL);
	/* Only entries with a wildcard match the name `*`, and they would match any name that the server chooses. */
	(void)request_subject_under(b, prefix, "CONSUMER.CREATE", c->stream, c->name.n ? c->name : SLICE("*"));
	if (form == FORM_FILTERED && c->filter.n) buf_printf(b, ".%.*s", SLICE_FMT(c->filter));
	return buf_slice(b);
}

static bool pattern_names_form(void *arg, const struct pattern *p)
{
	(void)arg;
	return pattern_has_text(p, ".CONSUMER.CREATE.") || pattern_has_text(p, ".CONSUMER.DURABLE.");
}

bool permissions_deny_consumer(const struct permissions *p, struct slice prefix, struct slice subject,
	const struct auth_consumer *c, struct buf *denied)
{
	if (!p || !prefix.n || !p->publish_deny.count ||
		patterns_match(&p->publish_allow, subject, pattern_names_form, NULL))
		return false;
	struct buf b = { 0 };
	bool is_denied = false;
	for (enum consumer_form form = 0; form < FORM_COUNT && !is_denied; form++)
		is_denied = list_matches(&p->publish_deny, consumer_subject(&b, prefix, c, form));
	if (is_denied && denied) buf_append_slice(denied, buf_slice(&b));
	buf_deinit(&b);
	return is_denied;
}

bool auth_denies_consumer(
	const struct auth_session *s, struct slice subject, const struct auth_consumer *c, struct buf *denied)
{
	if (permissions_deny_consumer(s->permissions, API_PREFIX, subject, c, denied)) return true;
	struct auth_consumer named = *c;
	struct buf b = { 0 };
	named.stream = by_name_denied_as(s, c->stream);
	const bool is_denied =
		named.stream.n && permissions_deny_consumer(s->permissions, API_PREFIX,
					  request_with_name(s, &b, subject, named.stream), &named, denied);
	buf_deinit(&b);
	return is_denied;
}

/* ---- origins of mirrors and sources ---- */

bool auth_has_publish_denials(const struct auth_session *s)
{
	return s && s->permissions && s->permissions->publish_deny.count;
}

/* The server sends the request with its own rights. An allow list does not count, as in nats-server. */
bool permissions_deny_origin(const struct permissions *p, const struct auth_origin *o)
{
	if (!p || o->api.n == 0) return false;
	const struct auth_consumer c = { .stream = o->stream, .filter = o->filter };
	struct buf api = { 0 }, request = { 0 };
	buf_printf(&api, "%.*s.", SLICE_FMT(o->api));
	const struct slice prefix = buf_slice(&api);
	const struct slice subject =
		o->consumer.n ? request_subject_under(&request, prefix, "CONSUMER.RESET", o->stream, o->consumer)
			      : consumer_subject(&request, prefix, &c, o->filter.n ? FORM_FILTERED : FORM_OLD);
	const bool is_denied = list_matches(&p->publish_deny, subject) ||
			       (o->consumer.n == 0 && permissions_deny_consumer(p, prefix, subject, &c, NULL));
	buf_deinit(&api);
	buf_deinit(&request);
	return is_denied;
}

bool auth_denies_origin(const struct auth_session *s, const struct auth_origin *o)
{
	return permissions_deny_origin(s->permissions, o);
}

/* ---- the forms of a get ---- */

/* An entry as wide as `$JS.API.STREAM.>` is about managing streams, and leaves direct gets alone. */
static bool pattern_is_about_gets(void *arg, const struct pattern *p)
{
	(void)arg;
	return pattern_has_text(p, ".MSG.") || pattern_has_text(p, ".DIRECT.");
}

static bool pattern_names_get(void *arg, const struct pattern *p)
{
	(void)arg;
	return pattern_has_text(p, ".MSG.GET.") || pattern_has_text(p, ".DIRECT.GET.");
}

bool permissions_deny_gets(
	const struct permissions *p, struct slice prefix, struct slice subject, struct slice stream, struct buf *denied)
{
	static const char *const forms[] = { "DIRECT.GET", "STREAM.MSG.GET" };
	if (!p || !prefix.n || !p->publish_deny.count ||
		patterns_match(&p->publish_allow, subject, pattern_names_get, NULL))
		return false;
	struct buf b = { 0 };
	bool is_denied = false;
	for (size_t i = 0; i < COUNT_OF(forms) && !is_denied; i++)
		is_denied = patterns_match(&p->publish_deny,
			request_subject_under(&b, prefix, forms[i], stream, SLICE_NULL), pattern_is_about_gets, NULL);
	if (is_denied && denied) buf_append_slice(denied, buf_slice(&b));
	buf_deinit(&b);
	return is_denied;
}

bool auth_denies_gets(const struct auth_session *s, struct slice subject, struct slice stream, struct buf *denied)
{
	if (permissions_deny_gets(s->permissions, API_PREFIX, subject, stream, denied)) return true;
	const struct slice name = by_name_denied_as(s, stream);
	struct buf b = { 0 };
	const bool is_denied = name.n && permissions_deny_gets(s->permissions, API_PREFIX,
						 request_with_name(s, &b, subject, name), name, denied);
	buf_deinit(&b);
	return is_denied;
}

/* Entries that also match the request without a subject are those of auth_denies_gets. */
bool permissions_hide_messages(
	const struct permissions *p, struct slice prefix, struct slice stream, struct slice subjects)
{
	const struct patterns *deny = p && prefix.n ? &p->publish_deny : NULL;
	if (!deny || !deny->count) return false;
	struct buf b = { 0 };
	struct slice by_subject = request_subject_under(&b, prefix, "DIRECT.GET", stream, subjects);
	struct slice by_body = slice_first(by_subject, by_subject.n - subjects.n - 1);
	bool may_hide = subject_is_valid(by_subject) && patterns_overlap(deny, by_subject), hides = false;
	for (size_t i = 0; may_hide && i < deny->count && !hides; i++)
		hides = subject_overlaps(deny->at[i].subject, by_subject) &&
			!subject_match(deny->at[i].subject, by_body);
	buf_deinit(&b);
	return hides;
}

bool auth_hides_messages(const struct auth_session *s, struct slice stream, struct slice subjects)
{
	const struct slice name = by_name_denied_as(s, stream);
	/* The messages of the name are stored under the subjects of the partitions. */
	return permissions_hide_messages(s->permissions, API_PREFIX, stream, subjects) ||
	       (name.n && (permissions_hide_messages(s->permissions, API_PREFIX, name, subjects) ||
				  (subject_is_valid(subjects) && subject_overlaps(subjects, SLICE("*.final")) &&
					  by_name_hides_own_subject(s, name))));
}

/* ---- work that outlives its request ---- */

static bool session_may_request(const struct auth_session *s, struct slice subject)
{
	return auth_may_write(s, subject) || by_name_allows_request(s, subject) || creator_allows_request(s, subject);
}

bool auth_user_may_pull(
	struct account *a, struct slice user, struct slice stream, struct slice consumer, struct slice reply)
{
	struct auth_session s;
	struct buf b = { 0 };
	if (!auth_session_of_user(&s, a, user)) return false;
	struct slice subject = request_subject(&b, "CONSUMER.MSG.NEXT", stream, consumer);
	bool is_local = subject_is_gateway(reply); /* only local clients have such inboxes */
	bool may = session_may_request(&s, subject) &&
		   (is_local || !auth_is_confined(&s, subject) || auth_may_deliver_to(&s, reply));
	buf_deinit(&b);
	auth_session_release(&s);
	return may;
}

bool auth_user_may_get(struct account *a, struct slice user, struct slice stream, struct slice subject)
{
	struct auth_session s;
	if (!auth_session_of_user(&s, a, user)) return false;
	bool may = !auth_hides_messages(&s, stream, subject);
	auth_session_release(&s);
	return may;
}

bool auth_user_may_back_up(struct account *a, struct slice user, struct slice stream)
{
	struct auth_session s;
	struct buf b = { 0 };
	if (!auth_session_of_user(&s, a, user)) return false;
	bool may = session_may_request(&s, request_subject(&b, "STREAM.SNAPSHOT", stream, SLICE_NULL));
	buf_deinit(&b);
	auth_session_release(&s);
	return may;
}

bool auth_user_is_management(struct account *a, struct slice user)
{
	struct auth_session s;
	if (!auth_session_of_user(&s, a, user)) return false;
	bool is_management = auth_session_is_management(&s);
	auth_session_release(&s);
	return is_management;
}

static bool session_may_create(const struct auth_session *s, const struct auth_consumer *c)
{
	struct buf b = { 0 }, denied = { 0 };
	bool may = false;
	for (enum consumer_form form = 0; form < FORM_COUNT && !may; form++) {
		struct slice subject = consumer_subject(&b, API_PREFIX, c, form);
		may = session_may_request(s, subject) && !auth_denies_consumer(s, subject, c, &denied) &&
		      (!c->deliver_subject.n || !auth_is_confined(s, subject) ||
			      (auth_may_deliver_to(s, c->deliver_subject) && !auth_only_manages_pushed(s, c)));
	}
	buf_deinit(&b);
	buf_deinit(&denied);
	return may;
}

bool session_may_consume_pushed(const struct auth_session *s, const struct auth_consumer *c)
{
	const struct permissions *p = s->permissions;
	const bool is_listed = !p->subscribe_allow.is_set || list_matches(&p->subscribe_allow, c->deliver_subject);
	if (is_listed && !list_matches(&p->subscribe_deny, c->deliver_subject)) return true;

	struct buf ack = { 0 };
	buf_printf(&ack, "$JS.ACK.%.*s.%.*s.1.1.1.1.0", SLICE_FMT(c->stream), SLICE_FMT(c->name));
	const bool may = auth_may_write(s, buf_slice(&ack)) || session_may_create(s, c);
	buf_deinit(&ack);
	return may;
}

bool auth_user_may_create(struct account *a, struct slice user, const struct auth_consumer *c)
{
	struct auth_session s;
	if (!auth_session_of_user(&s, a, user)) return false;
	bool may = session_may_create(&s, c);
	auth_session_release(&s);
	return may;
}

bool auth_owner_may_create(struct account *account, struct slice owner, const struct auth_consumer *c)
{
	struct auth_session s;
	if (!auth_session_of_owner(&s, account, owner)) return false;
	bool may = session_may_create(&s, c);
	auth_session_release(&s);
	return may;
}

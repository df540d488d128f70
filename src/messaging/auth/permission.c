/* SPDX-License-Identifier: Apache-2.0 */
/* permission — checks of publishes, subscriptions and deliveries. Results for publishing are cached in a
 * small table with the complete subject, because with a hash alone a client could get the result of another subject
 * with the same hash. */
#include "auth_internal.h"

#include "thebes/auth_receive.h"
#include "thebes/auth_requests.h"

static bool pattern_is_any(void *arg, const struct pattern *p)
{
	(void)arg;
	(void)p;
	return true;
}

static bool pattern_has_no_queue(void *arg, const struct pattern *p)
{
	(void)arg;
	return p->queue.n == 0;
}

static bool publish_look_up(const struct permissions *p, struct slice subject)
{
	if (subject_opens_mqtt_store(subject)) return false;
	bool allowed = !p->publish_allow.is_set || patterns_match(&p->publish_allow, subject, pattern_is_any, NULL) ||
		       station_rights_allow_publish(p, subject);
	return allowed && !patterns_match(&p->publish_deny, subject, pattern_is_any, NULL) &&
	       delegation_allows_publish(p, subject);
}

bool permissions_allow_publish(struct permissions *p, struct slice subject)
{
	static const size_t remembered_max = sizeof((struct verdict_entry *)0)->subject;
	if (subject.n == 0 || subject.n > remembered_max) return publish_look_up(p, subject);
	if (!p->verdicts) p->verdicts = mem_zalloc(VERDICT_ENTRIES * sizeof *p->verdicts);
	uint64_t hash = hash_bytes(subject.p, subject.n, p->seed);
	struct verdict_entry *e = &p->verdicts[hash % VERDICT_ENTRIES];
	if (e->hash == hash && e->subject_bytes == subject.n && memcmp(e->subject, subject.p, subject.n) == 0)
		return e->allowed;
	e->hash = hash;
	e->subject_bytes = (uint8_t)subject.n;
	memcpy(e->subject, subject.p, subject.n);
	e->allowed = publish_look_up(p, subject);
	return e->allowed;
}

/* Returns true for subjects that are longer than `prefix` and begin with it. */
static bool subject_is_under(struct slice subject, struct slice prefix)
{
	return subject.n > prefix.n && slice_has_prefix(subject, prefix);
}

bool subject_is_gateway(struct slice subject)
{
	return subject_is_under(subject, SLICE("_GR_.")) || subject_is_under(subject, SLICE("$GR."));
}

/* Requests to the authorization service have passwords, and its answers have JWTs. */
static bool callout_is_hidden_from(const struct auth_session *s)
{
	return s->account->hosts_callout && !s->carries_callout && !(s->user && s->user->is_callout_service);
}

static bool subject_is_of_callout(struct slice subject)
{
	return slice_eq(subject, AUTH_CALLOUT_SUBJECT) || subject_is_under(subject, AUTH_CALLOUT_INBOX);
}

static bool subject_may_be_reserved(struct slice s) { return s.n && (s.p[0] == '_' || s.p[0] == '$'); }

/* Returns true for subjects that servers use among themselves. */
static bool subject_is_reserved(const struct auth_session *s, struct slice subject)
{
	if (!subject_may_be_reserved(subject)) return false;
	if (s->account->hosts_callout && slice_eq(subject, AUTH_CALLOUT_SUBJECT)) return true;
	if (callout_is_hidden_from(s) && subject_is_of_callout(subject)) return true;
	return subject_is_gateway(subject) || (!s->account->is_system && slice_has_prefix(subject, SLICE("$NRG.")));
}

/* A right on a station includes reading its schema. Attachments change, so this result is not cached. */
static bool is_about_own_schema(const struct auth_session *s, struct slice subject)
{
	struct slice schema = station_rights_schema_read(s->permissions, subject);
	return schema.n && s->auth->uses_schema &&
	       !patterns_match(&s->permissions->publish_deny, subject, pattern_is_any, NULL) &&
	       s->auth->uses_schema(s->auth->uses_schema_arg, s, schema);
}

static __attribute__((noinline)) bool session_may_publish(
	struct auth_session *s, struct slice subject, bool may_respond, uint64_t now_ns)
{
	if (!s->account || subject_is_reserved(s, subject)) return false;
	if (!s->permissions) return auth_session_is_management(s) || !delegation_needs_management(s, subject);
	if (permissions_allow_publish(s->permissions, subject)) return !by_name_denies(s, subject);
	if (by_name_allows_partition(s, subject)) return true;
	if (by_name_allows_request(s, subject) || streaming_allows_publish(s, subject)) return true;
	return is_about_own_schema(s, subject) || creator_allows_request(s, subject) ||
	       (may_respond && s->replies && replies_use(s->replies, subject, now_ns));
}

bool auth_can_always_publish(struct auth_session *s, struct slice subject)
{
	return session_may_publish(s, subject, false, 0);
}

/* Small enough to be inlined into the path of a message. */
bool auth_can_publish(struct auth_session *s, struct slice subject, uint64_t now_ns)
{
	return (s->account && !s->permissions && !subject_may_be_reserved(subject)) ||
	       session_may_publish(s, subject, true, now_ns);
}

bool auth_can_reply(struct slice reply)
{
	if (reply.n == 0 || (reply.p[0] != '_' && reply.p[0] != '$')) return true;
	return !slice_has_prefix(reply, SLICE("_R_.")) && !subject_is_under(reply, SLICE("$JS.")) &&
	       !subject_is_gateway(reply);
}

/* Returns true if some subscription to the subject can be allowed. */
static bool subscribe_look_up(const struct permissions *p, struct slice subject)
{
	if (patterns_match(&p->subscribe_deny, subject, pattern_has_no_queue, NULL)) return false;
	return !p->subscribe_allow.is_set || patterns_match(&p->subscribe_allow, subject, pattern_is_any, NULL) ||
	       station_rights_allow_subscribe(p, subject);
}

static bool subscribe_is_denied(const struct permissions *p, struct slice pattern)
{
	return patterns_cover(&p->subscribe_deny, pattern, pattern_has_no_queue, NULL);
}

bool auth_receives_nothing(const struct auth_session *s)
{
	const struct permissions *p = s->permissions;
	if (!p) return false;
	if (subscribe_is_denied(p, SLICE("*")) && subscribe_is_denied(p, SLICE("*.>"))) return true;
	if (!p->subscribe_allow.is_set || p->has_station_rights) return false;
	for (size_t i = 0; i < p->subscribe_allow.count; i++)
		if (!subscribe_is_denied(p, p->subscribe_allow.at[i].subject)) return false;
	return true;
}

bool permissions_allow_publish_all(const struct permissions *p, struct slice pattern)
{
	bool allowed = !p->publish_allow.is_set || patterns_cover(&p->publish_allow, pattern, pattern_is_any, NULL) ||
		       station_rights_allow_publish(p, pattern);
	return allowed && !patterns_overlap(&p->publish_deny, pattern);
}

bool auth_may_publish_some(const struct auth_session *s, struct slice pattern)
{
	const struct permissions *p = s->permissions;
	if (!p) return true;
	if (patterns_cover(&p->publish_deny, pattern, pattern_is_any, NULL)) return false;
	return !p->publish_allow.is_set || patterns_overlap(&p->publish_allow, pattern) ||
	       station_rights_allow_publish(p, pattern);
}

/* Others may serve a subject to which the user may subscribe, and a user with rights on stations chooses what the server
 * sends. So its replies go only to inboxes: `_INBOX.…`, or a prefix of its own such as `_INBOX_billing.…`. */
static bool reply_look_up(const struct permissions *p, struct slice reply)
{
	return (!p->has_station_rights || slice_has_prefix(reply, SLICE("_INBOX"))) && subscribe_look_up(p, reply);
}

bool permissions_allow_delivery_to(const struct permissions *p, struct slice subject)
{
	return subject_check(subject) != SUBJECT_WILDCARD && (publish_look_up(p, subject) || reply_look_up(p, subject));
}

enum msg_audience auth_audience(const struct auth_session *s, struct slice reply, uint64_t now_ns)
{
	const struct permissions *p = s->permissions;
	if (s->account && callout_is_hidden_from(s) && subject_is_of_callout(reply)) return MSG_FOR_NOBODY;
	if (p && subject_check(reply) == SUBJECT_WILDCARD)
		return permissions_allow_publish_all(p, reply) ? MSG_FOR_ALL : MSG_FOR_NOBODY;
	if (!p || (publish_look_up(p, reply) && !by_name_denies(s, reply))) return MSG_FOR_ALL;
	if (s->replies && replies_use(s->replies, reply, now_ns)) return MSG_FOR_ALL;
	if (slice_has_prefix(reply, SLICE("$JS.")) && creator_allows_request(s, reply)) return MSG_FOR_ALL;
	if (streaming_is_inbox(s, reply)) return MSG_FOR_CLIENTS;
	return reply_look_up(p, reply) ? MSG_FOR_CLIENTS : MSG_FOR_NOBODY;
}

static bool queue_is_covered(struct slice queue, struct slice pattern)
{
	return slice_eq(queue, pattern) || (subject_is_valid(queue) && subject_is_subset(queue, pattern));
}

/* The entries of a list that cover a subscription: those without a queue apply to all subscriptions, those with a
 * queue to the queues that they name. */
struct coverage {
	bool plain;      /* an entry without a queue covers the subject */
	bool qualified;  /* an entry with a queue covers the subject */
	bool with_queue; /* and names this queue */
};

struct coverage_search {
	struct slice queue;
	struct coverage found;
};

static bool coverage_add(void *arg, const struct pattern *p)
{
	struct coverage_search *s = arg;
	if (p->queue.n == 0) {
		s->found.plain = true;
	} else if (s->queue.n) {
		s->found.qualified = true;
		s->found.with_queue |= queue_is_covered(s->queue, p->queue);
	}
	return false;
}

static struct coverage coverage_of(const struct patterns *p, struct slice subject, struct slice queue)
{
	struct coverage_search s = { .queue = queue };
	/* An invalid subject is covered by no pattern. */
	if (subject_is_valid(subject)) (void)patterns_cover(p, subject, coverage_add, &s);
	return s.found;
}

/* Returns true if the entry can deny single messages of a subscription that it does not deny completely. */
static bool deny_concerns(void *arg, const struct pattern *deny)
{
	const struct slice *queue = arg;
	return deny->queue.n == 0 || (queue->n && queue_is_covered(*queue, deny->queue));
}

/* The denied stations of a stored user win over its subjects. */
static bool subjects_may_show_denied_station(const struct permissions *p)
{
	return p->stations[STATIONS_DENY_READ].count && p->subscribe_allow.count;
}

static bool subject_shows_denied_station(const struct auth_session *s, struct slice subject)
{
	return subjects_may_show_denied_station(s->permissions) &&
	       (station_rights_hide(s->permissions, subject) || by_name_denies_reading(s, subject));
}

bool auth_can_subscribe(const struct auth_session *s, struct slice subject, struct slice queue, bool *filtered)
{
	if (filtered) *filtered = false;
	if (!s->account || slice_eq(queue, SLICE("_sys_")) || slice_eq(queue, JOB_SITES_QUEUE)) return false;
	if (callout_is_hidden_from(s) && subject_is_of_callout(subject)) return false;
	if (filtered) *filtered = callout_is_hidden_from(s) && !subject_is_literal(subject);
	const struct permissions *p = s->permissions;
	if (!p) return true;
	if (p->view && queue.n) return false; /* it would take messages from the other members */
	/* A push consumer takes a literal subscription on any node for its receiver, and would lose its messages. */
	if (p->view && subject_is_literal(subject)) return false;
	if (p->subscribe_allow.is_set && !station_rights_allow_subscribe(p, subject) &&
		!streaming_is_inbox(s, subject)) {
		struct coverage allow = coverage_of(&p->subscribe_allow, subject, queue);
		/* If the subject is allowed for certain queues only, the queue must be one of them. */
		if (allow.qualified ? !allow.with_queue : !allow.plain) return false;
	}
	struct coverage deny = coverage_of(&p->subscribe_deny, subject, queue);
	if (deny.plain || deny.with_queue || subject_shows_denied_station(s, subject)) return false;
	if (filtered) *filtered |= streaming_may_hide(s, subject) || subjects_may_show_denied_station(p);
	/* A literal subject without a queue is allowed or denied as a whole. */
	if (filtered && subject_is_valid(subject) && (queue.n || !subject_is_literal(subject)))
		*filtered |= patterns_overlap(&p->subscribe_deny, subject);
	return true;
}

bool auth_can_deliver(struct auth_session *s, struct slice subject, struct slice queue)
{
	if (!s->account || (callout_is_hidden_from(s) && subject_is_of_callout(subject))) return false;
	const struct permissions *p = s->permissions;
	return !p || (!patterns_match(&p->subscribe_deny, subject, deny_concerns, &queue) &&
			     !streaming_hides(s, subject) && !subject_shows_denied_station(s, subject));
}

void auth_note_reply(struct auth_session *s, struct slice reply, uint64_t now_ns)
{
	if (!s->replies || reply.n == 0 || permissions_allow_publish(s->permissions, reply)) return;
	replies_note(s->replies, reply, now_ns);
}

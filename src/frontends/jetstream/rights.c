/* SPDX-License-Identifier: Apache-2.0 */
/* The column `rights` of JetStream's requests: checks what a request asks for against the permissions of its sender. The client's
 * node does this before it relays the request. Also ends the work of users who have lost a right. */
#include "jetstream_internal.h"
#include "republish_rights.h"

#include <jansson.h>

#include "thebes/api_cluster.h"
#include "thebes/auth_delegation.h"
#include "thebes/auth_manage.h"
#include "thebes/auth_sender.h"
#include "thebes/json.h"
#include "thebes/partition_count.h"
#include "thebes/requests/mirror.h"
#include "thebes/station_by_name.h"
#include "thebes/stored_user.h"

/* Returns the token with this number, from 0; empty if there is none. */
static struct slice names_token(struct slice names, unsigned number)
{
	struct slice token = SLICE_NULL;
	size_t at = 0;
	for (unsigned i = 0; i <= number; i++)
		if (names.n == 0 || !subject_next(names, &at, &token)) return SLICE_NULL;
	return token;
}

/* ---- streams ---- */

/* A user may keep what another one has configured: `old`, which is NULL for a new stream. */
static bool stream_stays_inside(const struct auth_session *session, struct slice name, const struct stream_config *old,
	const struct stream_config *c, const struct msg *m, struct js_error *e)
{
	for (size_t i = 0; i < c->subject_count; i++) {
		if (api_config_has_subject(old, c->subjects[i]) ||
			auth_may_record(session, name, slice_of_str(c->subjects[i])))
			continue;
		const char *cure = auth_session_is_stored(session)
					   ? ": add it to the user's --subscribe with `thebes user set`"
					   : "";
		if (subject_is_station_name(slice_of_str(c->subjects[i]), config_by_name(c)))
			return js_error_set(e, JS_BY_NAME,
				"a station by name stores the subject %.150s, and the user lacks the permission to "
				"subscribe to it%s",
				c->subjects[i], cure);
		return js_error_set(e, JS_STREAM_CONFIG,
			"the subject %.150s is outside the station, and the user lacks the permission to subscribe to "
			"it%s",
			c->subjects[i], cure);
	}
	return api_sources_stay_inside(old, c, m->from, e);
}

static bool stream_request_check(const struct api_account *a, const struct auth_session *session, struct slice name,
	const struct msg *m, struct js_error *e)
{
	struct stream_config c;
	int64_t window_ns = stations_limits(a->api->stations, a->account)->duplicate_window_ns;
	if (!stream_config_request(&c, m->payload, window_ns, e)) return false;
	const struct station *s = stations_find(a->api->stations, a->account->name, name);
	const struct stream_config *old = s ? station_listed_config(s) : NULL;
	bool is_allowed =
		stream_stays_inside(session, name, old, &c, m, e) && api_subjects_stay_inside(a, old, &c, m->from, e);
	stream_config_deinit(&c);
	return is_allowed;
}

/* The server reads an origin in another domain or account with its own rights. */
static bool session_limits_origins(const struct auth_session *session)
{
	return auth_stays_in_domain(session) || auth_has_publish_denials(session);
}

static bool stream_check_origins(const struct api_arrival *q, struct slice config, struct js_error *e)
{
	const struct api_account *a = q->home;
	struct stream_config c;
	if (!stream_config_request(&c, config, stations_limits(a->api->stations, a->account)->duplicate_window_ns, e))
		return false;
	const struct station *s = stations_find(a->api->stations, a->account->name, q->names);
	const bool is_allowed = api_sources_check_external(
		s ? stream_catalogue_config(station_stream(s)) : NULL, &c, sink_origin(q->msg->from).session, e);
	stream_config_deinit(&c);
	return is_allowed;
}

/* The handler refuses a request without a configuration, with the same error for every user. */
static bool restore_check_origins(const struct api_arrival *q, struct js_error *e)
{
	struct buf config = { 0 };
	json_t *root = js_json_load(q->msg->payload, &(struct js_error) { 0 });
	const bool has_config = json_is_object(js_json_get(root, "config"));
	if (has_config) (void)json_dump_append(&config, js_json_get(root, "config"), JSON_COMPACT);
	const bool is_allowed = !has_config || stream_check_origins(q, buf_slice(&config), e);
	buf_deinit(&config);
	json_decref(root);
	return is_allowed;
}

/* A stream that republishes or copies shows its messages to others, so its maker must be allowed to read it. */
static void grant_publish(const struct api_arrival *q, struct api_rights *rights, bool may_publish)
{
	if (may_publish) rights->granted = api_sender_may_read(q) ? RELAY_MAY_PUBLISH : RELAY_READ_DENIED;
}

/* A writer may create a station. A partition beyond those that it was created with changes it. */
static bool partition_may_be_added(const struct api_arrival *q, const struct auth_session *session, struct js_error *e)
{
	const struct stations *all = q->home->api->stations;
	const struct slice account = q->home->account->name;
	if (!auth_lacks_manage(session, q->msg->subject, q->names) || stations_find(all, account, q->names))
		return true;

	const size_t dollar = (size_t)slice_find(q->names, '$');
	uint64_t number = 0;
	struct buf name = { 0 };
	buf_printf(&name, "%.*s$1", SLICE_FMT(slice_first(q->names, dollar)));
	const struct station *first = stations_find(all, account, buf_slice(&name));
	buf_deinit(&name);
	const bool is_planned = first && slice_to_u64(slice_from(q->names, dollar + 1), &number) == OK && number > 0 &&
				number <= partition_count_stored(station_listed_config(first));
	return !first || is_planned || api_deny_manage(e, session, q->names, "the new partition", q->names);
}

bool api_rights_configure(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct msg *m = q->msg;
	const struct auth_session *session = sink_origin(m->from).session;
	if (stations_by_name(q->home->api->stations, q->home->account->name, q->names))
		return true; /* changes nothing */
	bool is_confined = session && session->permissions && auth_is_confined(session, m->subject);
	/* The right to a station's information allows declaring its name, and the sender's node may know less than this one. */
	if (is_confined && session->account == q->home->account && slice_find(q->names, '$') < 0 &&
		auth_has_station(session, q->names))
		return js_error_set(e, JS_STATION_DENIED,
			"Permissions Violation: permissions on stations do not allow configuring the stream %.*s",
			SLICE_FMT(slice_first(q->names, 128)));
	if (is_confined && !partition_may_be_added(q, session, e)) return false;
	if (is_confined && !stream_request_check(q->home, session, q->names, m, e)) return false;
	if (session_limits_origins(session) && !stream_check_origins(q, m->payload, e)) return false;
	/* Its mirrors and sources end with its rights. Those of users with subject permissions are as in nats-server. */
	if (is_confined || (session && !session->permissions && !auth_login_is_management(session)))
		rights->sender.name = sink_origin(m->from).user;
	grant_publish(q, rights, api_may_republish(q->home, m->payload, m->from));
	return true;
}

/* Names a user who is no management user: it becomes the owner of what it restores. */
bool api_rights_restore(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct sink_origin origin = sink_origin(q->msg->from);
	if (session_limits_origins(origin.session) && !restore_check_origins(q, e)) return false;
	if (origin.session && !auth_login_is_management(origin.session)) rights->sender.name = origin.user;
	grant_publish(q, rights, api_may_restore(q->home, q->msg->payload, q->msg->from));
	return true;
}

static bool request_spares_keys(const struct api_arrival *q, struct js_error *e)
{
	const struct auth_session *session = sink_origin(q->msg->from).session;
	return !session || !auth_would_list_keys(session, q->msg->subject, q->msg->payload) ||
	       js_error_set(e, JS_STATION_DENIED,
		       "Permissions Violation: permission to read a bucket allows only requests that name each key");
}

bool api_rights_info(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	(void)rights;
	if (!request_spares_keys(q, e)) return false;
	const struct api *api = q->home->api;
	if (!api->membership || q->msg->payload.n == 0) return true;
	const struct station *s = stations_find(api->stations, q->home->account->name, names_token(q->names, 0));
	if (!s || relay_leader(api->stations->relay, station_group(s))) return true;
	json_t *root = js_json_load(q->msg->payload, &(struct js_error) { 0 });
	bool waits = !json_is_true(js_json_get(root, JS_NO_WAIT));
	json_decref(root);
	return waits || js_error_set(e, JS_STREAM_NO_LEADER, NULL);
}

/* Names the user if some subjects are hidden from it: only the node that reads a message knows its subject. */
bool api_rights_get(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct sink_origin origin = sink_origin(q->msg->from);
	if (!origin.session || !origin.session->permissions) return true;
	if (!request_spares_keys(q, e)) return false;
	struct slice stream = names_token(q->names, 0);
	struct buf denied = { 0 };
	bool is_allowed = !auth_denies_gets(origin.session, q->msg->subject, stream, &denied) ||
			  js_error_set(e, JS_STATION_DENIED,
				  "Permissions Violation: the request means the same as %.300s, which is denied",
				  buf_str(&denied));
	if (auth_hides_messages(origin.session, stream, SLICE(">"))) rights->sender.name = origin.user;
	buf_deinit(&denied);
	return is_allowed;
}

bool api_may_get(struct api_request *r, struct slice subject)
{
	return r->sender.n == 0 ||
	       auth_user_may_get(r->account, buf_slice(&r->sender), slice_of_str(r->stream), subject) ||
	       js_error_set(
		       &r->error, JS_STATION_DENIED, "Permissions Violation: gets of the message's subject are denied");
}

/* ---- consumers ---- */

static bool consumer_request_check(
	const struct auth_session *session, struct slice names, const struct msg *m, struct js_error *e)
{
	struct js_error ignored;
	struct buf denied = { 0 };
	json_t *root = js_json_load(m->payload, &ignored);
	const struct auth_consumer c = auth_consumer_of_request(names, js_json_get(root, "config"));
	bool is_allowed = true;
	if (auth_denies_consumer(session, m->subject, &c, &denied))
		is_allowed = js_error_set(e, JS_CONSUMER_CREATE,
			"permissions violation: the request means the same as %.300s, which is denied",
			buf_str(&denied));
	else if (c.deliver_subject.n && auth_is_confined(session, m->subject) &&
		 !auth_may_deliver_to(session, c.deliver_subject))
		is_allowed = js_error_set(e, JS_CONSUMER_DELIVER_SUBJECT,
			"it is no inbox, and the user lacks the permission to publish to it");
	else if (auth_is_confined(session, m->subject) && auth_only_manages_pushed(session, &c))
		is_allowed = js_error_set(e, JS_STATION_DENIED,
			"Permissions Violation: a push consumer needs the permission to read its station");
	buf_deinit(&denied);
	json_decref(root);
	return is_allowed;
}

/* A push consumer of a management user belongs to the account, and outlives that user. */
bool api_rights_consumer(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct sink_origin origin = sink_origin(q->msg->from);
	if (!origin.session || !auth_login_is_management(origin.session)) rights->sender.name = origin.user;
	if (auth_lacks_manage(origin.session, q->msg->subject, names_token(q->names, 0))) api_rights_limit(q, rights);
	return !origin.session || !origin.session->permissions ||
	       consumer_request_check(origin.session, q->names, q->msg, e);
}

/* ---- other requests ---- */

bool api_ack_is_denied_pull(const struct msg *m)
{
	if (!slice_has_prefix(m->payload, SLICE("+NXT"))) return false;
	const struct auth_session *session = sink_origin(m->from).session;
	return session && auth_denies_request(
				  session, "CONSUMER.MSG.NEXT", names_token(m->subject, 2), names_token(m->subject, 3));
}

/* ---- owners ---- */

static bool station_check_owners(void *arg, struct station *s)
{
	(void)arg;
	consumers_check_owners(station_consumers(s));
	return true;
}

void api_check_owners(struct api *a)
{
	stations_each(a->stations, SLICE_NULL, station_check_owners, NULL);
	api_snapshots_check_owners(a);
	api_dispatchers_check_owners(a);
}

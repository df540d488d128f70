/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of rights that several features use. They run on the client's node. */
#include "thebes/api_rights.h"
#include "thebes/auth_by_name.h"
#include "thebes/auth_manage.h"

/* Returns true if the request, whose subject is allowed, is refused for a deny entry on another form of it. */
static bool read_is_denied(const struct auth_session *session, struct slice subject, struct slice stream, bool is_get)
{
	struct buf denied = { 0 };
	bool is_denied =
		is_get ? auth_denies_gets(session, subject, stream, &denied) ||
				 auth_hides_messages(session, stream, SLICE(">")) ||
				 auth_only_looks_up(session, subject, stream)
		       : auth_denies_consumer(session, subject, &(struct auth_consumer) { .stream = stream }, &denied);
	buf_deinit(&denied);
	return is_denied;
}

/* Each of these requests gives all messages of a stream. */
bool api_may_read(struct sink *from, struct slice prefix, struct slice stream)
{
	static const char *const reads[] = { "STREAM.MSG.GET", "DIRECT.GET", "CONSUMER.CREATE" };
	const struct auth_session *session = sink_origin(from).session;
	struct buf subject = { 0 };
	bool may = false;
	for (size_t i = 0; i < COUNT_OF(reads) && !may; i++) {
		buf_clear(&subject);
		buf_printf(&subject, "%.*s%s.%.*s", SLICE_FMT(prefix), reads[i], SLICE_FMT(stream));
		may = sink_audience(from, buf_slice(&subject)) == MSG_FOR_ALL &&
		      !(session &&
			      read_is_denied(session, buf_slice(&subject), stream, strstr(reads[i], "GET") != NULL));
	}
	buf_deinit(&subject);
	return may;
}

bool api_sender_may_read(const struct api_arrival *q)
{
	return api_may_read(q->msg->from, slice_first(q->msg->subject, q->prefix_n), q->names);
}

/* A trace shows parts of any message and of its dead letters, so a deny entry on either refuses it. */
bool api_rights_read(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct auth_session *s = sink_origin(q->msg->from).session;
	bool is_denied = s && s->permissions &&
			 (read_is_denied(s, q->msg->subject, q->names, true) ||
				 auth_denies_request(s, "DLS.LIST", q->names, SLICE_NULL) ||
				 auth_denies_request(s, "DLS.GET", q->names, SLICE_NULL));
	(void)rights;
	return (!is_denied && api_sender_may_read(q)) || js_error_set(e, JS_TRACE_DENIED, NULL);
}

bool api_rights_none(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	(void)q;
	(void)rights;
	(void)e;
	return true;
}

/* Names the user, for work that ends with that user's rights. */
bool api_rights_sender(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	(void)e;
	rights->sender.name = sink_origin(q->msg->from).user;
	return true;
}

void api_rights_limit(const struct api_arrival *q, struct api_rights *rights)
{
	rights->granted |= RELAY_LIMITED;
	rights->sender.name = sink_origin(q->msg->from).user;
}

bool api_deny_manage(
	struct js_error *e, const struct auth_session *s, struct slice stream, const char *kind, struct slice name)
{
	struct buf right = { 0 };
	auth_print_missing_manage(s, stream, &right);
	(void)js_error_set_cause(e, JS_STATION_DENIED, CAUSE_NOT_OWNER, "Permissions Violation for %s \"%.*s\" %s",
		kind, SLICE_FMT(name), buf_str(&right));
	js_error_add_right(e, "manage", partition_station(stream), SLICE_NULL);
	buf_deinit(&right);
	return false;
}

bool api_deny_manage_to_sender(struct api_request *r, const char *kind, struct slice name)
{
	struct auth_session s;
	const bool is_known = api_sender_session(r, &s);
	(void)api_deny_manage(&r->error, is_known ? &s : NULL, slice_of_str(r->stream), kind, name);
	if (is_known) auth_session_release(&s);
	return false;
}

enum auth_remote api_sender_remote(const struct api_request *r)
{
	if (!(r->rights & RELAY_FOR_REMOTE_USER)) return AUTH_LOCAL;
	return r->rights & RELAY_FOR_UNKNOWN_USER ? AUTH_REMOTE_UNKNOWN : AUTH_REMOTE_ALL_SUBJECTS;
}

bool api_sender_session(const struct api_request *r, struct auth_session *s)
{
	if (!auth_session_of_user(s, r->account, buf_slice(&r->sender))) return false;
	s->remote = (uint8_t)api_sender_remote(r);
	return true;
}

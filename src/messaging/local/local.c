/* SPDX-License-Identifier: Apache-2.0 */
/* The authority of a local client, and its publishes.
 *
 *   CLOSED ──open──> SERVER, SESSION or USER ──close──> CLOSED
 *                    SESSION, USER ──the user is gone──> ENDED ──close──> CLOSED */
#include "local_internal.h"

#include <stdio.h>

#include "thebes/auth_delegation.h"
#include "thebes/auth_receive.h"
#include "thebes/auth_sender.h"
#include "thebes/auth_viewer.h"
#include "thebes/local_owner.h"
#include "thebes/stored_user.h"

/* ---- copies of messages ---- */

static struct slice local_copy_part(uint8_t **at, struct slice part)
{
	struct slice copy = slice_of(*at, part.n);
	if (part.n) memcpy(*at, part.p, part.n);
	*at += part.n;
	return copy;
}

struct local_copy *local_copy_new(const struct local_client *c, const struct local_msg *m)
{
	size_t bytes = sizeof(struct local_copy) + m->subject.n + m->reply.n + m->header.n + m->payload.n;
	struct local_copy *copy = mem_alloc(bytes);
	uint8_t *at = copy->text;
	*copy = (struct local_copy) { .msg.status = m->status, .quota = &c->account->memory, .bytes = bytes };
	copy->msg.subject = local_copy_part(&at, m->subject);
	copy->msg.reply = local_copy_part(&at, m->reply);
	copy->msg.header = local_copy_part(&at, m->header);
	copy->msg.payload = local_copy_part(&at, m->payload);
	mem_quota_charge_unchecked(copy->quota, bytes);
	return copy;
}

struct local_copy *local_copy_received(const struct local_client *c, const struct msg *m)
{
	unsigned status = m->header.n ? header_status(m->header, NULL) : 0;
	struct buf masked = { 0 };
	struct slice payload = auth_mask_answer(&c->session, m, &masked) ? buf_slice(&masked) : m->payload;
	struct local_copy *copy =
		local_copy_new(c, &(struct local_msg) { m->subject, m->reply, m->header, payload, status });
	buf_deinit(&masked);
	return copy;
}

void local_copy_free(struct local_copy *copy)
{
	if (copy) mem_quota_release(copy->quota, copy->bytes);
	mem_free(copy);
}

/* ---- the sender, as receivers see it ---- */

/* Clients may use `_GR_.` neither as a subject nor as a reply subject, so they cannot forge an answer. */
struct slice local_inbox_prefix(struct local_clients *all)
{
	if (!all->inbox_prefix[0])
		(void)snprintf(all->inbox_prefix, sizeof all->inbox_prefix, LOCAL_INBOX_PREFIX "%016llx.",
			(unsigned long long)io_random_u64(all->auth->io));
	return slice_of_str(all->inbox_prefix);
}

static enum msg_audience local_audience(struct sink *sink, struct slice reply)
{
	struct local_client *c = CONTAINER_OF(sink, struct local_client, sink);
	if (slice_has_prefix(reply, local_inbox_prefix(c->all))) return MSG_FOR_CLIENTS;
	if (c->authority == LOCAL_SERVER) return MSG_FOR_ALL;
	return c->authority == LOCAL_ENDED ? MSG_FOR_NOBODY : auth_audience(&c->session, reply, io_now_ns(local_io(c)));
}

/* Managing users takes a login with a password: stored work has none. */
static bool local_manages_users(struct sink *sink, struct sink_user *user)
{
	const struct local_client *c = CONTAINER_OF(sink, struct local_client, sink);
	if (c->authority != LOCAL_SESSION) return false;
	*user = auth_session_stored_user(&c->session);
	return auth_session_manages_users(&c->session);
}

static struct sink_origin local_origin(struct sink *sink)
{
	const struct local_client *c = CONTAINER_OF(sink, struct local_client, sink);
	if (c->authority == LOCAL_SERVER) return (struct sink_origin) { .kind = SENDER_SERVER };
	return auth_session_origin(&c->session);
}

/* ---- publishing ---- */

/* Answers and pulled messages reach a local client without a subscription of its user, which a connection would need. */
static bool local_lacks_inbox(const struct local_client *c, struct slice subject)
{
	return c->authority == LOCAL_SESSION && slice_has_prefix(subject, SLICE("$JS.API.")) &&
	       auth_receives_nothing(&c->session);
}

enum err local_check(struct local_client *c, struct slice *subject, struct slice reply)
{
	ASSERT(c->authority != LOCAL_CLOSED);
	bool is_valid = c->authority == LOCAL_SERVER ? subject_is_valid(*subject) : subject_is_literal(*subject);
	if (!is_valid || (reply.n && !subject_is_literal(reply))) return ERR_INVALID;
	if (c->authority == LOCAL_SERVER) return OK;
	if (c->authority == LOCAL_ENDED) return ERR_DENIED;
	if (c->is_request_checked) return OK;
	bool is_allowed =
		auth_check_publish(&c->session, subject, reply, io_now_ns(local_io(c))) == AUTH_PUBLISH_ALLOWED;
	return is_allowed && !local_lacks_inbox(c, *subject) ? OK : ERR_DENIED;
}

bool local_may_publish(struct local_client *c, struct slice subject)
{
	return local_check(c, &subject, SLICE_NULL) == OK;
}

void local_denial_print(struct buf *b, const struct local_client *c, struct slice subject)
{
	if (c->authority == LOCAL_ENDED) {
		buf_append_str(b, "was removed, or has a new password");
		return;
	}
	if (local_lacks_inbox(c, subject)) {
		buf_append_str(b, AUTH_RECEIVES_NOTHING);
		return;
	}
	buf_append_str(b, "is not allowed to ");
	if (!auth_missing_right(&c->session, subject, b)) buf_printf(b, "publish to %.*s", SLICE_FMT(subject));
}

bool local_send(struct local_client *c, const struct local_msg *m)
{
	ASSERT(c->authority != LOCAL_CLOSED && c->authority != LOCAL_ENDED);
	struct buf stripped = { 0 };
	struct msg out = { .subject = m->subject,
		.reply = m->reply,
		.header = m->header,
		.payload = m->payload,
		.from = &c->sink,
		.account = c->account,
		.flags = (c->may_ack_early ? MSG_MAY_ACK_EARLY : 0) | (c->is_urgent ? MSG_IS_URGENT : 0) };
	if (m->header.n && header_has_owned(m->header, HEADER_EDGE_PUBLISH)) {
		uint8_t *to = buf_reserve(&stripped, m->header.n + 2);
		out.header = slice_of(to, header_strip(to, m->header, HEADER_EDGE_PUBLISH));
	}
	if (slice_eq(m->subject, AUTH_CALLOUT_SUBJECT)) out.audience = MSG_FOR_CLIENTS; /* no stream stores passwords */
	if (slice_has_prefix(m->subject, SLICE("_GR_.")))
		out.audience = MSG_FOR_CLIENTS; /* nor the server's own requests */
	bool is_received = (c->authority != LOCAL_SERVER && auth_refuses_body(&c->session, &out)) ||
			   account_publish(c->account, &out) > 0;
	buf_deinit(&stripped);
	return is_received;
}

enum err local_publish_to_responders(struct local_client *c, const struct local_msg *m)
{
	struct local_msg checked = *m;
	enum err e = local_check(c, &checked.subject, m->reply);
	return e != OK || local_send(c, &checked) ? e : ERR_NOT_FOUND;
}

enum err local_publish(struct local_client *c, const struct local_msg *m)
{
	enum err e = local_publish_to_responders(c, m);
	return e == ERR_NOT_FOUND ? OK : e;
}

/* ---- clients ---- */

static void local_report_end(struct io_timer *t)
{
	struct local_client *c = CONTAINER_OF(t, struct local_client, timer);
	c->on_end(c);
}

static void local_attach(
	struct local_client *c, struct local_clients *all, struct account *account, enum local_authority authority)
{
	static const struct sink_ops ops = {
		.audience = local_audience, .manages_users = local_manages_users, .origin = local_origin
	};
	ASSERT(c->authority == LOCAL_CLOSED && account && account->auth == all->auth);
	c->all = all;
	c->account = account;
	c->authority = authority;
	c->sink.ops = &ops;
	c->timer.fire = local_report_end;
	list_init(&c->calls);
	list_init(&c->subs);
	list_push_back(&all->clients, &c->link);
}

void local_open(struct local_client *c, struct local_clients *all, const struct auth_session *user)
{
	local_attach(c, all, user->account, LOCAL_SESSION);
	auth_session_copy(&c->session, user);
}

bool local_open_as_user(struct local_client *c, struct local_clients *all, struct account *account, struct slice name)
{
	ASSERT(c->authority == LOCAL_CLOSED);
	if (!auth_session_of_user(&c->session, account, name)) return false;
	local_attach(c, all, account, LOCAL_USER);
	return true;
}

bool local_open_as_owner(struct local_client *c, struct local_clients *all, struct account *account, struct slice owner)
{
	ASSERT(c->authority == LOCAL_CLOSED);
	if (!auth_session_of_owner(&c->session, account, owner)) return false;
	local_attach(c, all, account, LOCAL_USER);
	return true;
}

void local_open_as_server(struct local_client *c, struct local_clients *all, struct account *account)
{
	local_attach(c, all, account, LOCAL_SERVER);
}

void local_close(struct local_client *c)
{
	if (c->authority == LOCAL_CLOSED) return;
	local_calls_cancel(c);
	local_queues_cancel(c);
	io_timer_stop(local_io(c), &c->timer);
	list_remove(&c->link);
	if (c->authority != LOCAL_SERVER) auth_session_release(&c->session);
	c->authority = LOCAL_CLOSED;
}

/* Returns false if the user is gone. The session then stays as it was, for its name. */
static bool local_renew(struct local_client *c)
{
	if (c->authority == LOCAL_SESSION) return auth_session_renew_copy(&c->session);
	struct auth_session current;
	if (!auth_session_of_user(&current, c->account, auth_session_principal(&c->session))) return false;
	if (principal_has_id(auth_session_principal(&current)) &&
		!principal_has_id(auth_session_principal(&c->session))) {
		auth_session_release(&current); /* a later user of that name */
		return false;
	}
	current.remote = c->session.remote;
	auth_session_release(&c->session);
	c->session = current;
	return true;
}

/* ---- all clients ---- */

void local_clients_check_users(struct local_clients *all)
{
	LIST_EACH (at, &all->clients) {
		struct local_client *c = CONTAINER_OF(at, struct local_client, link);
		if (c->authority == LOCAL_SERVER || c->authority == LOCAL_ENDED) continue;
		if (!local_renew(c)) c->authority = LOCAL_ENDED;
		local_queues_check(c);
		if (c->authority != LOCAL_ENDED) continue;
		local_calls_deny(c);
		if (c->on_end) io_timer_start(local_io(c), &c->timer, 0);
	}
}

void local_clients_init(struct local_clients *all, struct auth *auth)
{
	*all = (struct local_clients) { .auth = auth };
	list_init(&all->clients);
	map_init(&all->inboxes, auth->seed, local_inbox_key);
}

void local_clients_deinit(struct local_clients *all)
{
	if (!all->auth) return;
	ASSERT(list_is_empty(&all->clients));
	local_inboxes_free(all);
	*all = (struct local_clients) { 0 };
}

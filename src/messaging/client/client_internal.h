/* SPDX-License-Identifier: Apache-2.0 */
/* client_internal — declarations shared by the files of this module. */
#ifndef THEBES_CLIENT_INTERNAL_H
#define THEBES_CLIENT_INTERNAL_H

#include "thebes/auth_accounts.h"
#include "thebes/client.h"
#include "thebes/msg_trace.h"
#include "thebes/quota_gate.h"
#include "thebes/stored_user.h"

#define PULL_TOKENS "CONSUMER.MSG.NEXT."
enum { PERMISSION_WORK = 5 }; /* cost of a permission check in units of net.work */

/* ---- client.c: lifecycle ---- */

/* Sends -ERR with the error's text (a and b fill its placeholders). Closes the session if the error requires it. */
void client_error(struct client *c, enum wire_error e, struct slice a, struct slice b);
/* Closes the session after pending output is written. */
void client_close_flushed(struct client *c, enum close_reason why);
/* Ends the login, and leaves the connection open. */
void client_close_session(struct client *c);
/* The login is complete: accepts operations and starts PINGs. */
void client_opened(struct client *c);
void client_send_info(struct client *c);
void client_send_login_info(struct client *c); /* names the account, after the first PONG */
/* Starts the TLS handshake, or leaves the decision to the first byte, and arms the timer. */
void client_await_hello(struct client *c);
/* Sets the verbs and sizes that the parser accepts, after a change of state, account or options. */
void client_parser_arm(struct client *c);
/* The user name for log lines; "N/A" without one. */
struct slice client_user(const struct client *c);
void client_line(struct client *c, enum diag_level level, const char *fmt, ...) printf_like(3, 4);

static inline bool client_can_run(const struct client *c, uint64_t work_max)
{
	const unsigned pauses = CONN_PAUSE_HELD | CONN_PAUSE_STALL | CONN_PAUSE_THROTTLE | CONN_PAUSE_CONGESTION;
	return c->conn.net->work < work_max && !(c->conn.paused & pauses);
}

/* Replies to input that could not be parsed, and closes the session. */
void client_refuse(struct client *c, enum wire_error e, struct slice in);

/* ---- barrier.c ---- */

static inline bool client_has_barriers(const struct client *c) { return !list_is_empty(&c->barriers); }
/* Holds the input and returns true if the operation must wait for the client's barriers. It is parsed again then. */
bool client_stop_at_barrier(struct client *c, const struct wire_op *op);
void client_drop_barriers(struct client *c); /* of a closed session */

/* ---- metering.c ---- */

bool client_expects_puback(struct client *c, struct slice subject); /* for a message to this subject */
/* Returns true if a quota applies to the session, or may after its login. */
static inline bool client_is_metered(struct client *c)
{
	return quotas_are_active(c->clients->auth) &&
	       (c->state != CLIENT_OPEN || quota_gate_bind(&c->gate, &c->conn, &c->session));
}
/* Runs the received operations as far as the quotas and `work_max` allow, and returns the bytes consumed. */
size_t client_run_metered(struct client *c, struct slice in, uint64_t work_max);

/* ---- preview.c ---- */

/* Runs the publishes at the start of `in` as long as previews help, and returns the bytes consumed. Call it only after
 * a complete operation. */
size_t client_run_previewed(struct client *c, struct slice in, uint64_t work_max);
void client_request_previews(struct sink *sink); /* implements sink_ops.request_previews */

/* ---- ops.c ---- */

void client_op_run(struct client *c, const struct wire_op *op);
void client_login(struct client *c); /* with the credentials of the last CONNECT, or none */
/* The maximum number of subscriptions of an open session: the lower limit of server and account. */
int64_t client_subs_max(const struct client *c);
/* The credentials of the last CONNECT; borrowed. */
struct auth_credentials client_credentials(const struct client *c);

/* Publishes a message without headers in the client's name, outside of its input. */
void client_publish_again(struct client *c, const struct wire_op *op);

/* ---- outdated_command.c ---- */

/* Returns true after answering a request that this version of the `thebes` command must not send. */
bool client_refuses_outdated_command(struct client *c, const struct msg *m);

/* ---- failover.c ---- */

void client_note_fetch(struct client *c, const struct wire_op *op); /* for each request of nats-py */
void client_sub_forget_fetch(struct client_sub *cs);
/* Returns false if the client must not get the message. The empty `header` may get a replacement for that of m. */
bool client_adapt_to_failover(struct client *c, struct client_sub *cs, const struct msg *m, struct buf *header);

/* ---- leases.c ---- */

bool subject_is_pull(struct slice subject);
void client_note_report(struct client *c, const struct wire_op *op); /* for each publish, if it has `leases` */
/* For each delivery with that header to a client that has pulled. */
void client_add_lease(struct client *c, struct client_sub *cs, const struct msg *m);
void client_drop_leases(struct client *c);
void client_note_unsubscribe(struct client *c); /* for each UNSUB */
/* Reports the jobs that a worker has left unstarted. Call it when the worker has closed the connection, while its
 * subscriptions and its session still exist. */
void client_abandon_jobs(struct client *c);
/* Returns true if the client works on jobs, and its host is alive. It may then be too busy to read or answer PINGs. */
bool client_renews_leases(const struct client *c);

/* ---- sub.c: subscriptions and delivery ---- */

extern const struct sink_ops client_sink_ops;
/* The key of client.subs. */
map_key_fn client_sub_key;
/* Subscribes with an unused sid. ERR_INVALID: bad subject. */
must_check enum err client_sub_add(struct client *c, struct slice sid, struct slice subject, struct slice queue);
/* Stops reading for some milliseconds, because the client publishes faster than its consumers read. */
void client_throttle(struct client *c);
/* Returns true if so much output is pending that its publishers are slowed down. */
bool client_slows_publishers(const struct client *c);
/* Closes the session as a slow consumer and returns false if more than max_pending is pending. */
bool client_check_pending(struct client *c, size_t pending);
/* Removes as many subscriptions as fit in a turn. Returns true when none is left; until then c->subs must not be
 * read. The session is not open. */
bool client_drop_subs(struct client *c);
/* The same for an open session: c->subs stays valid. The session may be closed afterwards. */
bool client_end_subs(struct client *c);
/* Drops subscriptions that are no longer allowed, with an -ERR for each. */
void client_subs_recheck(struct client *c);
/* Returns true if the subscriptions belong to another account than the session does now. */
bool client_subs_in_other_account(const struct client *c);
/* Sends NATS/1.0 503 to the publisher's own subscription for its reply subject, if it has one. */
void client_send_no_responders(struct client *c, struct slice subject, struct slice reply);
/* Writes a reply of the server to this connection alone. Returns false if it has no subscription for it. */
bool client_send_answer(struct client *c, struct slice reply, struct slice header, struct slice payload);

/* ---- ping.c ---- */

/* For a new session: the login timeout, or the first PING. */
void client_timer_arm_hello(struct client *c);
/* Sends the first PING soon after login, to measure the round trip time. */
void client_timer_arm_first_ping(struct client *c);
void client_timer_fired(struct io_timer *t);
void client_pong(struct client *c);

/* ---- client.c, entries.c ---- */

void client_kick(struct client *c, struct slice by);
map_key_fn client_entry_key;
void client_entry_facts(const struct client_entry *e, struct client_facts *f);

/* ---- closed.c ---- */

/* Keeps the monitoring data of a session that has just ended. */
/* Reports the end of a connection, adds its traffic to the sums, and keeps its facts. Takes the latest of
 * `roles`, which may be NULL. */
void clients_note_end(struct clients *s, struct client_facts f, bool had_login, struct slice claimed_user,
	struct client_roles *roles);
map_key_fn closed_client_key;
void clients_report_event(struct clients *s, const struct client_facts *f, enum client_event e); /* to the watches */
/* Drops all but the newest `keep`. */
void closed_clients_trim(struct clients *s, uint64_t keep);

/* ---- trace.c: protocol lines of the log, only when tracing is on ---- */

struct msg_trace_peer client_trace_peer(const struct client *c);
void client_trace_in(struct client *c, const struct wire_op *op);
void client_trace_out(struct client *c, const struct wire_msg *m);

static inline enum auth_connection_type client_connection_type(const struct client *c)
{
	return c->conn.websocket ? AUTH_CONNECTION_WEBSOCKET : AUTH_CONNECTION_STANDARD;
}

#endif

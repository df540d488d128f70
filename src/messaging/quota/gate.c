/* SPDX-License-Identifier: Apache-2.0 */
/* A message may need the tokens of four buckets, and the connection parses it again after each pause. So the gate remembers
 * the buckets that the next message has paid. */
#include "quota_internal.h"

#include "thebes/lineage.h"
#include "thebes/net.h"
#include "thebes/wire.h"

#define SLOWED_FOR_NS SECONDS(1) /* after a pause */
/* Between two looks for the peer's FIN. The pause grows with the throttled conns, which bounds the system calls. */
#define HANGUP_CHECK_NS_MIN MILLIS(50)
#define HANGUP_CHECK_NS_EACH (MILLIS(1) / 10)
enum { ANNOUNCED_BYTES_MIN = 16 * 1024 };

/* ---- lifecycle ---- */

static void gate_on_paid(void *owner)
{
	struct quota_gate *g = owner;
	ASSERT(g->is_waiting && g->paid_steps < GATE_STEPS);
	g->is_waiting = false;
	g->paid_steps++;
	g->resumed_ns = io_now_ns(g->all->auth->io);
	conn_unthrottle(g->conn);
}

static void gate_schedule_hangup_check(struct quota_gate *g)
{
	const uint64_t ns = u64_max(HANGUP_CHECK_NS_MIN, HANGUP_CHECK_NS_EACH * g->conn->net->throttled_count);
	if (g->conn->has_hung_up || io_timer_is_armed(&g->hangup_check)) return;
	io_timer_start(g->all->auth->io, &g->hangup_check, g->conn->was_throttled ? ns : 0);
}

static void gate_check_hangup(struct io_timer *t)
{
	struct quota_gate *g = CONTAINER_OF(t, struct quota_gate, hangup_check);
	if (g->conn->paused) gate_schedule_hangup_check(g);
	conn_check_hangup(g->conn); /* may free the gate */
}

static struct quota_gate *gate_new(struct conn *conn, const struct auth_session *s)
{
	struct quota_gate *g = NEW(struct quota_gate);
	*g = (struct quota_gate) { .all = s->account->auth->quotas, .conn = conn, .session = s };
	for (unsigned i = 0; i < GATE_STEPS; i++)
		g->shares[i] = (struct token_share) { .on_paid = gate_on_paid, .owner = g };
	g->hangup_check.fire = gate_check_hangup;
	g->all->gate_count++;
	return g;
}

bool quota_gate_bind_slow(struct quota_gate **gate, struct conn *conn, const struct auth_session *s)
{
	struct quota *quotas[QUOTA_LEVELS];
	if (!*gate && !quotas_of_session(s, quotas)) return false;
	if (!*gate) *gate = gate_new(conn, s);

	struct quota_gate *g = *gate;
	ASSERT(g->conn == conn && g->session == s);
	if (g->revision != g->all->revision) (void)quotas_of_session(s, g->quotas);
	g->revision = g->all->revision;
	if (list_is_linked(&g->link)) g->all->drain.quiet_count = 0;

	const bool applies = g->quotas[QUOTA_OF_USER] || g->quotas[QUOTA_OF_ACCOUNT];
	if (!applies) g->paid_steps = 0;
	return applies;
}

static void gate_hand_over_debts(struct quota_gate *g)
{
	struct quota *quotas[QUOTA_LEVELS] = { 0 };
	if (g->has_had_credit && g->session->account) (void)quotas_of_session(g->session, quotas);
	for (unsigned i = 0; i < GATE_STEPS; i++) {
		struct quota *q = quotas[i / QUOTA_UNITS];
		const uint64_t debt = token_share_debt(&g->debts[i]);
		token_share_leave(&g->debts[i]);
		if (q && debt) quota_inherit_debt(q, auth_session_name(g->session), i % QUOTA_UNITS, debt);
	}
	g->has_had_credit = false;
}

void quota_gate_unbind(struct quota_gate *g)
{
	if (!g) return;
	gate_hand_over_debts(g);
	for (unsigned i = 0; i < GATE_STEPS; i++) token_share_leave(&g->shares[i]);
	list_remove_if_linked(&g->link);
	io_timer_stop(g->all->auth->io, &g->hangup_check);
	g->revision = 0;
	g->paid_steps = 0;
	g->slowed_by = NULL;
}

void quota_gate_free(struct quota_gate **gate)
{
	struct quota_gate *g = *gate;
	if (!g) return;
	quota_gate_unbind(g);
	g->all->gate_count--;
	mem_free(g);
	*gate = NULL;
}

/* ---- clients that give up ---- */

/* The server cannot see whether the client had more to send. */
static void gate_report_abandoned(struct quota_gate *g)
{
	struct quota *q = g->slowed_by;
	if (g->was_abandoned || !q) return;
	g->was_abandoned = true;
	q->disconnects.count++;
	q->disconnects.last_ns = io_now_ns(g->all->auth->io);

	const struct lineage who = lineage_decode(lineage_slice(&g->session->actor));
	struct buf *client = &q->disconnects.last_client;
	buf_clear(client);
	buf_append_str(client, "connection ");
	wire_quoted_append(client, who.client);
	buf_append_str(client, " of user ");
	wire_quoted_append(client, auth_session_name(g->session));
	buf_printf(client, " from %.*s", SLICE_FMT(who.address));
	diag_line(g->conn->net->diag, DIAG_WARN,
		"account %.*s: the %s was closed by its client while the quota of the %s held its messages back. "
		"Messages that "
		"the client had not sent yet are lost. Publish less, flush before closing, raise the quota, or make it "
		"refuse "
		"messages with an error: `thebes quota set --refuse`",
		SLICE_FMT(q->account), buf_str(client), q->user.n ? "user" : "account");
}

void quota_gate_on_hangup(struct quota_gate *g)
{
	if (g && g->is_waiting) gate_report_abandoned(g);
}

bool quota_gate_was_abandoned(const struct quota_gate *g) { return g && g->was_abandoned; }

/* ---- paying ---- */

static void gate_pause(struct quota_gate *g, struct quota *q)
{
	g->is_waiting = true;
	g->slowed_by = q;
	if (!list_is_linked(&g->link)) list_push_back(&g->all->slowed, &g->link);
	quota_count_pause(q);
	if (g->conn->has_hung_up) gate_report_abandoned(g);
	gate_schedule_hangup_check(g);
	conn_throttle(g->conn);
}

static bool gate_pay(struct quota_gate *g, uint64_t bytes, bool can_refuse)
{
	ASSERT(g->revision == g->all->revision);
	for (; !g->is_waiting && g->paid_steps < GATE_STEPS; g->paid_steps++) {
		struct quota *q = g->quotas[g->paid_steps / QUOTA_UNITS];
		const enum quota_unit unit = g->paid_steps % QUOTA_UNITS;
		if (!q || q->buckets[unit].rate == 0) continue;
		const bool is_on_credit = can_refuse && q->refuses;
		struct token_share *share = is_on_credit ? &g->debts[g->paid_steps] : &g->shares[g->paid_steps];
		g->has_had_credit |= is_on_credit;
		if (token_bucket_take(&q->buckets[unit], share, unit == QUOTA_MSGS ? 1 : bytes) || is_on_credit)
			continue;
		gate_pause(g, q);
		break;
	}
	return !g->is_waiting;
}

static bool gate_may_refuse(const struct quota_gate *g)
{
	const struct quota *of_user = g->quotas[QUOTA_OF_USER], *of_account = g->quotas[QUOTA_OF_ACCOUNT];
	return (of_user && of_user->refuses) || (of_account && of_account->refuses);
}

/* Returns a refusing quota that the next message has yet to pay, and that gives no further credit; else NULL. */
static struct quota *gate_find_refusal(const struct quota_gate *g)
{
	for (unsigned i = g->paid_steps; i < GATE_STEPS; i++) {
		struct quota *q = g->quotas[i / QUOTA_UNITS];
		if (!q || !q->refuses) continue;
		if (token_share_wait_ns(&g->debts[i]) >= QUOTA_CREDIT_NS) return q;
		if (!g->has_had_credit && quota_has_inherited_debt(q, auth_session_name(g->session))) return q;
	}
	return NULL;
}

enum quota_verdict quota_gate_pass(struct quota_gate *g, uint64_t bytes, bool can_refuse)
{
	struct quota *refuser = can_refuse && !g->is_waiting ? gate_find_refusal(g) : NULL;
	if (!refuser && !gate_pay(g, bytes, can_refuse)) return QUOTA_WAIT;
	g->paid_steps = 0;
	if (!refuser) return QUOTA_PAID;
	quota_count_refusal(refuser);
	return refuser->user.n ? QUOTA_REFUSED_FOR_USER : QUOTA_REFUSED_FOR_ACCOUNT;
}

void quota_gate_announce(struct quota_gate *g, uint64_t bytes)
{
	if (bytes >= ANNOUNCED_BYTES_MIN && !gate_may_refuse(g)) (void)gate_pay(g, bytes, false);
}

enum quota_verdict quota_gate_pass_msg(struct quota_gate *g, const struct quota_msg *m)
{
	/* A message that is partly charged is charged in full, even if it is exempt. Otherwise the next message, of any
	 * size, would inherit the tokens that were taken. */
	const bool has_begun = g->is_waiting || g->paid_steps > 0;
	if (has_begun || !quota_msg_is_exempt(g->session->account, m, g->exempt_count))
		return quota_gate_pass(g, m->subject.n + m->reply.n + m->header.n + m->payload.n,
			m->can_refuse && gate_may_refuse(g) && !quota_msg_must_wait(m));
	g->exempt_count++;
	return QUOTA_FREE;
}

/* ---- slowed connections ---- */

const struct quota *quota_gate_slowed_by(const struct quota_gate *g)
{
	if (!g || (!g->is_waiting && io_now_ns(g->all->auth->io) - g->resumed_ns >= SLOWED_FOR_NS)) return NULL;
	return g->slowed_by;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A message may need the tokens of four buckets, and the connection parses it again after each pause. So the gate remembers
 * the buckets that the next message has paid. */
#include "quota_internal.h"

#include "thebes/net.h"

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

static struct quota_gate *gate_new(struct conn *conn, struct account *account)
{
	struct quota_gate *g = NEW(struct quota_gate);
	*g = (struct quota_gate) { .all = account->auth->quotas, .conn = conn, .account = account };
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
	if (!*gate) *gate = gate_new(conn, s->account);

	struct quota_gate *g = *gate;
	ASSERT(g->conn == conn);
	g->account = s->account;
	if (g->revision != g->all->revision) (void)quotas_of_session(s, g->quotas);
	g->revision = g->all->revision;
	if (list_is_linked(&g->link)) g->all->drain.quiet_count = 0;

	const bool applies = g->quotas[QUOTA_OF_USER] || g->quotas[QUOTA_OF_ACCOUNT];
	if (!applies) g->paid_steps = 0;
	return applies;
}

void quota_gate_unbind(struct quota_gate *g)
{
	if (!g) return;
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

/* ---- paying ---- */

static void gate_pause(struct quota_gate *g, struct quota *q)
{
	g->is_waiting = true;
	g->slowed_by = q;
	if (!list_is_linked(&g->link)) list_push_back(&g->all->slowed, &g->link);
	q->pause_count++;
	q->reached_ns = io_now_ns(g->all->auth->io);
	gate_schedule_hangup_check(g);
	conn_throttle(g->conn);
}

static bool gate_pay(struct quota_gate *g, uint64_t bytes)
{
	ASSERT(g->revision == g->all->revision);
	for (; !g->is_waiting && g->paid_steps < GATE_STEPS; g->paid_steps++) {
		struct quota *q = g->quotas[g->paid_steps / QUOTA_UNITS];
		const enum quota_unit unit = g->paid_steps % QUOTA_UNITS;
		if (!q || q->buckets[unit].rate == 0) continue;
		if (token_bucket_take(&q->buckets[unit], &g->shares[g->paid_steps], unit == QUOTA_MSGS ? 1 : bytes))
			continue;
		gate_pause(g, q);
		break;
	}
	return !g->is_waiting;
}

bool quota_gate_pass(struct quota_gate *g, uint64_t bytes)
{
	if (!gate_pay(g, bytes)) return false;
	g->paid_steps = 0;
	return true;
}

void quota_gate_announce(struct quota_gate *g, uint64_t bytes)
{
	if (bytes >= ANNOUNCED_BYTES_MIN) (void)gate_pay(g, bytes);
}

bool quota_gate_pass_msg(struct quota_gate *g, const struct quota_msg *m)
{
	/* A message that has begun to pay completes that. Else the next one, of any size, would inherit the payment. */
	const bool has_begun = g->is_waiting || g->paid_steps > 0;
	if (has_begun || !quota_msg_is_exempt(g->account, m, g->exempt_count))
		return quota_gate_pass(g, m->subject.n + m->reply.n + m->header.n + m->payload.n);
	g->exempt_count++;
	return true;
}

/* ---- slowed connections ---- */

const struct quota *quota_gate_slowed_by(const struct quota_gate *g)
{
	if (!g || (!g->is_waiting && io_now_ns(g->all->auth->io) - g->resumed_ns >= SLOWED_FOR_NS)) return NULL;
	return g->slowed_by;
}

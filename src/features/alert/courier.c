/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the messages of a ledger one at a time, in order.
 *
 *   changes ─rate limit─> a message ─> saved ─> attempt ─accepted or refused─> dropped from the ledger ─> saved
 *                                                 ^──pause──┘ 429, 5xx, no connection
 *
 * A message is saved before its first attempt, so the next leader sends the same one, with the same id. */
#include "alert_internal.h"
#include "thebes/backoff.h"

enum { BURST_MESSAGES = 10 };
#define MESSAGE_COST_NS SECONDS(6)
#define INCIDENT_COST_NS SECONDS(1) /* of a target without summaries */
#define RETRY_FIRST_NS SECONDS(1)
#define RETRY_MAX_NS SECONDS(64)
#define RETRY_AFTER_NS_MAX SECONDS(3600)

static void courier_log(const struct courier *c, enum diag_level level, const char *event, const char *why)
{
	diag_line(c->alerts->diag, level, "alert %.*s of account %.*s %s%s", SLICE_FMT(buf_slice(&c->name)),
		SLICE_FMT(buf_slice(&c->account)), event, why);
}

static void courier_compose(struct courier *c)
{
	struct alerts *all = c->alerts;
	const bool is_single = alert_tracks_incidents(&c->definition);
	const uint64_t cost_ns = is_single ? INCIDENT_COST_NS : MESSAGE_COST_NS;
	uint64_t now_ns = io_now_ns(all->io), limit_ns = now_ns + BURST_MESSAGES * cost_ns;
	c->paid_until_ns = u64_max(c->paid_until_ns, now_ns);
	ASSERT(c->paid_until_ns <= limit_ns);
	uint64_t credit_ns = limit_ns - c->paid_until_ns;
	if (credit_ns < cost_ns) {
		io_timer_start(all->io, &c->timer, cost_ns - credit_ns);
		return;
	}
	c->paid_until_ns += cost_ns;
	ledger_compose(&c->ledger, alert_message_new(all, buf_slice(&c->account), buf_slice(&c->name)),
		is_single ? LEDGER_NO_SUMMARY : credit_ns / cost_ns);
}

static void courier_attempt_done(void *arg, const struct attempt *a);

static void courier_advance(struct courier *c)
{
	struct ledger *l = &c->ledger;
	if (!c->is_saving && !ledger_message(l) && ledger_change_count(l) && !io_timer_is_armed(&c->timer))
		courier_compose(c);
	deferrals_update(c);
	if (l->is_dirty && !c->is_saving) {
		l->is_dirty = false;
		c->is_saving = c->save && c->save(c);
	}
	if (c->is_saving || !ledger_message(l) || c->delivery || io_timer_is_armed(&c->timer)) return;
	c->skipped = mail_queue_recipients(l);
	/* A replaced alert may have only recipients whose earlier mails wait. */
	if (c->skipped && c->skipped == (UINT64_C(1) << json_array_size(c->definition.to)) - 1) return;
	c->delivery = delivery_start(
		c->alerts, &c->definition, ledger_message(l), c->skipped, ATTEMPT_TIMEOUT_NS, courier_attempt_done, c);
}

static void courier_retry_later(struct courier *c, const struct attempt *a)
{
	uint64_t pause_ns = backoff_delay(c->failed_count++, RETRY_FIRST_NS, RETRY_MAX_NS);
	pause_ns = u64_max(pause_ns, u64_min(a->retry_after_ns, RETRY_AFTER_NS_MAX));
	io_timer_start(c->alerts->io, &c->timer, pause_ns + io_random_u64(c->alerts->io) % (pause_ns / 8));
	if (!slice_eq_str(buf_slice(&c->problem), a->why))
		courier_log(c, DIAG_WARN, "cannot send a message, and keeps trying: ", a->why);
	buf_clear(&c->problem);
	buf_append_str(&c->problem, a->why);
}

static void courier_attempt_done(void *arg, const struct attempt *a)
{
	struct courier *c = arg;
	c->delivery = NULL;
	if (a->outcome == ATTEMPT_TRY_AGAIN) {
		courier_retry_later(c, a);
		return;
	}
	if (a->outcome == ATTEMPT_REFUSED) {
		diag_count(c->alerts->diag, COUNTER_alert_messages_dropped);
		if (alert_tracks_incidents(&c->definition)) ledger_keep_refused(&c->ledger);
		courier_log(c, DIAG_ERROR, "has dropped a message that its target refused: ", a->why);
	} else if (*a->why) {
		courier_log(c, DIAG_WARN, "has not reached all recipients: ", a->why);
	} else if (c->failed_count) {
		courier_log(c, DIAG_INFO, "reaches its target again", "");
	}
	c->failed_count = 0;
	buf_clear(&c->problem);
	mail_queue_add(&c->ledger, c->definition.to, ledger_message(&c->ledger), c->skipped | a->deferred);
	struct buf failure = { 0 }; /* while mails wait, their reason stays */
	buf_append_str(&failure, *a->why || !c->skipped ? a->why : json_get_text(c->ledger.state, "failure"));
	ledger_finish(&c->ledger, a->outcome == ATTEMPT_ACCEPTED, buf_str(&failure), io_wall_ns(c->alerts->io));
	if (a->refused || a->outcome == ATTEMPT_REFUSED) ledger_note_failure(&c->ledger, buf_str(&failure), true);
	buf_deinit(&failure);
	courier_advance(c);
}

void courier_deferral_done(struct courier *c)
{
	if (!mail_queue_recipients(&c->ledger) && ledger_clear_failure(&c->ledger))
		courier_log(c, DIAG_INFO, "reaches all recipients again", "");
	courier_advance(c);
}

static void courier_on_timer(struct io_timer *t) { courier_advance(CONTAINER_OF(t, struct courier, timer)); }

void courier_saved(struct courier *c)
{
	c->is_saving = false;
	courier_advance(c);
}

void courier_observe(struct courier *c, const struct observation *o)
{
	struct ledger_moves moves = ledger_observe(&c->ledger, &c->definition, o, alerts_clock(c->alerts));
	diag_add(c->alerts->diag, COUNTER_alert_conditions_begun, moves.begun);
	diag_add(c->alerts->diag, COUNTER_alert_conditions_ended, moves.ended);
	courier_advance(c);
}

bool courier_init(struct courier *c, struct alerts *all, const struct object *alert, struct js_error *e)
{
	*c = (struct courier) { .alerts = all, .timer.fire = courier_on_timer };
	list_init(&c->deferrals);
	buf_append_slice(&c->account, alert->account);
	buf_append_slice(&c->name, alert->name);
	return alert_definition_load(&c->definition, alert, e);
}

void courier_deinit(struct courier *c)
{
	if (c->delivery) delivery_cancel(c->delivery);
	deferrals_free(c);
	io_timer_stop(c->alerts->io, &c->timer);
	ledger_deinit(&c->ledger);
	alert_definition_deinit(&c->definition);
	buf_deinit(&c->account);
	buf_deinit(&c->name);
	buf_deinit(&c->problem);
}

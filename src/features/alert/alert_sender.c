/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the messages of an alert one at a time, in order.
 *
 *   changes ─rate limit─> a message ─> saved ─> attempt ─accepted or refused─> dropped from the state ─> saved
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

static void alert_sender_log(
	const struct alert_sender *sender, enum diag_level level, const char *event, const char *why)
{
	diag_line(sender->alerts->diag, level, "alert %.*s of account %.*s %s%s", SLICE_FMT(buf_slice(&sender->name)),
		SLICE_FMT(buf_slice(&sender->account)), event, why);
}

static void alert_sender_compose(struct alert_sender *sender)
{
	struct alerts *all = sender->alerts;
	const bool is_single = alert_tracks_incidents(&sender->definition);
	const uint64_t cost_ns = is_single ? INCIDENT_COST_NS : MESSAGE_COST_NS;
	uint64_t now_ns = io_now_ns(all->io), limit_ns = now_ns + BURST_MESSAGES * cost_ns;
	sender->paid_until_ns = u64_max(sender->paid_until_ns, now_ns);
	ASSERT(sender->paid_until_ns <= limit_ns);
	uint64_t credit_ns = limit_ns - sender->paid_until_ns;
	if (credit_ns < cost_ns) {
		io_timer_start(all->io, &sender->timer, cost_ns - credit_ns);
		return;
	}
	sender->paid_until_ns += cost_ns;
	alert_state_compose(&sender->state,
		alert_message_new(all, buf_slice(&sender->account), buf_slice(&sender->name)),
		is_single ? ALERT_STATE_NO_SUMMARY : credit_ns / cost_ns);
}

static void alert_sender_attempt_done(void *arg, const struct attempt *a);

static void alert_sender_advance(struct alert_sender *sender)
{
	struct alert_state *state = &sender->state;
	if (!sender->is_saving && !alert_state_message(state) && alert_state_change_count(state) &&
		!io_timer_is_armed(&sender->timer))
		alert_sender_compose(sender);
	deferrals_update(sender);
	if (state->is_dirty && !sender->is_saving) {
		state->is_dirty = false;
		sender->is_saving = sender->save && sender->save(sender);
	}
	if (sender->is_saving || !alert_state_message(state) || sender->delivery || io_timer_is_armed(&sender->timer))
		return;
	sender->skipped = mail_queue_recipients(state);
	/* A replaced alert may have only recipients whose earlier mails wait. */
	if (sender->skipped && sender->skipped == (UINT64_C(1) << json_array_size(sender->definition.to)) - 1) return;
	sender->delivery = delivery_start(sender->alerts, &sender->definition, alert_state_message(state),
		sender->skipped, ATTEMPT_TIMEOUT_NS, alert_sender_attempt_done, sender);
}

static void alert_sender_retry_later(struct alert_sender *sender, const struct attempt *a)
{
	uint64_t pause_ns = backoff_delay(sender->failed_count++, RETRY_FIRST_NS, RETRY_MAX_NS);
	pause_ns = u64_max(pause_ns, u64_min(a->retry_after_ns, RETRY_AFTER_NS_MAX));
	io_timer_start(
		sender->alerts->io, &sender->timer, pause_ns + io_random_u64(sender->alerts->io) % (pause_ns / 8));
	if (!slice_eq_str(buf_slice(&sender->problem), a->why))
		alert_sender_log(sender, DIAG_WARN, "cannot send a message, and keeps trying: ", a->why);
	buf_clear(&sender->problem);
	buf_append_str(&sender->problem, a->why);
}

static void alert_sender_attempt_done(void *arg, const struct attempt *a)
{
	struct alert_sender *sender = arg;
	sender->delivery = NULL;
	if (a->outcome == ATTEMPT_TRY_AGAIN) {
		alert_sender_retry_later(sender, a);
		return;
	}
	if (a->outcome == ATTEMPT_REFUSED) {
		diag_count(sender->alerts->diag, COUNTER_alert_messages_dropped);
		if (alert_tracks_incidents(&sender->definition)) alert_state_keep_refused(&sender->state);
		alert_sender_log(sender, DIAG_ERROR, "has dropped a message that its target refused: ", a->why);
	} else if (*a->why) {
		alert_sender_log(sender, DIAG_WARN, "has not reached all recipients: ", a->why);
	} else if (sender->failed_count) {
		alert_sender_log(sender, DIAG_INFO, "reaches its target again", "");
	}
	sender->failed_count = 0;
	buf_clear(&sender->problem);
	mail_queue_add(&sender->state, sender->definition.to, alert_state_message(&sender->state),
		sender->skipped | a->deferred);
	struct buf failure = { 0 }; /* while mails wait, their reason stays */
	buf_append_str(&failure, *a->why || !sender->skipped ? a->why : json_get_text(sender->state.fields, "failure"));
	alert_state_finish(
		&sender->state, a->outcome == ATTEMPT_ACCEPTED, buf_str(&failure), io_wall_ns(sender->alerts->io));
	if (a->refused || a->outcome == ATTEMPT_REFUSED)
		alert_state_note_failure(&sender->state, buf_str(&failure), true);
	buf_deinit(&failure);
	alert_sender_advance(sender);
}

void alert_sender_deferral_done(struct alert_sender *sender)
{
	if (!mail_queue_recipients(&sender->state) && alert_state_clear_failure(&sender->state))
		alert_sender_log(sender, DIAG_INFO, "reaches all recipients again", "");
	alert_sender_advance(sender);
}

static void alert_sender_on_timer(struct io_timer *t)
{
	alert_sender_advance(CONTAINER_OF(t, struct alert_sender, timer));
}

void alert_sender_saved(struct alert_sender *sender)
{
	sender->is_saving = false;
	alert_sender_advance(sender);
}

void alert_sender_observe(struct alert_sender *sender, const struct observation *o)
{
	struct alert_state_moves moves =
		alert_state_observe(&sender->state, &sender->definition, o, alerts_clock(sender->alerts));
	diag_add(sender->alerts->diag, COUNTER_alert_conditions_begun, moves.begun);
	diag_add(sender->alerts->diag, COUNTER_alert_conditions_ended, moves.ended);
	alert_sender_advance(sender);
}

bool alert_sender_init(struct alert_sender *sender, struct alerts *all, const struct object *alert, struct js_error *e)
{
	*sender = (struct alert_sender) { .alerts = all, .timer.fire = alert_sender_on_timer };
	list_init(&sender->deferrals);
	buf_append_slice(&sender->account, alert->account);
	buf_append_slice(&sender->name, alert->name);
	return alert_definition_load(&sender->definition, alert, e);
}

void alert_sender_deinit(struct alert_sender *sender)
{
	if (sender->delivery) delivery_cancel(sender->delivery);
	deferrals_free(sender);
	io_timer_stop(sender->alerts->io, &sender->timer);
	alert_state_deinit(&sender->state);
	alert_definition_deinit(&sender->definition);
	buf_deinit(&sender->account);
	buf_deinit(&sender->name);
	buf_deinit(&sender->problem);
}

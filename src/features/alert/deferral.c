/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the mails of the mail queue, which the mail server has refused for now for some recipients. Each such recipient has
 * attempts of its own, which keep its mails in order and delay nobody else. */
#include "alert_internal.h"
#include "thebes/backoff.h"

#define DEFERRAL_MAX_NS SECONDS(512)

struct deferral {
	struct list link;            /* in alert_sender.deferrals */
	struct alert_sender *sender; /* borrowed */
	size_t recipient;
	json_t *message;                 /* shared (ref): of the last attempt */
	struct alert_delivery *delivery; /* borrowed while it runs */
	struct io_timer timer;
	unsigned failed_count;
};

static void deferral_free(struct deferral *x)
{
	if (x->delivery) delivery_cancel(x->delivery);
	io_timer_stop(x->sender->alerts->io, &x->timer);
	list_remove(&x->link);
	json_decref(x->message);
	mem_free(x);
}

static void deferral_pause(struct deferral *x)
{
	io_timer_start(x->sender->alerts->io, &x->timer, backoff_delay(x->failed_count++, SECONDS(1), DEFERRAL_MAX_NS));
}

static void deferral_note_drop(void *arg, const char *address, const char *why)
{
	struct alert_sender *sender = arg;
	diag_count(sender->alerts->diag, COUNTER_alert_messages_dropped);
	diag_line(sender->alerts->diag, DIAG_ERROR, "alert %s of account %s has dropped a mail to %s: %s",
		buf_str(&sender->name), buf_str(&sender->account), address, why);
}

static void deferral_attempt_done(void *arg, const struct attempt *a)
{
	struct deferral *x = arg;
	struct alert_sender *sender = x->sender;
	x->delivery = NULL;
	if (a->outcome == ATTEMPT_REFUSED)
		deferral_note_drop(
			sender, json_string_value(json_array_get(sender->definition.to, x->recipient)), a->why);
	if (a->outcome != ATTEMPT_ACCEPTED)
		alert_state_note_failure(&sender->state, a->why, a->outcome == ATTEMPT_REFUSED);
	if (a->outcome != ATTEMPT_TRY_AGAIN) {
		mail_queue_remove(&sender->state, x->message, x->recipient);
		x->failed_count = 0;
	}
	deferral_pause(x);
	alert_sender_deferral_done(sender); /* may free `x` */
}

static void deferral_on_timer(struct io_timer *t)
{
	struct deferral *x = CONTAINER_OF(t, struct deferral, timer);
	struct alert_sender *sender = x->sender;
	json_decref(x->message);
	x->message = json_incref(mail_queue_first(&sender->state, x->recipient));
	ASSERT(x->message);
	x->delivery = delivery_start(sender->alerts, &sender->definition, x->message, ~(1U << x->recipient),
		ATTEMPT_TIMEOUT_NS, deferral_attempt_done, x);
}

void deferrals_update(struct alert_sender *sender)
{
	mail_queue_readdress(&sender->state, sender->definition.to, deferral_note_drop, sender);
	if (sender->state.is_dirty) mail_queue_trim(&sender->state, deferral_note_drop, sender);
	recipient_set left = mail_queue_recipients(&sender->state);
	LIST_EACH_SAFE (at, &sender->deferrals) {
		struct deferral *x = CONTAINER_OF(at, struct deferral, link);
		if (left >> x->recipient & 1)
			left &= ~(1U << x->recipient);
		else
			deferral_free(x);
	}
	for (size_t i = 0; i < json_array_size(sender->definition.to); i++) {
		if (!(left >> i & 1)) continue;
		struct deferral *x = NEW(struct deferral);
		*x = (struct deferral) { .sender = sender, .recipient = i, .timer.fire = deferral_on_timer };
		list_push_back(&sender->deferrals, &x->link);
		deferral_pause(x);
	}
}

void deferrals_free(struct alert_sender *sender)
{
	LIST_EACH_SAFE (at, &sender->deferrals) deferral_free(CONTAINER_OF(at, struct deferral, link));
}

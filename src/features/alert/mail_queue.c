/* SPDX-License-Identifier: Apache-2.0 */
/* A mail is stored once for all its recipients. The mail queue has the room that the rest of the state leaves. */
#include "mail_queue.h"

static json_t *mail_queue_mails(const struct alert_state *state)
{
	return json_get_field(state->fields, "mail_queue.mails");
}

static json_t *mail_queue_message(const struct alert_state *state, size_t place)
{
	return json_object_get(json_array_get(mail_queue_mails(state), place), "message");
}

static recipient_set mail_queue_waiting(const struct alert_state *state, size_t place)
{
	return (recipient_set)json_get_number(json_array_get(mail_queue_mails(state), place), "waiting");
}

/* Removes a mail for which nobody waits, and the mail queue with its last mail. */
static void mail_queue_set_waiting(struct alert_state *state, size_t place, recipient_set waiting)
{
	json_t *mails = mail_queue_mails(state);
	ASSERT(place < json_array_size(mails));
	if (waiting)
		json_field_set(json_array_get(mails, place), "waiting", json_integer(waiting));
	else
		(void)json_array_remove(mails, place);
	if (json_array_size(mails) == 0) (void)json_object_del(state->fields, "mail_queue");
	state->is_dirty = true;
}

static void mail_queue_report(
	const struct alert_state *state, recipient_set lost, const char *why, mail_queue_drop_fn *dropped, void *arg)
{
	json_t *to = json_get_field(state->fields, "mail_queue.to");
	for (size_t i = 0; i < size_min(json_array_size(to), ALERT_RECIPIENTS_MAX); i++)
		if (lost >> i & 1) dropped(arg, json_string_value(json_array_get(to, i)), why);
}

static recipient_set recipients_with_address(json_t *to, json_t *address)
{
	recipient_set found = 0;
	for (size_t i = 0; i < json_array_size(to); i++)
		if (json_equal(json_array_get(to, i), address)) found |= 1U << i;
	return found;
}

void mail_queue_readdress(struct alert_state *state, json_t *to, mail_queue_drop_fn *dropped, void *arg)
{
	json_t *before = json_get_field(state->fields, "mail_queue.to");
	if (json_equal(before, to)) return;
	for (size_t place = json_array_size(mail_queue_mails(state)); place-- > 0;) {
		recipient_set waiting = 0, lost = 0;
		for (size_t i = 0; i < ALERT_RECIPIENTS_MAX; i++) {
			if (!(mail_queue_waiting(state, place) >> i & 1)) continue;
			const recipient_set same = recipients_with_address(to, json_array_get(before, i));
			waiting |= same;
			if (!same) lost |= 1U << i;
		}
		mail_queue_report(state, lost, "the alert no longer has this recipient", dropped, arg);
		mail_queue_set_waiting(state, place, waiting);
	}
	if (mail_queue_mails(state))
		json_field_set(json_object_get(state->fields, "mail_queue"), "to", json_incref(to));
}

void mail_queue_add(struct alert_state *state, json_t *to, json_t *message, recipient_set waiting)
{
	if (!waiting) return;
	if (!mail_queue_mails(state))
		json_field_set(state->fields, "mail_queue", json_pack("{s:O,s:[]}", "to", to, "mails"));
	ASSERT(json_equal(json_get_field(state->fields, "mail_queue.to"), to));
	(void)json_array_append_new(
		mail_queue_mails(state), json_pack("{s:O,s:I}", "message", message, "waiting", (json_int_t)waiting));
	state->is_dirty = true;
}

static bool mail_queue_is_too_large(const struct alert_state *state)
{
	return json_array_size(mail_queue_mails(state)) &&
	       json_dumpb(state->fields, NULL, 0, JSON_COMPACT) > OBJECT_JSON_BYTES_MAX;
}

/* Replaces the listed changes by their counts. */
static void summary_shorten(json_t *message)
{
	json_t *data = json_object_get(message, "data"), *changes = json_object_get(data, "changes");
	for (size_t i = 0; i < json_array_size(changes); i++) {
		const char *key =
			json_field_is(json_array_get(changes, i), "state", "firing") ? "more_firing" : "more_resolved";
		json_field_set(data, key, json_integer(json_get_number(data, key) + 1));
	}
	(void)json_array_clear(changes);
}

void mail_queue_trim(struct alert_state *state, mail_queue_drop_fn *dropped, void *arg)
{
	size_t counts[ALERT_RECIPIENTS_MAX] = { 0 };
	for (size_t place = json_array_size(mail_queue_mails(state)); place-- > 0;) {
		const recipient_set waiting = mail_queue_waiting(state, place);
		recipient_set lost = 0;
		for (size_t i = 0; i < ALERT_RECIPIENTS_MAX; i++)
			if (waiting >> i & 1 && ++counts[i] > MAIL_QUEUE_MAILS_MAX) lost |= 1U << i;
		mail_queue_report(state, lost, "too many wait for this recipient", dropped, arg);
		if (lost) mail_queue_set_waiting(state, place, waiting & ~lost);
	}
	for (size_t place = 0; place < json_array_size(mail_queue_mails(state)); place++) {
		if (!json_field_is(mail_queue_message(state, place), "type", "alert.summary")) continue;
		if (!mail_queue_is_too_large(state)) return;
		summary_shorten(mail_queue_message(state, place));
	}
	while (mail_queue_is_too_large(state)) {
		mail_queue_report(
			state, mail_queue_waiting(state, 0), "the waiting mails are too large to store", dropped, arg);
		mail_queue_set_waiting(state, 0, 0);
	}
}

recipient_set mail_queue_recipients(const struct alert_state *state)
{
	recipient_set recipients = 0;
	for (size_t place = 0; place < json_array_size(mail_queue_mails(state)); place++)
		recipients |= mail_queue_waiting(state, place);
	return recipients;
}

json_t *mail_queue_first(const struct alert_state *state, size_t recipient)
{
	for (size_t place = 0; place < json_array_size(mail_queue_mails(state)); place++)
		if (mail_queue_waiting(state, place) >> recipient & 1) return mail_queue_message(state, place);
	return NULL;
}

void mail_queue_remove(struct alert_state *state, const json_t *message, size_t recipient)
{
	for (size_t place = json_array_size(mail_queue_mails(state)); place-- > 0;)
		if (mail_queue_message(state, place) == message)
			mail_queue_set_waiting(state, place, mail_queue_waiting(state, place) & ~(1U << recipient));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* mail_queue — the mails that wait for some of their recipients, as a part of the alert's state. No I/O.
 *
 *   "mail_queue": { "to": [ address … ], "mails": [ { "message": …, "waiting": a bit for each address } … ] } */
#ifndef THEBES_ALERT_MAIL_QUEUE_H
#define THEBES_ALERT_MAIL_QUEUE_H

#include "alert_state.h"
#include "smtp.h"

enum { MAIL_QUEUE_MAILS_MAX = 20 }; /* for one recipient */

/* Is called for each recipient of each mail that is dropped. */
typedef void mail_queue_drop_fn(void *arg, const char *address, const char *why);

/* Adapts a stored mail queue to the recipients that the alert has now. `to` may be NULL. */
void mail_queue_readdress(struct alert_state *state, json_t *to, mail_queue_drop_fn *dropped, void *arg);
void mail_queue_add(struct alert_state *state, json_t *to, json_t *message, recipient_set waiting);
/* Enforces MAIL_QUEUE_MAILS_MAX, and makes the state fit one object: summaries lose their lists, then the oldest mails go. */
void mail_queue_trim(struct alert_state *state, mail_queue_drop_fn *dropped, void *arg);

recipient_set mail_queue_recipients(const struct alert_state *state);
json_t *mail_queue_first(const struct alert_state *state, size_t recipient); /* borrowed; NULL if no message waits */
/* Does nothing if the message has been dropped. */
void mail_queue_remove(struct alert_state *state, const json_t *message, size_t recipient);

#endif

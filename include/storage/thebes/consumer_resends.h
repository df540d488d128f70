/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_resends — lets the station stop a resent dead letter before each delivery. Part of the module consumer. */
#ifndef THEBES_CONSUMER_RESENDS_H
#define THEBES_CONSUMER_RESENDS_H

struct consumers;
struct dead_letter;

/* Returns nullptr, or the static reason with which the message becomes a dead letter again. `arg` is that of
 * consumers_open. It is not called for the consumers of flows. */
typedef const char *resend_refusal_fn(void *arg, const struct dead_letter *l);
void consumers_set_resend_refusal(struct consumers *consumers, resend_refusal_fn *refusal);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* message — a message of an alert in the form of each target. The message itself is the body of a webhook. All of these
 * append to their buffers. */
#ifndef THEBES_ALERT_MESSAGE_H
#define THEBES_ALERT_MESSAGE_H

#include "definition.h"

void message_print_slack(struct buf *body, json_t *message);
void message_print_teams(struct buf *body, json_t *message);
void message_print_pagerduty(struct buf *body, json_t *message, const char *routing_key);
/* Signs as Standard Webhooks 1.0.0 does. */
void message_print_webhook(struct buf *headers, struct buf *body, json_t *message, struct slice key, int64_t wall_ns);
/* Prints lines of ASCII with CR LF, of which none begins with a dot. */
void message_print_mail(struct buf *mail, json_t *message, const struct alert_definition *d);

#endif

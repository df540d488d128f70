/* SPDX-License-Identifier: Apache-2.0 */
/* reports — parts of one command's report that other commands print too. */
#ifndef THEBES_CLI_REPORTS_H
#define THEBES_CLI_REPORTS_H

#include "command.h"

/* ---- tiers.c ---- */

void tier_state_show(const char *label, struct json_t *state); /* the member "tier" of a stream's information */

/* ---- events.c ---- */

/* Returns the time until which an answer about the history has the copy of a node that is down, or NULL. */
const char *history_copied_until(const json_t *answer, const char *node);

/* ---- clients.c ---- */

/* Prints a field with the number of connected clients, and a line for each. `list` is the member "clients" of the answer about a
 * station or group; NULL prints nothing. */
void clients_show(const struct nats_conn *conn, int width, const char *label, json_t *list);

#endif

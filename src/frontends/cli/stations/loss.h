/* SPDX-License-Identifier: Apache-2.0 */
/* loss — shows what a change would remove (thebes/station_loss.h), for --dry-run and before a question. */
#ifndef THEBES_CLI_STATIONS_LOSS_H
#define THEBES_CLI_STATIONS_LOSS_H

#include "stations/stations.h"

#include "thebes/station_loss.h"

/* Limits a request to the plan of its dry run or refusal, if that has one. */
void body_expect_plan(json_t *body, json_t *preview);
/* Sends the request as a dry run, limits `body` to its plan, and returns its loss. Returns NULL with *failure set if the
 * server gives none. */
json_t *loss_preview(struct nats_conn *conn, const struct options *o, enum station_request request,
	json_t *body /* borrowed */, struct api_failure *failure);
bool station_found_is_called_queue(const struct station_found *f);
/* Returns the text of the loss, which speaks of jobs if the command is one for queues. */
const char *loss_text_for(const struct station_found *f, json_t *loss);
/* Appends a line to put before a question; nothing if `loss` is NULL or empty. */
void loss_print_line(struct buf *to, const struct station_found *f, json_t *loss);
/* Prints the outcome of --dry-run, or the failure if `loss` is NULL. Returns the exit code. */
int loss_show_dry_run(
	const struct options *o, const struct station_found *f, json_t *loss, const struct api_failure *failure);
bool cli_may_ask(const struct options *o); /* on a terminal, and without -y or --json */
bool station_found_is_protected(const struct station_found *f);

#endif

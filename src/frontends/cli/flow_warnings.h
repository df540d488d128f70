/* SPDX-License-Identifier: Apache-2.0 */
/* flow_warnings — effects of a command on flows that a user may not expect. All arguments are borrowed. */
#ifndef THEBES_CLI_FLOW_WARNINGS_H
#define THEBES_CLI_FLOW_WARNINGS_H

#include "stations/stations.h"

/* Before a station is removed, and before its dead letters are resent. */
void flows_warn_of_removal(struct nats_conn *conn, const struct options *o, const struct station_found *f);
void flows_warn_of_resend(struct nats_conn *conn, const struct options *o, const struct station_found *f);
/* After a definition is stored. */
void flow_warn_of_tombstones(struct nats_conn *conn, const struct options *o, json_t *definition);
void flow_warn_of_literal_braces(const struct options *o, json_t *definition);
void flow_warn_of_replaced_lists(const struct options *o, json_t *before, json_t *after);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* usage_internal — the two kinds of reports about the usage of accounts. Both travel in the account of the nodes. */
#ifndef THEBES_ACCOUNT_USAGE_INTERNAL_H
#define THEBES_ACCOUNT_USAGE_INTERNAL_H

#include "thebes/auth_accounts.h"

struct stations;

struct connection_counts {
	struct account *nodes; /* borrowed */
	struct auth_watch auth_watch;
	struct interest_watch interest_watch;
	struct sink sink;
	struct map reports;  /* account name -> struct connection_report (owned) */
	struct list changed; /* of connection_report.link */
	struct io_timer timer;
};
void connection_counts_init(struct connection_counts *c, struct account *nodes);
void connection_counts_report_all(struct connection_counts *c);
void connection_counts_deinit(struct connection_counts *c);

struct stream_sizes {
	struct account *nodes;     /* borrowed */
	struct stations *stations; /* borrowed */
	struct interest_watch watch;
	struct sink sink;
	struct sub sub;
	struct io_timer timer;
	uint64_t all_due_ns; /* the next report of all sizes */
};
void stream_sizes_init(struct stream_sizes *s, struct account *nodes, struct stations *stations);
void stream_sizes_deinit(struct stream_sizes *s); /* also for a zeroed one */

#endif

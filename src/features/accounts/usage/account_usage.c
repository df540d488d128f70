/* SPDX-License-Identifier: Apache-2.0 */
/* Starts and ends the reports about the usage of accounts. */
#include "thebes/account_usage.h"

#include "thebes/report_gather.h"
#include "usage_internal.h"

struct account_usage {
	struct connection_counts connections;
	struct stream_sizes sizes;
};

struct account_usage *account_usage_new(struct auth *auth, struct stations *stations)
{
	struct account_usage *u = mem_zalloc(sizeof *u);
	struct account *nodes = auth_account_get(auth, GATHER_ACCOUNT);
	connection_counts_init(&u->connections, nodes);
	if (stations) stream_sizes_init(&u->sizes, nodes, stations);
	return u;
}

void account_usage_reload(struct account_usage *u)
{
	if (!u) return;
	connection_counts_report_all(&u->connections);
	u->sizes.all_due_ns = 0;
}

void account_usage_free(struct account_usage *u)
{
	if (!u) return;
	connection_counts_deinit(&u->connections);
	stream_sizes_deinit(&u->sizes);
	mem_free(u);
}

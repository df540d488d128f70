/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/hidden_streams.h"

#include "station_internal.h"
#include "thebes/catalogue.h"

static bool hidden_row_count(void *count, const struct catalogue_stream *row)
{
	*(uint64_t *)count += slice_eq(row->account, AUTH_ACCOUNT_GLOBAL);
	return true;
}

uint64_t hidden_streams_count(const struct stations *t, const struct catalogue *catalogue)
{
	const struct station_account *global = map_get(&t->accounts, AUTH_ACCOUNT_GLOBAL);
	uint64_t count = 0;
	if (catalogue && global && global->is_disabled) catalogue_each(catalogue, hidden_row_count, &count);
	return count;
}

bool hidden_streams_concern(const struct account *account)
{
	return account && account->is_configured && !account->settings;
}

void hidden_streams_describe(struct buf *to, uint64_t count)
{
	buf_printf(to,
		"the stations from before the first accounts are hidden: their %llu %s to the default account $G, "
		"which has no storage beside other accounts. Nothing is deleted, but retention still applies",
		(unsigned long long)count, count == 1 ? "stream belongs" : "streams belong");
}

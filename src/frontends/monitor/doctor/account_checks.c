/* SPDX-License-Identifier: Apache-2.0 */
/* Checks of accounts. The streams of a removed one keep their space, and other accounts then find the store full. So the
 * doctor names the account, and the command that frees the space. */
#include "checkup.h"

#include "thebes/hidden_streams.h"
#include "thebes/removed_accounts.h"

static void finding_describe_removed(struct finding *f, const struct removed_account *a, const char *node)
{
	buf_printf(&f->summary, "account %.*s is removed, but has %llu %s with ", SLICE_FMT(a->name),
		(unsigned long long)a->stream_count, a->stream_count == 1 ? "stream" : "streams");
	finding_print_bytes(&f->summary, a->stored_bytes);
	buf_printf(&f->summary, " on node %s", node);
	if (a->reserved_bytes) {
		buf_append_str(&f->summary, ", and reserves ");
		finding_print_bytes(&f->summary, a->reserved_bytes);
	}
	buf_printf(&f->remedy,
		"if the removal was a mistake, add the account again: to the file, or with --revive. Otherwise delete "
		"its streams, users and definitions, as a user of the system account: `thebes account purge %.*s`",
		SLICE_FMT(a->name));

	json_put_u64(&f->details, "streams", a->stream_count);
	json_put_u64(&f->details, "bytes", a->stored_bytes);
	json_put_u64(&f->details, "reserved_bytes", a->reserved_bytes);
}

static void checkup_check_removed(void *arg, const struct removed_account *a)
{
	struct checkup *k = arg;
	const struct monitor *m = k->walk.monitor;
	struct finding f;
	if (slice_eq(a->name, AUTH_ACCOUNT_GLOBAL)) return; /* stations_hidden */
	if (m->store.membership && a->replica_count == 0) return;
	if (!finding_init(&f, k, CHECK_account_removed, NULL)) return;
	f.account = a->name;
	f.part = m->server_name;
	finding_describe_removed(&f, a, m->server_name);
	checkup_add(k, &f);
}

static void checkup_check_hidden(struct checkup *k)
{
	const struct monitor *m = k->walk.monitor;
	const uint64_t count = hidden_streams_count(m->store.stations, m->store.catalogue);
	struct finding f;
	if (count == 0 || (k->account.n && !hidden_streams_concern(auth_account(m->auth, buf_slice(&k->account)))))
		return;
	if (!finding_init(&f, k, CHECK_stations_hidden, NULL)) return;

	f.account = AUTH_ACCOUNT_GLOBAL;
	hidden_streams_describe(&f.summary, count);
	buf_append_str(&f.remedy, HIDDEN_STREAMS_REMEDY);
	json_put_u64(&f.details, "streams", count);
	checkup_add(k, &f);
}

static void checkup_check_connections(
	struct checkup *k, const struct account *a, const char *setting, uint64_t count, int64_t limit)
{
	struct finding f;
	if (limit <= 0 || count < (uint64_t)limit || !finding_init(&f, k, CHECK_account_connection_limit, nullptr))
		return;

	f.account = a->name;
	f.part = setting;
	buf_printf(&f.summary, "account %.*s has %llu of the %lld connections that %s allows, so new ones are refused",
		SLICE_FMT(a->name), (unsigned long long)count, (long long)limit, setting);
	buf_printf(&f.remedy, "close unused connections, or have %s raised, which counts those at all nodes", setting);
	json_put_u64(&f.details, "used", count);
	json_put_i64(&f.details, "limit", limit);
	checkup_add(k, &f);
}

static void checkup_check_connection_limits(struct checkup *k)
{
	LIST_EACH (at, &k->walk.monitor->auth->account_list) {
		const struct account *a = CONTAINER_OF(at, struct account, link);
		if (k->account.n && !slice_eq(buf_slice(&k->account), a->name)) continue;
		checkup_check_connections(
			k, a, "max_connections", a->connection_count + a->remote_connection_count, a->max_connections);
		checkup_check_connections(
			k, a, "max_leafnodes", a->leaf_node_count + a->remote_leaf_node_count, a->max_leaf_nodes);
	}
}

/* A checkup of one account names no others, unless the server has no users. */
void checkup_check_accounts(struct checkup *k)
{
	const struct monitor *m = k->walk.monitor;
	checkup_check_connection_limits(k);
	if (m->store.api) checkup_check_hidden(k);
	if (m->store.api && (k->account.n == 0 || auth_is_operator(m->auth, m->auth->global)))
		removed_accounts_each(m->store.stations, m->store.catalogue, checkup_check_removed, k);
}

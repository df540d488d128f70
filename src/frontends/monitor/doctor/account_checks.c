/* SPDX-License-Identifier: Apache-2.0 */
/* The streams of a removed account keep their space, and other accounts then find the store full. So the doctor names the
 * account, and the command that frees the space. */
#include "checkup.h"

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
		"if the removal was a mistake, add the account again. Otherwise delete its streams and their messages, "
		"as a user of the system account: `thebes account purge %.*s`",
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
	if (m->store.membership && a->replica_count == 0) return;
	if (!finding_init(&f, k, CHECK_account_removed, NULL)) return;
	f.account = a->name;
	f.part = m->server_name;
	finding_describe_removed(&f, a, m->server_name);
	checkup_add(k, &f);
}

/* A checkup of one account names no others, unless the server has no users. */
void checkup_check_accounts(struct checkup *k)
{
	const struct monitor *m = k->walk.monitor;
	if (m->store.api && (k->account.n == 0 || auth_is_operator(m->auth, m->auth->global)))
		removed_accounts_each(m->store.stations, m->store.catalogue, checkup_check_removed, k);
}

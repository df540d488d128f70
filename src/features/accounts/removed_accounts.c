/* SPDX-License-Identifier: Apache-2.0 */
/* A removed account is in no list of accounts, but its streams still take space. So it is found by the rows of these
 * streams in the catalogue. */
#include "thebes/removed_accounts.h"

#include "resolver/resolver_internal.h"
#include "thebes/auth_accounts.h"
#include "thebes/hidden_streams.h"
#include "thebes/log.h"
#include "thebes/station_status.h"
#include "thebes/stored_accounts.h"

/* The accounts of a node follow their objects only after these are applied. */
bool account_is_removed(const struct stations *t, const struct catalogue *catalogue, struct slice name)
{
	const struct account *account = auth_account(t->auth, name);
	if (slice_eq(name, AUTH_ACCOUNT_GLOBAL)) return hidden_streams_count(t, catalogue) > 0;
	if (account && account->is_configured) return false;
	if (!auth_has_operator(t->auth))
		return !object_find(catalogue, SLICE(STORED_ACCOUNT_KIND), t->auth->system->name, name);
	const struct object *claims = object_find(catalogue, SLICE(ACCOUNT_KIND), name, ACCOUNT_OBJECT);
	return claims && object_member_text(claims->json, "deleted").n > 0;
}

struct removed_walk {
	const struct stations *stations;
	const struct catalogue *catalogue;
	removed_account_fn *each;
	void *arg;
	struct removed_account current;
	bool is_removed; /* `current` */
};

/* A single node does not open the streams of an account that is missing at its start, so the log gives the size. */
static void removed_walk_count(struct removed_walk *w, const struct catalogue_stream *row)
{
	const struct station *s = stations_find_any(w->stations, row->account, row->name);
	const struct log_group *group = log_group_find(w->stations->groups->log, row->group);
	struct log_group_info info;
	w->current.stream_count++;
	if (s) w->current.reserved_bytes += station_config_reserved_bytes(station_listed_config(s));
	if (!group) return;
	log_group_info(group, &info);
	w->current.replica_count++;
	w->current.stored_bytes += info.stored_bytes;
}

static bool removed_walk_on_row(void *arg, const struct catalogue_stream *row)
{
	struct removed_walk *w = arg;
	if (!slice_eq(row->account, w->current.name)) {
		if (w->is_removed) w->each(w->arg, &w->current);
		w->current = (struct removed_account) { .name = row->account };
		w->is_removed = account_is_removed(w->stations, w->catalogue, row->account);
	}
	if (w->is_removed) removed_walk_count(w, row);
	return true;
}

void removed_accounts_each(
	const struct stations *t, const struct catalogue *catalogue, removed_account_fn *each, void *arg)
{
	struct removed_walk w = { .stations = t, .catalogue = catalogue, .each = each, .arg = arg };
	if (catalogue) catalogue_each(catalogue, removed_walk_on_row, &w);
	if (w.is_removed) each(arg, &w.current);
}

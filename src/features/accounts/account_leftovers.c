/* SPDX-License-Identifier: Apache-2.0 */
/* Objects of every kind count unless they are exempted here, so a new kind cannot be forgotten. */
#include "thebes/account_leftovers.h"

#include <jansson.h>

#include "resolver/resolver_internal.h"
#include "thebes/api_request.h"
#include "thebes/catalogue_users.h"
#include "thebes/json.h"
#include "thebes/removed_accounts.h"
#include "thebes/revoked_tokens.h"
#include "thebes/stored_quotas.h"

enum { KINDS_TEXT_BYTES_MAX = 80 };

/* ---- which items are leftovers ---- */

/* The system account keeps the quotas that it has set for others. */
static struct slice leftover_owner(const struct auth *auth, const struct catalogue_item *item, struct buf *scratch)
{
	if (!slice_eq(item->kind, SLICE(QUOTA_KIND)) || !slice_eq(item->account, auth->system->name))
		return item->account;
	json_t *fields = json_loadb((const char *)item->json.p, item->json.n, 0, NULL);
	buf_clear(scratch);
	buf_append_slice(scratch, json_get_slice(fields, "account"));
	json_decref(fields);
	return buf_slice(scratch);
}

/* Returns the account whose removal leaves the item behind, or nothing. The name may be in `scratch`. */
static struct slice leftover_account(const struct auth *auth, const struct catalogue_item *item, struct buf *scratch)
{
	if (item->table == TABLE_STREAMS) return item->account;
	/* Without these, a deleted JWT, a revoked token or a user in a backup could be valid again. */
	if (slice_eq(item->kind, SLICE(ACCOUNT_KIND)) || slice_eq(item->kind, SLICE(REVOKED_TOKEN_KIND)) ||
		slice_eq(item->kind, SLICE(REMOVED_USER_KIND)))
		return SLICE_NULL;

	const struct slice account = leftover_owner(auth, item, scratch);
	/* The users of $G still log in while its streams are hidden, and $SYS has the records of the cluster. */
	return slice_has_prefix(account, SLICE("$")) ? SLICE_NULL : account;
}

/* Returns the item's place in the order of deletion. A tier is needed until the objects of its streams are deleted, and
 * its folders record which those are. */
static unsigned leftover_rank(const struct catalogue_item *item)
{
	if (slice_eq(item->kind, SLICE("tier"))) return CATALOGUE_TABLES;
	return slice_eq(item->kind, SLICE("tier_folder")) ? CATALOGUE_TABLES + 1 : item->table;
}

/* ---- of one account ---- */

struct leftover_search {
	const struct auth *auth;
	struct slice account;
	struct account_leftovers found;
	json_t *kinds; /* borrowed; gets the kinds of the objects as keys. May be NULL */
	struct buf scratch;
};

static void leftover_search_on_item(void *arg, const struct catalogue_item *item)
{
	struct leftover_search *s = arg;
	if (!slice_eq(leftover_account(s->auth, item, &s->scratch), s->account)) return;
	if (s->found.total == 0 || leftover_rank(item) < leftover_rank(&s->found.next)) s->found.next = *item;
	s->found.counts[item->table]++;
	s->found.total++;
	if (s->kinds && item->kind.n)
		(void)json_object_setn_new(s->kinds, (const char *)item->kind.p, item->kind.n, json_true());
}

static struct account_leftovers leftovers_search(
	const struct auth *auth, const struct catalogue *catalogue, struct slice account, json_t *kinds)
{
	struct leftover_search s = { .auth = auth, .account = account, .kinds = kinds };
	if (account.n) catalogue_items_each(catalogue, leftover_search_on_item, &s);
	buf_deinit(&s.scratch);
	return s.found;
}

struct account_leftovers account_leftovers_find(
	const struct auth *auth, const struct catalogue *catalogue, struct slice account)
{
	return leftovers_search(auth, catalogue, account, NULL);
}

bool account_has_change_in_flight(const struct api *api, struct slice account)
{
	LIST_EACH (at, &api->changes)
		if (slice_eq(CONTAINER_OF(at, struct api_request, link_by_change)->account->name, account)) return true;
	return false;
}

static void leftovers_print(struct buf *to, const struct account_leftovers *left, json_t *kinds)
{
	static const char *const nouns[CATALOGUE_TABLES] = { "stream", "user", "schema", "object" };
	for (size_t i = 0; i < CATALOGUE_TABLES; i++)
		if (left->counts[i])
			buf_printf(to, "%s%llu %s%s", to->n ? ", " : "", (unsigned long long)left->counts[i], nouns[i],
				left->counts[i] == 1 ? "" : "s");

	const size_t start = to->n;
	void *at = json_object_iter(kinds);
	for (; at && to->n - start < KINDS_TEXT_BYTES_MAX; at = json_object_iter_next(kinds, at))
		buf_printf(to, "%s%s", to->n == start ? " (" : ", ", json_object_iter_key(at));
	if (to->n > start) buf_append_str(to, at ? ", ...)" : ")");
}

bool account_name_is_free(const struct api *api, struct slice account, struct js_error *e)
{
	json_t *kinds = json_object();
	const struct account_leftovers left = leftovers_search(api->stations->auth, api->catalogue, account, kinds);
	struct buf text = { 0 };
	leftovers_print(&text, &left, kinds);
	if (text.n == 0 && account_has_change_in_flight(api, account)) buf_append_str(&text, "a request in flight");

	const bool is_free = text.n == 0;
	if (!is_free)
		(void)js_error_set(e, JS_ACCOUNT_LEFTOVERS,
			"%s. To bring the account back: `thebes account add %.*s --revive`. To delete what is left: "
			"`thebes account purge %.*s`",
			buf_str(&text), SLICE_FMT(account), SLICE_FMT(account));
	json_decref(kinds);
	buf_deinit(&text);
	return is_free;
}

/* ---- of all accounts ---- */

struct leftover_census {
	const struct auth *auth;
	json_t *accounts; /* borrowed */
	struct buf scratch;
};

static void leftover_census_on_item(void *arg, const struct catalogue_item *item)
{
	struct leftover_census *c = arg;
	const struct slice account = leftover_account(c->auth, item, &c->scratch);
	if (account.n) (void)json_object_setn_new(c->accounts, (const char *)account.p, account.n, json_true());
}

json_t *accounts_with_leftovers(const struct api *api)
{
	struct leftover_census c = { .auth = api->stations->auth, .accounts = json_object() };
	json_t *removed = json_object();
	catalogue_items_each(api->catalogue, leftover_census_on_item, &c);
	for (void *at = json_object_iter(c.accounts); at; at = json_object_iter_next(c.accounts, at))
		if (account_is_removed(api->stations, api->catalogue, slice_of_str(json_object_iter_key(at))))
			json_field_set(removed, json_object_iter_key(at), json_true());
	json_decref(c.accounts);
	buf_deinit(&c.scratch);
	return removed;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Stores the grants of users whose principals appear in work: as the owner of a consumer, or as the last one to change an
 * object. A grant goes to all nodes before the request that names its user, and counts there at once. The catalogue's
 * leader stores it, and deletes it when it has expired.
 *
 * The message between nodes is the account, a blank, the object's name, a blank, and the object's JSON. */
#include "resolver_internal.h"

#include <jansson.h>
#include <stdlib.h>

#include "thebes/auth_principal.h"
#include "thebes/report_gather.h"

#define GRANT_SUBJECT SLICE("grant")
#define SWEEP_NS SECONDS(600)
enum { SWEEP_DELETIONS_MAX = RESOLVER_CHANGES_MAX / 2 };

/* A callout may give any name. A collision gives no rights of another user, because the grant has the name too. */
static void grant_object_name(struct buf *to, struct slice key)
{
	if (nkey_is_public(key, NKEY_USER))
		buf_append_slice(to, key);
	else
		buf_printf(to, "%016llx%016llx", (unsigned long long)hash_bytes(key.p, key.n, 1),
			(unsigned long long)hash_bytes(key.p, key.n, 2));
}

static struct slice grant_of_json(struct resolver *r, struct slice json)
{
	buf_clear(&r->grants.found);
	return base64url_decode(&r->grants.found, object_member_text(json, "grant")) ? buf_slice(&r->grants.found)
										     : SLICE_NULL;
}

static struct slice grants_find(struct auth_resolver *public, struct slice account, struct slice key)
{
	struct resolver *r = CONTAINER_OF(public, struct resolver, public);
	struct buf name = { 0 };
	grant_object_name(&name, key);
	const struct resolver_change *waiting = changes_find(r, account, buf_slice(&name));
	const struct object *stored =
		r->parts.catalogue ? object_find(r->parts.catalogue, SLICE(GRANT_KIND), account, buf_slice(&name))
				   : NULL;
	buf_deinit(&name);
	return grant_of_json(r, waiting ? waiting->change.json : stored ? stored->json : SLICE_NULL);
}

static void grants_store(struct auth_resolver *public, struct slice account, struct slice key, struct slice grant)
{
	struct resolver *r = CONTAINER_OF(public, struct resolver, public);
	struct buf b = { 0 };
	buf_printf(&b, "%.*s ", SLICE_FMT(account));
	grant_object_name(&b, key);
	buf_append_str(&b, " {\"grant\":\"");
	base64url_encode(&b, grant);
	buf_append_str(&b, "\"}");
	enum err e = local_publish(
		&r->grants.nodes, &(struct local_msg) { .subject = GRANT_SUBJECT, .payload = buf_slice(&b) });
	ASSERT(e == OK);
	buf_deinit(&b);
}

static struct slice message_next_word(struct slice *text)
{
	ptrdiff_t blank = slice_find(*text, ' ');
	struct slice word = slice_first(*text, blank < 0 ? 0 : (size_t)blank);
	*text = slice_from(*text, word.n + 1);
	return word;
}

/* It is no local subscription, whose messages would come only after the request. */
static bool grants_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct resolver *r = CONTAINER_OF(sink, struct resolver, grants.sink);
	struct object_change change = {
		.kind = SLICE(GRANT_KIND), .json = m->payload, .expected_revision = OBJECT_ANY_REVISION
	};
	(void)sub;
	change.account = message_next_word(&change.json);
	change.name = message_next_word(&change.json);
	if (change.account.n == 0 || change.name.n == 0 || object_member_text(change.json, "grant").n == 0)
		return false;
	struct resolver_change *older = changes_find(r, change.account, change.name);
	if (older && slice_eq(older->change.json, change.json)) return true;
	if (older) older->is_dropped = true;
	auth_grants_changed(r->auth);
	return changes_add(r, &change, 0, NULL, NULL);
}

static void grants_on_object(struct object_watch *w, const struct object *before, const struct object *after)
{
	struct resolver *r = CONTAINER_OF(w, struct resolver, grant_watch);
	(void)before;
	if (after) changes_note_applied(r, after);
	/* This node may have missed the message of a later grant. */
	struct resolver_change *waiting = after ? changes_find(r, after->account, after->name) : NULL;
	if (waiting && io_now_ns(r->io) > waiting->added_ns + SECONDS(10)) waiting->is_dropped = true;
	auth_grants_changed(r->auth);
	resolver_wake(r);
}

bool grant_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	(void)name;
	return json_is_string(json_object_get(fields, "grant")) ||
	       js_error_set(e, JS_OBJECT_INVALID, "grant is missing");
}

/* ---- removing old grants ---- */

static int grants_newest_first(const void *a, const void *b)
{
	const struct object *x = *(const struct object *const *)a, *y = *(const struct object *const *)b;
	int order = slice_cmp(x->account, y->account);
	return order ? order : (x->revision < y->revision) - (x->revision > y->revision);
}

static bool grant_is_obsolete(struct resolver *r, const struct object *o, int64_t now_s)
{
	struct buf grant = { 0 }; /* a copy, because auth looks up another grant */
	buf_append_slice(&grant, grant_of_json(r, o->json));
	bool is_obsolete =
		auth_grant_is_over(buf_slice(&grant), now_s) && !auth_grant_limits_work(r->auth, buf_slice(&grant));
	buf_deinit(&grant);
	return is_obsolete;
}

/* A revoked grant stays, because a revocation can be undone. Only a random part of a large table is read each time. */
static void grants_sweep(struct io_timer *t)
{
	enum { READ_MAX = 1024 };
	struct resolver *r = CONTAINER_OF(t, struct resolver, grants.sweep_timer);
	size_t count, rank = 0, deleted_count = 0;
	io_timer_start(r->io, t, SWEEP_NS);
	if (!catalogue_is_leader(r->parts.catalogue)) return;
	const struct object **all = objects_list(r->parts.catalogue, SLICE(GRANT_KIND), SLICE_NULL, &count);
	size_t step = count / READ_MAX + 1, phase = io_random_u64(r->io) % step;
	int64_t now_s = io_wall_ns(r->io) / (int64_t)NS_PER_S;
	qsort(all, count, sizeof(struct object *), grants_newest_first);
	for (size_t i = 0; i < count && deleted_count < SWEEP_DELETIONS_MAX; i++) {
		const struct object *o = all[i];
		rank = i > 0 && slice_eq(o->account, all[i - 1]->account) ? rank + 1 : 0;
		if (rank < ACCOUNT_GRANTS_MAX && (i % step != phase || !grant_is_obsolete(r, o, now_s))) continue;
		const struct object_change change = { .kind = SLICE(GRANT_KIND),
			.account = o->account,
			.name = o->name,
			.expected_revision = o->revision };
		deleted_count += changes_add(r, &change, io_now_ns(r->io) + SECONDS(10), NULL, NULL);
	}
	mem_free(all);
	if (deleted_count > READ_MAX / 4) io_timer_start(r->io, t, SECONDS(5));
}

/* ---- life ---- */

void grants_open(struct resolver *r)
{
	static const struct sink_ops ops = { .deliver = grants_deliver };
	struct account *nodes = auth_account_get(r->auth, GATHER_ACCOUNT);
	r->public.find_grant = grants_find;
	r->public.store_grant = grants_store;
	r->public.stores_principals = r->parts.catalogue != NULL;
	local_open_as_server(&r->grants.nodes, r->parts.locals, nodes);
	r->grants.nodes.is_urgent = true;
	r->grants.sink.ops = &ops;
	r->grants.sub.sink = &r->grants.sink;
	enum err e = router_subscribe(&nodes->router, &r->grants.sub, GRANT_SUBJECT, SLICE_NULL);
	ASSERT(e == OK);
	if (!r->parts.catalogue) return;
	r->grant_watch = (struct object_watch) { .kind = GRANT_KIND, .changed = grants_on_object };
	object_watch(r->parts.catalogue, &r->grant_watch);
	r->grants.sweep_timer.fire = grants_sweep;
	io_timer_start(r->io, &r->grants.sweep_timer, SWEEP_NS);
}

void grants_close(struct resolver *r)
{
	router_unsubscribe(&r->grants.sub);
	local_close(&r->grants.nodes);
	object_unwatch(&r->grant_watch);
	io_timer_stop(r->io, &r->grants.sweep_timer);
	buf_deinit(&r->grants.found);
}

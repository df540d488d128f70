/* SPDX-License-Identifier: Apache-2.0 */
/* The revoked tokens that this node knows: those of the catalogue, and its own logouts, which it sends to the leader. */
#include "web_internal.h"

#define LOGOUT_ANSWER_NS SECONDS(3) /* then a logout is answered, and its request goes on */
#define LOGOUT_REPEAT_NS SECONDS(3600)
#define CATCH_UP_NS SECONDS(5)
#define PRUNE_INTERVAL_NS SECONDS(60)
enum { LOGOUTS_PENDING_MAX = 1024, REVOCATIONS_UNSTORED_MAX = 100000 };

struct revocation {
	struct list link; /* in revocations.all */
	struct token_id id;
	bool is_stored;
};

struct logout {
	struct list link; /* in revocations.logouts */
	struct web *web;
	struct token_id id;
	struct local_client client;
	struct local_call request;
};

/* ---- the table ---- */

static struct slice revocation_key(const void *item)
{
	return slice_of(((const struct revocation *)item)->id.text, TOKEN_ID_DIGITS);
}

static void revocation_free(struct revocations *t, struct revocation *r)
{
	(void)map_del(&t->by_id, revocation_key(r));
	t->unstored_count -= !r->is_stored;
	list_remove(&r->link);
	mem_free(r);
}

bool revocations_have(const struct web *w, const struct token_id *id)
{
	return id->text[0] && map_get(&w->revocations.by_id, slice_of(id->text, TOKEN_ID_DIGITS));
}

static void revocations_end_calls(struct io_task *task)
{
	struct web *w = CONTAINER_OF(task, struct web, revocations.task);
	LIST_EACH_SAFE (at, &w->calls) {
		struct call *k = CONTAINER_OF(at, struct call, link);
		if (web_has_ended(&k->public) || !revocations_have(w, &k->token_id)) continue;
		if (!k->public.route->revokes) web_fail(&k->public, 401, TOKEN_REVOKED);
	}
}

static void revocations_prune(struct web *w)
{
	struct revocations *t = &w->revocations;
	if (io_now_ns(w->parts.io) < t->pruned_ns + PRUNE_INTERVAL_NS) return;
	t->pruned_ns = io_now_ns(w->parts.io);
	LIST_EACH_SAFE (at, &t->all) {
		struct revocation *r = CONTAINER_OF(at, struct revocation, link);
		if (!r->is_stored && token_id_is_obsolete(&r->id, io_wall_ns(w->parts.io))) revocation_free(t, r);
	}
}

static void revocations_add(struct web *w, const struct token_id *id, bool is_stored)
{
	struct revocations *t = &w->revocations;
	revocations_prune(w);
	struct revocation *r = map_get(&t->by_id, slice_of_str(id->text));
	if (!r && !is_stored && t->unstored_count >= REVOCATIONS_UNSTORED_MAX) return;
	if (r) revocation_free(t, r);
	r = NEW(struct revocation);
	*r = (struct revocation) { .id = *id, .is_stored = is_stored };
	t->unstored_count += !is_stored;
	map_put(&t->by_id, r);
	list_push_back(&t->all, &r->link);
	list_remove_if_linked(&t->task.link);
	io_defer(w->parts.io, &t->task);
}

/* A deleted revocation stays until it is obsolete by this node's clock too. */
static void revocations_on_object(struct object_watch *watch, const struct object *before, const struct object *after)
{
	struct token_id id;
	ASSERT(before || after);
	if (token_id_parse((after ? after : before)->name, &id))
		revocations_add(CONTAINER_OF(watch, struct web, revocations.watch), &id, after != NULL);
}

static bool revocations_can_be_stored(const struct web *w) { return w->parts.monitor->store.log != NULL; }

/* The wait is bounded, because operators need the console most when the cluster has no majority. */
bool revocations_are_known(struct web *w)
{
	struct revocations *t = &w->revocations;
	if (w->parts.auth->stored.state != STORED_USERS_UNKNOWN) t->known_ns = 0;
	return io_now_ns(w->parts.io) >= t->known_ns || !revocations_can_be_stored(w);
}

/* ---- logouts ---- */

static void logout_free(struct logout *l)
{
	local_close(&l->client);
	list_remove(&l->link);
	l->web->revocations.logout_count--;
	mem_free(l);
}

static void logout_reply(struct web_call *c, bool is_stored)
{
	const struct call *k = call_of(c);
	const char *extent = is_stored ? "everywhere" : revocations_have(k->web, &k->token_id) ? "node" : "no";
	web_reply_header(c, "Thebes-Revoked", slice_of_str(extent));
	web_reply(c, NULL);
}

static void logout_reply_early(struct web_call *c) { logout_reply(c, false); }

static void logout_done(struct local_call *request, enum err result, const struct local_msg *m)
{
	struct logout *l = CONTAINER_OF(request, struct logout, request);
	json_t *answer = result == OK ? js_json_load_reply(m->payload) : NULL;
	bool is_stored = json_field_is(answer, "token_id", l->id.text);
	if (!is_stored) {
		struct buf id = { 0 };
		token_id_print(&id, &l->id);
		diag_line(l->web->parts.diag, DIAG_WARN,
			"A logout was not stored (%s), so other nodes still accept its token: run `thebes token revoke "
			"%s`",
			answer ? json_get_text(answer, "error.description") : "there is no leader", buf_str(&id));
		buf_deinit(&id);
	}
	LIST_EACH_SAFE (at, &l->web->calls) {
		struct call *k = CONTAINER_OF(at, struct call, link);
		if (!web_has_ended(&k->public) && strcmp(k->token_id.text, l->id.text) == 0 && k->is_logout)
			logout_reply(&k->public, is_stored);
	}
	json_decref(answer);
	logout_free(l);
}

static void logout_send(struct web *w, const struct token_id *id, const struct auth_session *session)
{
	struct logout *l = NEW(struct logout);
	struct buf body = { 0 };
	*l = (struct logout) { .web = w,
		.id = *id,
		.request = { .done = logout_done, .timeout_ns = WEB_TIMEOUT_NS, .repeat_for_ns = LOGOUT_REPEAT_NS } };
	list_push_back(&w->revocations.logouts, &l->link);
	w->revocations.logout_count++;
	json_begin(&body);
	json_put_str(&body, "token", id->text);
	json_put_text(&body, "logout_account", session->account->name);
	json_put_text(&body, "logout_user", auth_session_name(session));
	json_end_object(&body);
	local_open_as_server(&l->client, w->parts.locals, w->parts.auth->system);
	enum err e = local_request(&l->client, &l->request,
		&(struct local_msg) { .subject = SLICE("$JS.API.USER.TOKEN.REVOKE"), .payload = buf_slice(&body) });
	ASSERT(e == OK);
	buf_deinit(&body);
}

void revocations_log_out(struct web_call *c)
{
	struct call *k = call_of(c);
	struct web *w = k->web;
	if (k->token_id.text[0]) revocations_add(w, &k->token_id, false);
	if (!k->token_id.text[0] || !revocations_can_be_stored(w) ||
		w->revocations.logout_count >= LOGOUTS_PENDING_MAX) {
		logout_reply_early(c);
		return;
	}
	logout_send(w, &k->token_id, &c->client.session);
	web_after(c, LOGOUT_ANSWER_NS, logout_reply_early);
}

/* ---- life ---- */

void revocations_open(struct web *w)
{
	struct revocations *t = &w->revocations;
	struct catalogue *catalogue = w->parts.monitor->store.catalogue;
	size_t count;
	*t = (struct revocations) { .watch = { .kind = REVOKED_TOKEN_KIND, .changed = revocations_on_object },
		.task.run = revocations_end_calls,
		.known_ns = io_now_ns(w->parts.io) + CATCH_UP_NS };
	list_init(&t->all);
	list_init(&t->logouts);
	map_init(&t->by_id, io_random_u64(w->parts.io), revocation_key);
	if (!catalogue) return;
	const struct object **all = objects_list(catalogue, SLICE(REVOKED_TOKEN_KIND), SLICE_NULL, &count);
	for (size_t i = 0; i < count; i++) revocations_on_object(&t->watch, NULL, all[i]);
	mem_free(all);
	object_watch(catalogue, &t->watch);
}

void revocations_close(struct web *w)
{
	object_unwatch(&w->revocations.watch);
	list_remove_if_linked(&w->revocations.task.link);
	LIST_EACH_SAFE (at, &w->revocations.logouts) logout_free(CONTAINER_OF(at, struct logout, link));
}

void revocations_deinit(struct web *w)
{
	LIST_EACH_SAFE (at, &w->revocations.all)
		revocation_free(&w->revocations, CONTAINER_OF(at, struct revocation, link));
	map_deinit(&w->revocations.by_id);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The requests of `nsc push` and `nsc pull` in the system account. Every node answers a change for itself,
 * when it has applied it. Only a JWT that a trusted operator has signed changes anything. */
#include "resolver_internal.h"

#include "thebes/share.h"

#define STORE_NS SECONDS(5) /* longer than an election */

/* ---- answers ---- */

static void resolver_send(struct resolver *r, struct slice reply, struct slice payload)
{
	if (reply.n == 0 || r->is_closed) return;
	enum err e = local_publish(&r->system, &(struct local_msg) { .subject = reply, .payload = payload });
	if (e != OK) diag_line(r->parts.diag, DIAG_DEBUG, "The resolver cannot answer a request: %s", err_text(e));
}

static void answer_begin(const struct resolver *r, struct buf *b)
{
	json_begin(b);
	json_begin_object(b, "server");
	json_put_str(b, "name", r->parts.server_name);
	json_put_str(b, "host", r->parts.conf->client.host);
	json_put_str(b, "id", r->parts.server_id);
	if (r->parts.cluster) json_put_str(b, "cluster", r->parts.conf->cluster.name);
	json_put_time(b, "time", io_wall_ns(r->io));
	json_end_object(b);
}

static void answer_send(struct resolver *r, struct slice reply, struct buf *b)
{
	json_end_object(b);
	resolver_send(r, reply, buf_slice(b));
	buf_deinit(b);
}

/* error: NULL for a success. */
static void answer_status(
	struct resolver *r, struct slice reply, struct slice account, const char *what, const char *error)
{
	struct buf b = { 0 };
	if (r->is_closed) return;
	answer_begin(r, &b);
	json_begin_object(&b, error ? "error" : "data");
	if (account.n) json_put_text(&b, "account", account);
	json_put_u64(&b, "code", error ? 500 : 200);
	if (error)
		json_put_format(&b, "description", "%s - %s", what, error);
	else
		json_put_str(&b, "message", what);
	json_end_object(&b);
	answer_send(r, reply, &b);
	diag_line(r->parts.diag, error ? DIAG_ERROR : DIAG_INFO, "Resolver: %s%s%.*s%s%s", what, account.n ? " - " : "",
		SLICE_FMT(account), error ? " - " : "", error ? error : "");
	diag_count(r->parts.diag, error ? COUNTER_account_jwts_refused : COUNTER_account_jwts_changed);
}

/* ---- changes ---- */

/* An update of one account, or a deletion of several. */
struct push {
	struct resolver *resolver; /* borrowed */
	struct buf reply, account; /* account: empty for a deletion */
	struct buf error;          /* the first */
	size_t waiting_count, done_count;
};

static struct push *push_new(struct resolver *r, struct slice reply, struct slice account)
{
	struct push *p = NEW(struct push);
	*p = (struct push) { .resolver = r, .waiting_count = 1 };
	buf_append_slice(&p->reply, reply);
	buf_append_slice(&p->account, account);
	return p;
}

static void push_release(struct push *p, const char *error)
{
	struct buf what = { 0 };
	if (error && p->error.n == 0) buf_append_str(&p->error, error);
	if (--p->waiting_count > 0) return;
	if (p->account.n)
		buf_append_str(&what, p->error.n ? "jwt update resulted in error" : "jwt updated");
	else
		buf_printf(&what, "deleted %zu accounts", p->done_count);
	answer_status(p->resolver, buf_slice(&p->reply), buf_slice(&p->account), buf_str(&what),
		p->error.n ? buf_str(&p->error) : NULL);
	buf_deinit(&what);
	buf_deinit(&p->reply);
	buf_deinit(&p->account);
	buf_deinit(&p->error);
	mem_free(p);
}

static void push_change_done(void *arg, const char *error)
{
	struct push *p = arg;
	p->done_count += !error;
	push_release(p, error);
}

static void push_store(struct push *p, struct slice account, const char *member, struct slice text)
{
	struct resolver *r = p->resolver;
	struct buf json = { 0 };
	json_begin(&json);
	json_put_text(&json, member, text);
	json_end_object(&json);
	const struct object_change change = { .kind = SLICE(ACCOUNT_KIND),
		.account = account,
		.name = ACCOUNT_OBJECT,
		.json = buf_slice(&json),
		.expected_revision = OBJECT_ANY_REVISION };
	if (changes_add(r, &change, io_now_ns(r->io) + STORE_NS, push_change_done, p))
		p->waiting_count++;
	else if (p->error.n == 0)
		buf_append_str(&p->error, "too many changes wait; try again");
	buf_deinit(&json);
}

/* Returns the account's JWT when the waiting changes are applied. */
static struct slice resolver_coming_jwt(struct resolver *r, struct slice account)
{
	const struct resolver_change *waiting = changes_find(r, account, ACCOUNT_OBJECT);
	if (!r->is_full) return resolver_find_local(r, account);
	return waiting ? object_member_text(waiting->change.json, "jwt") : resolver_find_account(r, account);
}

const char update_is_older[] = "the server has a newer JWT of this account";

/* An older JWT would undo revocations. */
const char *update_refusal(struct resolver *r, const struct jwt *j, struct slice text, struct slice named)
{
	int64_t limit = r->parts.conf->trust.limit;
	if (j->type != JWT_ACCOUNT) return "the JWT is not that of an account";
	if (named.n && !slice_eq(named, j->subject)) return "subject does not match jwt content";
	if (!auth_trusts_key(r->auth, j->issuer)) return "account JWT issuer is not trusted";
	if (text.n > OBJECT_JSON_BYTES_MAX - 16 && !resolver_looks_up(r)) return "the JWT is larger than 64 KiB";
	struct slice known = resolver_coming_jwt(r, j->subject);
	if (known.n && jwt_issue_time_s(known) > j->issued_s) return update_is_older;
	return known.n == 0 && limit > 0 && r->stored_count >= (size_t)limit ? "the resolver has reached its limit"
									     : NULL;
}

static struct slice subject_account(struct slice subject)
{
	struct slice token;
	for (size_t at = 0; subject_next(subject, &at, &token);)
		if (slice_eq(token, SLICE("ACCOUNT")) && subject_next(subject, &at, &token)) return token;
	return SLICE_NULL;
}

static struct resolver *resolver_of(struct local_sub *s)
{
	return CONTAINER_OF(s, struct resolver_endpoint, sub)->resolver;
}

static void request_update(struct local_sub *s, const struct local_msg *m)
{
	struct resolver *r = resolver_of(s);
	struct slice text, seed;
	struct jwt j;
	const char *why;
	creds_parse(m->payload, &text, &seed);
	if (!jwt_decode(&j, text, &why)) {
		answer_status(r, m->reply, SLICE("n/a"), "jwt update resulted in error - the JWT is invalid", why);
		return;
	}
	why = update_refusal(r, &j, text, subject_account(m->subject));
	struct buf problem = { 0 };
	if (!why && !share_jwt_is_valid(&j, &(bool) { false }, &problem)) why = buf_str(&problem);
	if (!why && !r->is_full && resolver_find_local(r, j.subject).n == 0) {
		answer_status(r, m->reply, j.subject, "jwt update skipped", NULL);
	} else {
		struct push *p = push_new(r, m->reply, j.type == JWT_ACCOUNT ? j.subject : SLICE("n/a"));
		if (!why && r->is_full) push_store(p, j.subject, "jwt", text);
		if (!why && !r->is_full) resolver_keep(r, j.subject, text);
		if (!why && resolver_looks_up(r)) lookups_on_push(r, j.subject);
		if (!why && !r->is_full) auth_accounts_refresh(r->auth, j.subject);
		push_release(p, why);
	}
	buf_deinit(&problem);
	jwt_deinit(&j);
}

static const char *deletion_refusal(struct resolver *r, const struct jwt *j)
{
	if (j->type != JWT_OTHER || !j->deleted_accounts.at) return "malformed request";
	if (!slice_eq(j->issuer, j->subject)) return "not self signed";
	if (!auth_trusts_key(r->auth, j->issuer)) return "not trusted";
	if (!jwt_is_current(j, io_wall_ns(r->io) / (int64_t)NS_PER_S)) return "the request has expired";
	if (r->is_full && !r->parts.conf->trust.allow_delete) return "delete must be enabled in server config";
	for (size_t i = 0; i < j->deleted_accounts.count; i++) {
		struct slice account = j->deleted_accounts.at[i];
		if (!nkey_is_public(account, NKEY_ACCOUNT)) return "malformed request";
		if (slice_eq(account, r->auth->system->name)) return "not allowed to delete system account";
		if (jwt_issue_time_s(resolver_coming_jwt(r, account)) > j->issued_s)
			return "the server has a JWT that is newer than the request";
	}
	return NULL;
}

static void request_delete(struct local_sub *s, const struct local_msg *m)
{
	struct resolver *r = resolver_of(s);
	struct push *p = push_new(r, m->reply, SLICE_NULL);
	struct buf time = { 0 };
	struct jwt j;
	const char *why;
	why = jwt_decode(&j, m->payload, &why) ? deletion_refusal(r, &j) : "malformed request";
	buf_printf(&time, "%lld", (long long)j.issued_s);
	for (size_t i = 0; !why && i < j.deleted_accounts.count; i++) {
		if (r->is_full)
			push_store(p, j.deleted_accounts.at[i], "deleted", buf_slice(&time));
		else
			lookups_on_delete(r, j.deleted_accounts.at[i]);
		p->done_count += !r->is_full;
	}
	push_release(p, why);
	buf_deinit(&time);
	jwt_deinit(&j);
}

/* ---- reads ---- */

/* A catalogue that is not current may have an outdated JWT, or lack the account. */
static void request_look_up(struct local_sub *s, const struct local_msg *m)
{
	struct resolver *r = resolver_of(s);
	if (r->public.state != AUTH_RESOLVER_STARTING)
		resolver_send(r, m->reply, resolver_find_account(r, subject_account(m->subject)));
}

static void request_list(struct local_sub *s, const struct local_msg *m)
{
	struct resolver *r = resolver_of(s);
	struct buf b = { 0 };
	size_t count;
	struct slice *keys = resolver_accounts(r, &count);
	answer_begin(r, &b);
	json_begin_array(&b, "data");
	for (size_t i = 0; i < count; i++) json_put_text(&b, NULL, keys[i]);
	json_end_array(&b);
	mem_free(keys);
	answer_send(r, m->reply, &b);
}

/* Sends `KEY|JWT` for each account, and then an empty message. */
static void request_pack(struct local_sub *s, const struct local_msg *m)
{
	struct resolver *r = resolver_of(s);
	struct buf b = { 0 };
	size_t count;
	struct slice *keys = resolver_accounts(r, &count);
	for (size_t i = 0; i < count; i++) {
		buf_clear(&b);
		buf_printf(&b, "%.*s|", SLICE_FMT(keys[i]));
		buf_append_slice(&b, resolver_find_account(r, keys[i]));
		resolver_send(r, m->reply, buf_slice(&b));
	}
	resolver_send(r, m->reply, SLICE_NULL);
	mem_free(keys);
	buf_deinit(&b);
}

/* ---- subscriptions ---- */

static const struct {
	const char *subject, *queue;
	void (*handle)(struct local_sub *s, const struct local_msg *m);
	enum { FOR_ALL, FOR_FULL_AND_CACHE, FOR_FULL } types;
} endpoint_rows[RESOLVER_ENDPOINTS] = {
	{ "$SYS.REQ.ACCOUNT.*.CLAIMS.UPDATE", NULL, request_update, FOR_ALL },
	{ "$SYS.ACCOUNT.*.CLAIMS.UPDATE", NULL, request_update, FOR_ALL },
	{ "$SYS.REQ.CLAIMS.UPDATE", NULL, request_update, FOR_FULL_AND_CACHE },
	{ "$SYS.REQ.CLAIMS.DELETE", NULL, request_delete, FOR_FULL_AND_CACHE },
	{ "$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP", NULL, request_look_up, FOR_FULL },
	{ "$SYS.REQ.CLAIMS.LIST", NULL, request_list, FOR_FULL },
	{ "$SYS.REQ.CLAIMS.PACK", "responder", request_pack, FOR_FULL },
};

/* A subscription ends when a flood of requests makes it drop one. */
static void endpoint_subscribe(struct local_sub *s, enum err why)
{
	struct resolver *r = resolver_of(s);
	size_t i = (size_t)(CONTAINER_OF(s, struct resolver_endpoint, sub) - r->endpoints);
	(void)why;
	s->on_msg = endpoint_rows[i].handle;
	s->on_end = endpoint_subscribe;
	enum err e = local_subscribe(
		&r->system, s, slice_of_str(endpoint_rows[i].subject), slice_of_str(endpoint_rows[i].queue));
	ASSERT(e == OK);
}

void requests_open(struct resolver *r)
{
	bool is_cache = r->parts.conf->trust.resolver == CONF_RESOLVER_CACHE;
	for (size_t i = 0; i < RESOLVER_ENDPOINTS; i++) {
		r->endpoints[i].resolver = r;
		if (r->is_full || endpoint_rows[i].types <= (is_cache ? FOR_FULL_AND_CACHE : FOR_ALL))
			endpoint_subscribe(&r->endpoints[i].sub, OK);
	}
}

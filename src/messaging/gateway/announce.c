/* SPDX-License-Identifier: Apache-2.0 */
/* announce — the interest of this cluster. Each account counts its subs by subject and queue, and all inbound connections
 * get a line when a count leaves or reaches 0. Thebes and nats-server get different subs, so there are two counts. */
#include "gateway_internal.h"

#include "thebes/json_writer.h"

enum { GATEWAY_ACCOUNTS_MAX = 100000 }; /* beyond it, other clusters add none */
enum peer_kind { PEER_NATS, PEER_THEBES, PEER_KINDS };
enum { FOR_NATS = 1 << PEER_NATS, FOR_THEBES = 1 << PEER_THEBES };

struct announcement {
	uint32_t counts[PEER_KINDS];
	uint64_t since_ns;
	bool has_queue;
	size_t key_bytes;
	uint8_t key[]; /* "subject" or "subject queue" */
};

static struct slice announcement_key(const void *item)
{
	const struct announcement *a = item;
	return slice_of(a->key, a->key_bytes);
}

static enum peer_kind gateway_kind(const struct gateway *g) { return g->other.is_thebes ? PEER_THEBES : PEER_NATS; }

/* ---- lines ---- */

static void announcement_write(
	struct gateway *g, const struct gateway_account *a, const struct announcement *x, bool is_added)
{
	conn_write(&g->conn, is_added ? SLICE("RS+ ") : SLICE("RS- "));
	conn_write(&g->conn, a->account->name);
	conn_write(&g->conn, SLICE(" "));
	conn_write(&g->conn, announcement_key(x));
	conn_write(&g->conn, is_added && x->has_queue ? SLICE(" 1\r\n") : WIRE_CRLF);
	g->conn.net->work++;
}

static void announcement_send(const struct gateway_account *a, const struct announcement *x, enum peer_kind kind)
{
	LIST_EACH (at, &a->gateways->inbound) {
		struct gateway *g = CONTAINER_OF(at, struct gateway, link_by_inbound);
		if (gateway_kind(g) == kind) announcement_write(g, a, x, x->counts[kind] > 0);
	}
}

/* nats-server ignores the plain interest of an account that has not had these commands. */
static void account_introduce(struct gateway *g, const struct gateway_account *a)
{
	static const enum gateway_command commands[] = { COMMAND_INTEREST_BEGIN, COMMAND_INTEREST_END };
	for (size_t i = 0; i < COUNT_OF(commands) && !g->other.is_thebes; i++) {
		struct buf b = { 0 };
		gateway_command_begin(&b, commands[i], slice_of_str(gateways_conf(a->gateways)->name));
		json_put_base64(&b, "gateway_cmd_payload", a->account->name);
		gateway_send_json(g, &b);
	}
}

void announce_all(struct gateway *g)
{
	const struct gateway_account *a;
	const struct announcement *x;
	for (size_t at = 0; (a = map_next(&g->gateways->accounts, &at)) != NULL;) {
		if (a->is_introduced) account_introduce(g, a);
		for (size_t k = 0; (x = map_next(&a->announced, &k)) != NULL;)
			if (x->counts[gateway_kind(g)]) announcement_write(g, a, x, true);
	}
	g->first_interest_bytes = conn_pending_bytes_max(&g->conn);
}

/* ---- counting ---- */

static struct announcement *announcement_get(struct gateway_account *a, struct slice subject, struct slice queue)
{
	struct buf *key = &a->gateways->line;
	buf_clear(key);
	buf_append_slice(key, subject);
	if (queue.n) buf_append_byte(key, ' ');
	if (queue.n) buf_append_slice(key, queue);
	struct announcement *x = map_get(&a->announced, buf_slice(key));
	if (x) return x;
	x = mem_zalloc(sizeof *x + key->n);
	x->since_ns = a->newest_ns = io_now_ns(a->gateways->io);
	x->has_queue = queue.n > 0;
	x->key_bytes = key->n;
	memcpy(x->key, key->p, key->n);
	map_put(&a->announced, x);
	return x;
}

static void account_count(
	struct gateway_account *a, struct slice subject, struct slice queue, unsigned kinds, bool is_added)
{
	if (!a->is_introduced)
		LIST_EACH (at, &a->gateways->inbound)
			account_introduce(CONTAINER_OF(at, struct gateway, link_by_inbound), a);
	a->is_introduced = true;
	struct announcement *x = announcement_get(a, subject, queue);
	for (enum peer_kind kind = 0; kind < PEER_KINDS; kind++) {
		if (!(kinds & 1u << kind)) continue;
		ASSERT(is_added || x->counts[kind] > 0);
		x->counts[kind] = is_added ? x->counts[kind] + 1 : x->counts[kind] - 1;
		if (x->counts[kind] == (is_added ? 1 : 0)) announcement_send(a, x, kind);
	}
	if (!x->counts[PEER_NATS] && !x->counts[PEER_THEBES]) mem_free(map_del(&a->announced, announcement_key(x)));
}

/* Returns the kinds of peers that a sub is announced to. The result is the same when it is added and removed. */
static unsigned sub_peer_kinds(const struct gateways *all, const struct sub *s)
{
	enum { REST_OF_LINE_BYTES = GATEWAY_NAME_BYTES_MAX + 64 };
	if (s->leaf == SUB_GATEWAY || s->leaf == SUB_HUB || s->leaf == SUB_PEER_HUB) return 0;
	if (s->is_of_copy) return 0;
	if (s->subject.n + s->queue.n > LEAF_LINE_BYTES_MAX - REST_OF_LINE_BYTES) {
		diag_warn_seldom(all->diag,
			"The subscription to \"%.*s\" gets no messages over gateways: its subject and queue are too "
			"long",
			SLICE_FMT(slice_first(s->subject, LOGGED_SUBJECT_BYTES_MAX)));
		return 0;
	}
	if (slice_eq(s->queue, RESERVED_QUEUE) || slice_has_prefix(s->queue, GATEWAY_QUEUE_PREFIX)) return 0;
	if (gateway_subject_is_local(all, s->subject)) return 0;
	if (slice_eq(s->queue, JOB_SITES_QUEUE)) return FOR_THEBES;
	if (s->role == SUB_RECEIVER) return FOR_NATS | FOR_THEBES;
	/* Imports and mappings apply in the publisher's cluster. But nats-server leaves the import of a stream to this one. */
	if (s->role == SUB_IMPORTING_GROUP) return FOR_NATS;
	return (s->role == SUB_SHADOW ? s->queue.n == 0 : s->sink->ops->imports_stream) ? FOR_NATS : 0;
}

static void account_on_sub(struct interest_watch *w, const struct sub *s, uint32_t before, uint32_t now)
{
	struct gateway_account *a = CONTAINER_OF(w, struct gateway_account, watch);
	unsigned kinds = (before == 0) != (now == 0) ? sub_peer_kinds(a->gateways, s) : 0;
	bool is_of_server = s->is_private && s->role == SUB_RECEIVER;
	if (kinds == 0) return;
	if (is_of_server && slice_eq(s->subject, SLICE("$JS.ACK.>"))) {
		account_count(a, buf_slice(&a->gateways->ack_pattern), SLICE_NULL, kinds, now > 0);
		return;
	}
	if (s->is_of_queue) account_count(a, s->subject, JOB_SITES_QUEUE, FOR_THEBES, now > 0);
	account_count(a, s->subject, s->queue, kinds, now > 0);
	if (is_of_server && !gateway_subject_is_request(s->subject) && !object_subject_is_plain(s->subject))
		account_count(a, s->subject, GATEWAY_STREAM_QUEUE, FOR_THEBES, now > 0);
}

/* ---- new subscriptions ---- */

static bool announcement_is_recent(const struct gateway_account *a, struct slice key, uint64_t now)
{
	const struct announcement *x = map_get(&a->announced, key);
	return x && now - x->since_ns < GATEWAY_RECENT_NS;
}

/* Looks for the patterns of inboxes: the subject itself, `prefix.*`, and `prefix.>`. */
bool announce_is_recent(struct gateway_account *a, struct slice reply)
{
	enum { TOKENS_MAX = 16 };
	struct buf *pattern = &a->gateways->line;
	uint64_t now = io_now_ns(a->gateways->io);
	if (now - a->newest_ns >= GATEWAY_RECENT_NS) return false;
	if (announcement_is_recent(a, reply, now)) return true;
	buf_clear(pattern);
	buf_append_slice(pattern, reply);
	for (size_t at = reply.n - 1, tokens = 0; at > 0 && tokens < TOKENS_MAX; at--) {
		if (reply.p[at - 1] != '.') continue;
		pattern->p[at] = '*';
		if (tokens++ == 0 && announcement_is_recent(a, slice_of(pattern->p, at + 1), now)) return true;
		pattern->p[at] = '>';
		if (announcement_is_recent(a, slice_of(pattern->p, at + 1), now)) return true;
	}
	return false;
}

/* ---- accounts ---- */

struct slice gateway_account_key(const void *item) { return ((const struct gateway_account *)item)->account->name; }

static void account_withdraw(struct gateway_account *a)
{
	struct announcement *x;
	router_interest_watch_remove(&a->watch);
	for (size_t at = 0; (x = map_next(&a->announced, &at)) != NULL;) {
		for (enum peer_kind kind = 0; kind < PEER_KINDS; kind++) {
			bool was_announced = x->counts[kind] > 0;
			x->counts[kind] = 0;
			if (was_announced) announcement_send(a, x, kind);
		}
		mem_free(x);
	}
	map_deinit(&a->announced);
	map_init(&a->announced, a->gateways->accounts.seed, announcement_key);
}

/* Each cluster is operated by itself, so its system account stays at home. */
static void account_update(struct gateway_account *a)
{
	struct account *account = a->account;
	bool is_shared =
		!account->is_system && account != a->gateways->host.nodes && gateway_name_is_word(account->name);
	if (is_shared == a->is_shared) return;
	a->is_shared = is_shared;
	if (!is_shared) {
		account_withdraw(a);
		return;
	}
	router_interest_watch_add(&account->router, &a->watch);
	router_interest_replay(&account->router, &a->watch);
}

static struct gateway_account *gateway_account_new(struct gateways *s, struct account *account)
{
	struct gateway_account *a = NEW(struct gateway_account);
	*a = (struct gateway_account) { .gateways = s, .account = account, .watch.on_sub = account_on_sub };
	map_init(&a->announced, s->accounts.seed, announcement_key);
	list_init(&a->stored);
	map_put(&s->accounts, a);
	if (!gateway_name_is_word(account->name))
		diag_line(s->diag, DIAG_WARN,
			"No message of account \"%.*s\" crosses a gateway: its name has a blank, or more than %d bytes",
			SLICE_FMT(slice_first(account->name, GATEWAY_NAME_BYTES_MAX)), GATEWAY_NAME_BYTES_MAX);
	account_update(a);
	return a;
}

/* Interest may arrive before the reload or the JWT that defines its account. */
struct gateway_account *gateway_account_get(struct gateways *s, struct slice name)
{
	struct gateway_account *a = map_get(&s->accounts, name);
	if (a || !gateway_name_is_word(name)) return a;
	if (s->accounts.count >= GATEWAY_ACCOUNTS_MAX && !auth_account(s->host.auth, name)) {
		diag_warn_seldom(s->diag,
			"Other clusters name more than %d accounts: their subscribers in account %.*s get no messages "
			"from this node",
			GATEWAY_ACCOUNTS_MAX, SLICE_FMT(name));
		return NULL;
	}
	return gateway_account_new(s, auth_account_get(s->host.auth, name));
}

void announce_new_accounts(struct gateways *s)
{
	for (const struct list *all = &s->host.auth->account_list; s->account_seen->next != all;) {
		struct account *account = CONTAINER_OF(s->account_seen->next, struct account, link);
		s->account_seen = &account->link;
		if (!map_get(&s->accounts, account->name)) (void)gateway_account_new(s, account);
	}
}

void announce_check_accounts(struct gateways *s)
{
	struct gateway_account *a;
	announce_new_accounts(s);
	for (size_t at = 0; (a = map_next(&s->accounts, &at)) != NULL;) account_update(a);
}

void announce_free_accounts(struct gateways *s)
{
	struct gateway_account *a;
	for (size_t at = 0; (a = map_next(&s->accounts, &at)) != NULL;) {
		account_withdraw(a);
		map_deinit(&a->announced);
		mem_free(a);
	}
	map_deinit(&s->accounts);
}

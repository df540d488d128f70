/* SPDX-License-Identifier: Apache-2.0 */
/* Requests over a private leaf connection. The side that accepts makes each of them through a local client with the rights
 * of the login, and always answers. So the side that dials needs no time-out but that of a silent connection. */
#include "region_internal.h"

#include "thebes/auth_accounts.h"
#include "thebes/stored_user.h"

#define ANSWER_NS SECONDS(5)
#define SILENCE_NS SECONDS(7)
#define CHECK_NS MILLIS(500)
#define LINGER_NS SECONDS(2) /* a change of the role restarts all tasks */
enum { GUEST_CALLS_MAX = 64 * 1024, CALL_ID_BYTES_MAX = 20, ASKED_BYTES_MAX = 32 * 1024 * 1024 };

/* ---- the side that dials ---- */

struct region_link {
	struct list link;
	struct regions *regions; /* borrowed */
	struct leaf_link *leaf;  /* owned */
	struct buf key;          /* account, address and login */
	struct map calls;        /* id -> struct region_call (borrowed) */
	struct io_timer timer;
	size_t refs;
	uint64_t asked_bytes;      /* of the calls */
	uint64_t last_id, lost_id; /* calls up to lost_id were made on a connection that has ended */
	uint64_t busy_since_ns, unused_since_ns, answered_ns;
};

static struct io *link_io(const struct region_link *k) { return k->regions->stations->io; }
static struct slice call_key(const void *item) { return map_key_u64(&((const struct region_call *)item)->id); }

uint64_t region_link_spare_bytes(const struct region_link *k)
{
	return ASKED_BYTES_MAX - u64_min(k ? k->asked_bytes : 0, ASKED_BYTES_MAX);
}

bool region_link_is_open(const struct region_link *k) { return k && leaf_link_connection(k->leaf); }

bool region_link_is_outdated(const struct region_link *k)
{
	return leaf_link_is_outdated(leaf_link_connection(k->leaf));
}

uint64_t region_link_progress_ns(const struct region_link *k)
{
	return leaf_link_is_receiving(k->leaf) ? leaf_link_input_ns(k->leaf) : k->answered_ns;
}

void region_call_cancel(struct region_call *q)
{
	if (!q->link) return;
	const struct region_call *removed = map_del(&q->link->calls, call_key(q));
	ASSERT(removed == q && q->link->asked_bytes >= q->bytes);
	q->link->asked_bytes -= q->bytes;
	q->link = NULL;
}

bool region_call(struct region_link *k, struct region_call *q, struct slice request, struct slice body)
{
	char id[CALL_ID_BYTES_MAX + 1];
	struct leaf *l = k ? leaf_link_connection(k->leaf) : NULL;
	ASSERT(!q->link);
	if (!l || leaf_link_is_congested(l)) return false;
	ASSERT(k->refs > 0);
	ASSERT(k->calls.count > 0 || k->asked_bytes == 0);
	q->id = ++k->last_id;
	if (!leaf_link_send(l, &(struct leaf_link_msg) { request, slice_of(id, u64_text(id, q->id)), body }))
		return false;
	q->sent_ns = io_now_ns(link_io(k));
	if (k->calls.count == 0) k->busy_since_ns = q->sent_ns;
	q->link = k;
	k->asked_bytes += q->bytes;
	(void)map_put(&k->calls, q);
	return true;
}

static void link_complete(struct region_link *k, uint64_t id, struct slice answer)
{
	struct region_call *q = map_get(&k->calls, map_key_u64(&id));
	if (!q) return;
	region_call_cancel(q);
	q->done(q, answer);
}

static void link_on_answer(void *arg, const struct leaf_link_msg *m)
{
	struct region_link *k = arg;
	uint64_t id;
	k->answered_ns = io_now_ns(link_io(k));
	if (slice_to_u64(m->subject, &id) == OK) link_complete(k, id, m->payload);
}

static void link_on_close(void *arg)
{
	struct region_link *k = arg;
	k->lost_id = k->last_id;
	io_timer_start(link_io(k), &k->timer, 0);
}

static void link_fail_lost_calls(struct region_link *k)
{
	struct buf ids = { 0 };
	const struct region_call *q;
	for (size_t at = 0; (q = map_next(&k->calls, &at)) != NULL;)
		if (q->id <= k->lost_id) buf_append_le64(&ids, q->id);
	k->lost_id = 0;
	for (size_t at = 0; at < ids.n; at += 8) link_complete(k, le64_get(ids.p + at), SLICE_NULL);
	buf_deinit(&ids);
}

static void link_free(struct region_link *k)
{
	ASSERT(k->refs == 0 && k->calls.count == 0);
	io_timer_stop(link_io(k), &k->timer);
	leaf_link_free(k->leaf);
	list_remove(&k->link);
	map_deinit(&k->calls);
	explicit_bzero(k->key.p, k->key.n);
	buf_deinit(&k->key);
	mem_free(k);
}

static void link_on_timer(struct io_timer *t)
{
	struct region_link *k = CONTAINER_OF(t, struct region_link, timer);
	uint64_t now = io_now_ns(link_io(k));
	if (k->refs == 0 && now - k->unused_since_ns >= LINGER_NS) {
		link_free(k);
		return;
	}
	io_timer_start(link_io(k), t, CHECK_NS);
	if (k->lost_id) link_fail_lost_calls(k);
	if (k->calls.count && leaf_link_connection(k->leaf) &&
		now - u64_max(k->busy_since_ns, leaf_link_input_ns(k->leaf)) > SILENCE_NS)
		leaf_link_redial(k->leaf, "the connection is silent");
}

static struct region_link *link_new(struct regions *all, struct slice account, const struct region_state *s)
{
	static const struct leaf_link_ops ops = { link_on_answer, link_on_close };
	const struct leaf_link_options o = { buf_slice(&s->url), account, buf_slice(&s->user), buf_slice(&s->password),
		buf_slice(&s->credentials), buf_slice(&s->ca) };
	struct region_link *k = NEW(struct region_link);
	*k = (struct region_link) { .regions = all, .timer.fire = link_on_timer };
	k->leaf = leaf_link_new(all->leafs, &o, &ops, k);
	map_init(&k->calls, 0, call_key);
	list_push_back(&all->links, &k->link);
	io_timer_start(link_io(k), &k->timer, CHECK_NS);
	return k;
}

struct region_link *region_link_ref(struct regions *all, struct slice account, const struct region_state *s)
{
	const struct slice parts[] = { account, buf_slice(&s->url), buf_slice(&s->user), buf_slice(&s->password),
		buf_slice(&s->credentials), buf_slice(&s->ca) };
	struct region_link *k = NULL;
	struct buf key = { 0 };
	if (!all->leafs || !leaf_link_urls_are_valid(parts[1])) return NULL;
	for (size_t i = 0; i < COUNT_OF(parts); i++) {
		buf_append_le64(&key, parts[i].n);
		buf_append_slice(&key, parts[i]);
	}
	LIST_EACH (at, &all->links)
		if (slice_eq(buf_slice(&CONTAINER_OF(at, struct region_link, link)->key), buf_slice(&key)))
			k = CONTAINER_OF(at, struct region_link, link);
	if (!k) {
		k = link_new(all, account, s);
		buf_append_slice(&k->key, buf_slice(&key));
	}
	explicit_bzero(key.p, key.n);
	buf_deinit(&key);
	k->refs++;
	return k;
}

void region_link_unref(struct region_link *k)
{
	ASSERT(!k || k->refs > 0);
	if (k && --k->refs == 0) k->unused_since_ns = io_now_ns(link_io(k));
}

void region_links_free(struct regions *all)
{
	LIST_EACH_SAFE (at, &all->links) link_free(CONTAINER_OF(at, struct region_link, link));
}

/* Until level 11, keep these sentences, "no leader" of the guest, and the errors of a leaf connection: the command of
 * 0.7.0 searches them to tell a refusal from an outage. */
enum redial_failure region_failure_print(struct buf *b, const struct region_link *k, struct slice answer)
{
	json_t *reply = region_json_load(answer);
	struct slice why = slice_of_str(json_get_text(reply, "error.description"));
	if (answer.n && why.n == 0) why = SLICE("the answer of the other region is invalid");
	if (why.n == 0 && k) why = leaf_link_error(k->leaf);
	buf_clear(b);
	if (answer.n == 0) buf_append_str(b, why.n ? "no connection: " : "no connection yet");
	buf_append_clean(b, slice_first(why, 400));

	/* The errors of the link itself (GUEST_ERROR) have no code. */
	const json_int_t code = json_get_number(reply, "error.code");
	const bool is_passing = json_get_field(reply, "error") && (code == 0 || code == 503);
	json_decref(reply);
	if (answer.n) return is_passing ? REDIAL_UNREACHABLE : REDIAL_REFUSED;
	return k ? leaf_link_failure(k->leaf) : REDIAL_UNREACHABLE;
}

/* ---- the side that accepts ---- */

struct guest {
	const struct regions *regions; /* borrowed */
	struct leaf *leaf;             /* borrowed */
	struct local_client client;
	struct list calls; /* of struct guest_call (owned) */
	size_t call_count;
};

struct guest_call {
	struct list link;
	struct guest *guest; /* borrowed */
	struct local_call call;
	size_t id_n;
	char id[CALL_ID_BYTES_MAX];
};

#define GUEST_ERROR(text) SLICE("{\"error\":{\"description\":\"" text "\"}}")

/* Sending may close the connection, which frees the guest. */
static void guest_call_done(struct local_call *q, enum err result, const struct local_msg *m)
{
	struct guest_call *c = CONTAINER_OF(q, struct guest_call, call);
	struct guest *g = c->guest;
	struct leaf_link_msg answer = { slice_of(c->id, c->id_n), SLICE_NULL, result == OK ? m->payload : SLICE_NULL };
	if (answer.payload.n == 0) answer.payload = GUEST_ERROR("no leader answers in the other region");
	if (result == ERR_DENIED)
		answer.payload = GUEST_ERROR("the login has lost its permissions in the other region");
	if (answer.payload.n > 4096 && leaf_link_is_congested(g->leaf))
		answer.payload = GUEST_ERROR("the link is congested");
	if (answer.payload.n > LEAF_LINK_BYTES_MAX)
		answer.payload = GUEST_ERROR("the answer is too large for the link");
	list_remove(&c->link);
	g->call_count--;
	ASSERT((g->call_count == 0) == list_is_empty(&g->calls));
	(void)leaf_link_send(g->leaf, &answer);
	mem_free(c);
}

/* The requests of an outdated copy may look like those of a current one, so only the node of its link can refuse them. */
static bool guest_refuses_outdated_read(struct guest *g, const struct leaf_link_msg *m)
{
	if (!slice_has_prefix(m->subject, SLICE("READ.")) || !leaf_link_is_outdated(g->leaf)) return false;
	const struct leaf_link_msg answer = { m->reply, SLICE_NULL,
		GUEST_ERROR("this region " REGION_OUTDATED_CAUSE ": " REGION_OUTDATED_REMEDY) };
	regions_note_outdated_copy(g->regions, g->client.account->name);
	(void)leaf_link_send(g->leaf, &answer);
	return true;
}

static void guest_on_request(void *arg, const struct leaf_link_msg *m)
{
	struct guest *g = arg;
	struct buf subject = { 0 };
	if (m->reply.n == 0 || m->reply.n > CALL_ID_BYTES_MAX || guest_refuses_outdated_read(g, m)) return;
	struct guest_call *c = NEW(struct guest_call);
	*c = (struct guest_call) {
		.guest = g, .call = { .done = guest_call_done, .timeout_ns = ANSWER_NS }, .id_n = m->reply.n
	};
	memcpy(c->id, m->reply.p, m->reply.n);
	list_push_back(&g->calls, &c->link);
	buf_append_str(&subject, REGION_API "LINK.");
	buf_append_slice(&subject, m->subject);
	const struct local_msg request = { .subject = buf_slice(&subject), .payload = m->payload };
	bool is_allowed = g->call_count++ < GUEST_CALLS_MAX && subject.n <= 512 && subject_is_literal(request.subject);
	enum err e = is_allowed ? local_request(&g->client, &c->call, &request) : ERR_FULL;
	buf_deinit(&subject);
	if (e != OK) guest_call_done(&c->call, e, NULL);
}

static void guest_on_close(void *arg)
{
	struct guest *g = arg;
	local_close(&g->client);
	LIST_EACH_SAFE (at, &g->calls) mem_free(CONTAINER_OF(at, struct guest_call, link));
	mem_free(g);
}

bool region_allows(const struct auth_session *user)
{
	if (!user || !user->account || user->account->is_system || !auth_session_is_management(user)) return false;
	if (user->how == AUTH_BY_JWT && auth_has_operator(user->account->auth))
		return true; /* it has no stored users */
	return auth_session_manages_users(user) ||
	       (user->account == user->account->auth->global && auth_is_open(user->account->auth));
}

static void *guest_accept(struct leaf_link_service *service, struct leaf *l, const struct auth_session *user)
{
	if (!region_allows(user)) return NULL;
	struct guest *g = NEW(struct guest);
	g->regions = CONTAINER_OF(service, struct regions, service);
	g->leaf = l;
	list_init(&g->calls);
	local_open(&g->client, g->regions->stations->locals, user);
	return g;
}

const struct leaf_link_service region_link_service = { guest_accept, { guest_on_request, guest_on_close } };

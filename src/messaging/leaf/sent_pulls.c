/* SPDX-License-Identifier: Apache-2.0 */
/* A pull request may wait at its consumer for a long time, and the server behind a leaf connection does not know the
 * rights of the user who has sent it. So this side records which user has pulled from which consumer. When the user
 * loses that right, it sends SENDER_PULLS_REVOKED in the user's name, along the way of the pulls. */
#include "leaf_internal.h"

#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"

#define UNUSED_REPLY SLICE("_INBOX.revoked") /* a request without one is not relayed to its leader */
enum { SENT_PULLS_MAX = 10000 };

struct sent_pull {
	struct list link_by_use;
	struct account *account; /* borrowed */
	/* Into `key`. The principal has the rights; the name is that in the mark of the request. */
	struct slice principal, name, subject;
	size_t key_bytes;
	uint8_t key[]; /* subject, principal, name and account, with a NUL after all but the last */
};

static struct slice sent_pull_key(const void *item)
{
	const struct sent_pull *p = item;
	return slice_of(p->key, p->key_bytes);
}

void sent_pulls_init(struct sent_pulls *all, uint64_t seed)
{
	map_init(&all->by_key, seed, sent_pull_key);
	list_init(&all->by_use);
}

void sent_pulls_deinit(struct sent_pulls *all)
{
	LIST_EACH_SAFE (at, &all->by_use) mem_free(CONTAINER_OF(at, struct sent_pull, link_by_use));
	map_deinit(&all->by_key);
}

static void sent_pulls_unlink(struct sent_pulls *all, struct sent_pull *p)
{
	map_del(&all->by_key, sent_pull_key(p));
	list_remove(&p->link_by_use);
}

enum pull_right { PULL_USER_UNKNOWN, PULL_DENIED, PULL_ALLOWED };

static enum pull_right sent_pull_right(const struct sent_pull *p)
{
	struct auth_session session;
	if (!auth_session_of_user(&session, p->account, p->principal)) return PULL_USER_UNKNOWN;
	const bool may = auth_may_write(&session, p->subject);
	auth_session_release(&session);
	return may ? PULL_ALLOWED : PULL_DENIED;
}

/* ---- recording ---- */

/* `like` has the texts that `key` is made of. */
static void sent_pulls_add(struct sent_pulls *all, const struct sent_pull *like, struct slice key)
{
	struct sent_pull *p = mem_zalloc(sizeof *p + key.n);
	memcpy(p->key, key.p, key.n);
	p->key_bytes = key.n;
	p->account = like->account;
	p->subject = slice_of(p->key, like->subject.n);
	p->principal = slice_of(p->subject.p + p->subject.n + 1, like->principal.n);
	p->name = slice_of(p->principal.p + p->principal.n + 1, like->name.n);
	map_put(&all->by_key, p);
	list_push_back(&all->by_use, &p->link_by_use);
	if (all->by_key.count <= SENT_PULLS_MAX) return;
	struct sent_pull *oldest = CONTAINER_OF(all->by_use.next, struct sent_pull, link_by_use);
	sent_pulls_unlink(all, oldest);
	mem_free(oldest);
}

static void sent_pulls_use(struct leafs *s, const struct sent_pull *like)
{
	const struct slice texts[] = { like->subject, like->principal, like->name };
	struct buf *key = &s->line;
	buf_clear(key);
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		buf_append_slice(key, texts[i]);
		buf_append_byte(key, 0);
	}
	buf_append_slice(key, like->account->name);
	struct sent_pull *p = map_get(&s->pulls.by_key, buf_slice(key));
	if (p) {
		list_remove(&p->link_by_use);
		list_push_back(&s->pulls.by_use, &p->link_by_use);
	} else if (sent_pull_right(like) == PULL_ALLOWED) { /* else it was sent under another subject */
		sent_pulls_add(&s->pulls, like, buf_slice(key));
	}
}

/* A request from another node has only the name in its mark. */
void sent_pulls_note(struct leaf *l, const struct msg *m)
{
	if (m->to.n || !slice_has_prefix(subject_api_request(m->subject), SLICE("CONSUMER.MSG.NEXT."))) return;
	const struct sink_origin sender = sink_origin(m->from);
	struct sent_pull like = { .account = l->home->account,
		.principal = sender.user,
		.name = lineage_decode(sender.actor).user,
		.subject = m->subject };
	struct buf marked = { 0 };
	if (m->flags & MSG_FROM_PEER && m->queue_count && sender_mark_name(m->queues[0], &marked))
		like.principal = like.name = buf_slice(&marked);
	if (like.principal.n && like.name.n) sent_pulls_use(l->leafs, &like);
	buf_deinit(&marked);
}

/* ---- revoking ---- */

struct revoker {
	struct sink sink;
	struct auth_session session;
};

static struct sink_origin revoker_origin(struct sink *sink)
{
	return auth_session_origin(&CONTAINER_OF(sink, struct revoker, sink)->session);
}

static void sent_pull_revoke(const struct sent_pull *p)
{
	static const struct sink_ops ops = { .origin = revoker_origin };
	struct revoker r = { .sink = { &ops } };
	auth_session_of_account(&r.session, p->account);
	(void)lineage_encode_client(&r.session.actor, p->name, SLICE_NULL, SLICE_NULL);
	const struct msg m = { .subject = p->subject,
		.reply = UNUSED_REPLY,
		.payload = SENDER_PULLS_REVOKED,
		.from = &r.sink,
		.account = p->account };
	(void)router_publish(&p->account->router, &m);
	auth_session_release(&r.session);
}

/* The connections of a removed user are closed, so its pulls have no receiver. */
void sent_pulls_check(struct sent_pulls *all)
{
	struct list revoked; /* apart, because a receiver of the revocation may send a pull */
	list_init(&revoked);
	LIST_EACH_SAFE (at, &all->by_use) {
		struct sent_pull *p = CONTAINER_OF(at, struct sent_pull, link_by_use);
		const enum pull_right right = sent_pull_right(p);
		if (right == PULL_ALLOWED) continue;
		sent_pulls_unlink(all, p);
		if (right == PULL_DENIED)
			list_push_back(&revoked, &p->link_by_use);
		else
			mem_free(p);
	}
	LIST_EACH_SAFE (at, &revoked) {
		struct sent_pull *p = CONTAINER_OF(at, struct sent_pull, link_by_use);
		sent_pull_revoke(p);
		mem_free(p);
	}
}

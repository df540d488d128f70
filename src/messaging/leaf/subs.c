/* SPDX-License-Identifier: Apache-2.0 */
/* subs — the interest of the other side becomes remote subs in the router of the account. A pattern may cover subjects
 * that are not allowed: each message is checked when it is sent. */
#include "leaf_internal.h"

struct slice leaf_sub_key(const void *item)
{
	const struct leaf_sub *s = item;
	return slice_of(s->key, s->key_bytes);
}

bool leaf_next_sub(const struct leaf *l, size_t *at, struct slice *subject)
{
	const struct leaf_sub *s = map_next(&l->subs, at);
	if (s) *subject = s->sub.subject;
	return s != NULL;
}

static void leaf_sub_free(struct leaf_sub *s)
{
	router_unsubscribe(&s->sub);
	buf_deinit(&s->guards);
	mem_free(s);
}

static bool leaf_has_space_for_sub(struct leaf *l)
{
	int64_t server = l->leafs->host.conf->max_subscriptions, account = auth_session_max_subscriptions(&l->session);
	int64_t count = (int64_t)l->subs.count;
	const bool is_within_limits = (server <= 0 || count < server) && (account < 0 || count < account);
	if (l->is_dialed || (is_within_limits && !account_lacks_sub_memory(l->home->account, l->subs.count)))
		return true;
	leaf_refuse(l, "Maximum Subscriptions Exceeded", "%s", wire_error_text(WIRE_ERROR_SUBSCRIPTIONS));
	return false;
}

void leaf_on_loop(struct leaf *l)
{
	l->leafs->stats.loop_count++;
	if (l->remote) l->remote->pause_ns = REFUSED_PAUSE_NS;
	leaf_refuse(l, "Protocol Violation",
		ERROR_LOOP " for leafnode account=\"%.*s\". Delaying attempt to reconnect for 30s",
		SLICE_FMT(l->home->account->name));
}

static void leaf_sub_add(struct leaf *l, struct slice key, const struct leaf_op *op)
{
	if (slice_eq(op->subject, l->home->loop_sub.subject)) {
		leaf_on_loop(l);
		return;
	}
	const bool is_mark = slice_eq(op->queues, RESERVED_QUEUE) || slice_eq(op->queues, REDIRECT_MARK);
	if (!subject_is_valid(op->subject) || leaf_keeps(l, op->subject) || is_mark) return;
	/* Other nodes would choose this connection for jobs that it does not send. */
	if (l->is_dialed && slice_eq(op->queues, JOB_SITES_QUEUE) && !leaf_rules_allow_some(&l->sends, op->subject))
		return;
	if (!leaf_has_space_for_sub(l)) return;
	struct leaf_sub *s = mem_zalloc(sizeof *s + key.n);
	s->key_bytes = key.n;
	memcpy(s->key, key.p, key.n);
	s->sub = (struct sub) {
		.sink = &l->sink, .weight = op->members, .is_remote = true, .leaf = l->is_spoke ? SUB_HUB : SUB_SPOKE
	};
	if (l->next_guards.n) buf_append_slice(&s->guards, buf_slice(&l->next_guards));
	map_put(&l->subs, s); /* first, because the router may notify watchers at once */
	enum err e = router_subscribe(&l->home->account->router, &s->sub, op->subject, op->queues);
	ASSERT(e == OK);
}

static void leaf_sub_update(struct leaf_sub *s, uint32_t members, struct slice guards)
{
	const bool has_new_guards = !slice_eq(buf_slice(&s->guards), guards);
	buf_clear(&s->guards);
	if (guards.n) buf_append_slice(&s->guards, guards);
	if (members != s->sub.weight) router_weight_set(&s->sub, members);
	if (has_new_guards) router_rights_changed(&s->sub);
}

void leaf_on_interest(struct leaf *l, const struct leaf_op *op)
{
	struct buf *key = &l->leafs->line;
	l->conn.net->work += 4 + op->subject.n / 8; /* as for a client's subscription */
	if (op->verb == LEAF_SUB && (ack_routes_on_interest(l, op->subject) || leaf_guards_receive(l, op->subject)))
		return;
	buf_clear(key);
	buf_append_slice(key, op->subject);
	if (op->queues.n) buf_printf(key, " %.*s", SLICE_FMT(op->queues));
	struct leaf_sub *s = map_get(&l->subs, buf_slice(key));
	if (op->verb == LEAF_SUB && s) {
		leaf_sub_update(s, op->members, buf_slice(&l->next_guards));
	} else if (op->verb == LEAF_SUB) {
		leaf_sub_add(l, buf_slice(key), op);
	} else if (s) {
		map_del(&l->subs, leaf_sub_key(s));
		leaf_sub_free(s);
	}
	buf_clear(&l->next_guards);
}

bool leaf_subs_drop(struct leaf *l)
{
	enum { BYTES_MAX = 64 * 1024, BYTES_EACH = 16 };
	struct leaf_sub *s;
	size_t bytes = 0;
	while (bytes < BYTES_MAX && (s = map_next(&l->subs, &l->subs_at)) != NULL) {
		bytes += BYTES_EACH + s->key_bytes;
		leaf_sub_free(s);
	}
	l->leafs->host.net->work += bytes / 4;
	return bytes < BYTES_MAX;
}

bool leaf_subs_end(struct leaf *l)
{
	enum { SUBS_EACH_TURN = 2048 };
	size_t at = 0;
	for (unsigned i = 0; i < SUBS_EACH_TURN && l->state == LEAF_OPEN; i++) {
		struct leaf_sub *s = map_next(&l->subs, &at);
		if (!s) break;
		map_del(&l->subs, leaf_sub_key(s));
		leaf_sub_free(s);
	}
	return l->state != LEAF_OPEN || l->subs.count == 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* stream — the import of a stream: the link subscribes in the exporter's account and publishes in the importer's.
 *
 * A push consumer waits for a subscription to exactly its deliver subject. So each such subscription of the importer has
 * a shadow in the exporter's account, which shows the interest and receives nothing. The link itself is no interest for a
 * consumer of this server. Other servers cannot tell it from a subscriber, so the link of an import without wildcards
 * subscribes only while the importer has a receiver.
 *
 * nats-server chooses the member of an importer's queue group in the exporter's account. So such a group has a shadow of
 * the role SUB_IMPORTING_GROUP there, and the link reports which groups it has served (docs/internals/gateways.md). */
#include "sharing_internal.h"

#include "thebes/auth_sender.h"

struct shadow {
	struct sub sub;
	size_t count; /* of the importer's subs */
	size_t key_bytes;
	uint8_t key[];
};

static struct link *link_of_stream_sink(struct sink *sink) { return CONTAINER_OF(sink, struct link, sink); }

/* ---- messages ---- */

static bool stream_link_forward(struct link *l, const struct msg *m, struct msg *out)
{
	struct router *importer = &l->importer->account->router;
	struct buf served = { 0 }, *outer = importer->served_groups;
	out->flags |= MSG_BY_STREAM | (m->flags & MSG_FROM_GATEWAY);
	if (m->flags & MSG_FROM_GATEWAY) {
		out->queues = m->queues;
		out->queue_count = m->queue_count;
	}
	importer->served_groups = &served;
	const bool is_received = crossing_forward(l->importer->sharing, l->exporter->account, m->from, out);
	importer->served_groups = outer;
	if (served.n) router_note_imported(&l->exporter->account->router, buf_slice(&served));
	buf_deinit(&served);
	return is_received;
}

/* Follows a stream export. A message that an import has brought into the exporter's account is not exported again. */
static bool stream_link_deliver(struct sink *sink, struct sub *sub, const struct msg *m)
{
	struct link *l = link_of_stream_sink(sink);
	struct sharing *s = l->importer->sharing;
	struct buf scratch = { 0 }, header = { 0 };
	bool is_received = false;
	(void)sub;
	if (m->flags & (MSG_FROM_PEER | MSG_IMPORTS_DONE | MSG_BY_STREAM | MSG_BY_SERVICE) ||
		m->audience == MSG_FOR_NOBODY || !subject_may_cross(msg_target(m)))
		return false;
	struct slice target = share_names_translate(&l->names, SHARE_IMPORTER, msg_target(m), &scratch);
	bool may_cross = subject_may_cross(target) && (m->header.n == 0 || msg_schedule_may_cross(m));
	if (may_cross && m->trace) {
		may_cross = crossing_has_interest(s, l->importer->account, m, target);
		if (may_cross) msg_trace_stream_export(m, l->importer->account, target);
	}
	if (may_cross && (l->rule->allows_trace || !(m->flags & MSG_TRACE_ONLY))) {
		struct msg out = msg_crossed(m, l->importer->account, target, l->rule->allows_trace, &header);
		is_received = stream_link_forward(l, m, &out);
	}
	if (is_received) diag_count(s->parts.diag, COUNTER_imported_messages);
	buf_deinit(&scratch);
	buf_deinit(&header);
	return is_received;
}

static bool stream_link_has_interest(struct sink *sink, const struct sub *sub, const struct msg *m)
{
	const struct slice subject = msg_target(m);
	(void)sub;
	struct link *l = link_of_stream_sink(sink);
	struct sharing *s = l->importer->sharing;
	struct buf scratch = { 0 };
	if (s->is_asking || !subject_may_cross(subject)) return false;
	s->is_asking = true;
	bool has_interest = crossing_has_interest(
		s, l->importer->account, m, share_names_translate(&l->names, SHARE_IMPORTER, subject, &scratch));
	s->is_asking = false;
	buf_deinit(&scratch);
	return has_interest;
}

const struct sink_ops stream_sink_ops = {
	.deliver = stream_link_deliver,
	.trace = stream_link_deliver,
	.has_interest = stream_link_has_interest,
	.imports_stream = true,
};

/* ---- shadows ---- */

static struct slice shadow_key(const void *item)
{
	const struct shadow *shadow = item;
	return slice_of(shadow->key, shadow->key_bytes);
}

static void shadow_free(struct shadow *shadow)
{
	router_unsubscribe(&shadow->sub);
	mem_free(shadow);
}

static void shadow_add(struct link *l, struct slice key, struct slice subject, struct slice queue, enum sub_role role)
{
	struct shadow *shadow = mem_zalloc(sizeof *shadow + key.n);
	shadow->sub = (struct sub) { .sink = &l->importer->sharing->idle, .is_private = true, .role = (uint8_t)role };
	shadow->count = 1;
	shadow->key_bytes = key.n;
	memcpy(shadow->key, key.p, key.n);
	map_put(&l->shadows, shadow);
	enum err e = router_subscribe(&l->exporter->account->router, &shadow->sub, subject, queue);
	ASSERT(e == OK);
}

/* `local` is a subject that the importer receives through the link; for SUB_SHADOW a literal one. */
static void shadow_count(struct link *l, struct slice local, struct slice queue, enum sub_role role, bool is_added)
{
	struct buf scratch = { 0 }, key = { 0 };
	struct slice subject = share_names_translate(&l->names, SHARE_EXPORTER, local, &scratch);
	buf_append_slice(&key, subject);
	buf_printf(&key, " %d %.*s", (int)role, SLICE_FMT(queue));
	struct shadow *shadow = map_get(&l->shadows, buf_slice(&key));
	bool is_own_shadow = l->exporter == l->importer && slice_eq(subject, local);
	if (shadow && is_added)
		shadow->count++;
	else if (is_added && !is_own_shadow && subject_may_cross(subject))
		shadow_add(l, buf_slice(&key), subject, queue, role);
	else if (shadow && --shadow->count == 0)
		shadow_free(map_del(&l->shadows, buf_slice(&key)));
	buf_deinit(&scratch);
	buf_deinit(&key);
}

static void link_subscribe(struct link *l)
{
	enum err e = router_subscribe(&l->exporter->account->router, &l->sub, l->rule->subject, SLICE_NULL);
	ASSERT(e == OK);
}

/* Appends the pattern of the subjects that match two overlapping patterns. */
static void patterns_print_common(struct buf *to, struct slice a, struct slice b)
{
	struct slice of_a, of_b;
	for (size_t at_a = 0, at_b = 0; subject_next(a, &at_a, &of_a) && subject_next(b, &at_b, &of_b);) {
		if (to->n) buf_append_byte(to, '.');
		if (slice_eq(of_a, SLICE(">")) || slice_eq(of_b, SLICE(">"))) {
			buf_append_slice(to, slice_eq(of_a, SLICE(">")) ? slice_from(b, (size_t)(of_b.p - b.p))
									: slice_from(a, (size_t)(of_a.p - a.p)));
			return;
		}
		buf_append_slice(to, slice_eq(of_a, SLICE("*")) ? of_b : of_a);
	}
}

/* A message from a gateway reaches no member behind a hub or another gateway. */
static void link_count_member(struct link *l, const struct sub *s, bool is_added)
{
	const struct slice local = buf_slice(&l->names.patterns[SHARE_IMPORTER]);
	struct buf common = { 0 };
	if (s->leaf == SUB_GATEWAY || s->leaf == SUB_HUB || s->leaf == SUB_PEER_HUB) return;
	if (!subject_overlaps(local, s->subject)) return;
	patterns_print_common(&common, local, s->subject);
	shadow_count(l, buf_slice(&common), s->queue, SUB_IMPORTING_GROUP, is_added);
	buf_deinit(&common);
}

/* A sub that accepts no deliveries of a consumer, such as the private one of a stream, gets no shadow. */
static void link_count_sub(struct link *l, const struct sub *s, bool is_added)
{
	if (slice_eq(s->queue, JOB_SITES_QUEUE)) return; /* it is no receiver */
	struct slice local = buf_slice(&l->names.patterns[SHARE_IMPORTER]);
	const bool has_shadow = !s->is_private && !slice_has_prefix(s->queue, QUEUE_WITHOUT_DELIVERIES);
	if (s->queue.n) link_count_member(l, s, is_added);
	if (!subject_is_literal(l->rule->subject)) {
		if (has_shadow && subject_is_literal(s->subject) && subject_match(local, s->subject))
			shadow_count(l, s->subject, s->queue, SUB_SHADOW, is_added);
		return;
	}
	if (!subject_match(s->subject, local)) return;
	ASSERT(is_added || l->receiver_count > 0);
	if (is_added && l->receiver_count++ == 0) link_subscribe(l);
	if (has_shadow) shadow_count(l, local, SLICE_NULL, SUB_SHADOW, is_added);
	if (has_shadow && s->queue.n) shadow_count(l, local, s->queue, SUB_SHADOW, is_added);
	if (!is_added && --l->receiver_count == 0) router_unsubscribe(&l->sub);
}

/* An imported message crosses no further link. */
static bool sub_changes_receivers(const struct sub *s, uint32_t before, uint32_t now)
{
	return (before == 0) != (now == 0) && s->role == SUB_RECEIVER;
}

static void importer_on_sub(struct interest_watch *w, const struct sub *s, uint32_t before, uint32_t now)
{
	struct party *p = CONTAINER_OF(w, struct party, watch);
	if (!sub_changes_receivers(s, before, now)) return;
	LIST_EACH (at, &p->streams) link_count_sub(CONTAINER_OF(at, struct link, link_by_importer), s, now > 0);
}

struct replay {
	struct interest_watch watch;
	struct link *link;
};

static void replay_on_sub(struct interest_watch *w, const struct sub *s, uint32_t before, uint32_t now)
{
	if (sub_changes_receivers(s, before, now)) link_count_sub(CONTAINER_OF(w, struct replay, watch)->link, s, true);
}

void stream_link_open(struct link *l)
{
	struct party *p = l->importer;
	struct replay replay = { { .on_sub = replay_on_sub }, l };
	l->sink.ops = &stream_sink_ops;
	map_init(&l->shadows, p->links.seed, shadow_key);
	l->receiver_count = 0;
	if (!subject_is_literal(l->rule->subject)) link_subscribe(l);
	p->watch.on_sub = importer_on_sub;
	if (list_is_empty(&p->streams)) router_interest_watch_add(&p->account->router, &p->watch);
	list_push_back(&p->streams, &l->link_by_importer);
	router_interest_replay(&p->account->router, &replay.watch);
}

void stream_link_close(struct link *l)
{
	struct shadow *shadow;
	list_remove(&l->link_by_importer);
	if (list_is_empty(&l->importer->streams)) router_interest_watch_remove(&l->importer->watch);
	router_unsubscribe(&l->sub);
	for (size_t at = 0; (shadow = map_next(&l->shadows, &at)) != NULL;) shadow_free(shadow);
	map_deinit(&l->shadows);
}

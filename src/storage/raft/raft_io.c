/* SPDX-License-Identifier: Apache-2.0 */
/* Implements libraft's struct raft_io: loads and stores through log.h, sends through the links.
 *
 * libraft 0.15 needs these rules. An append never fails: the log ends the process instead. It is refused only before
 * the call, because group_propose asks first. Only AppendEntries can fail to be sent, and only later. No request
 * completes from inside its call. Closing completes all requests first, appends with success. Votes are written
 * without waiting; frames that depend on a vote are deferred until it is durable. */
#include "group.h"

struct snapshot_get {
	struct list link; /* in group.gets */
	struct raft_io_snapshot_get *req;
	raft_io_snapshot_get_cb cb;
};

enum { ENTRIES_KEPT_MAX = 512 };

static struct group *group_of_io(struct raft_io *io) { return io->impl; }

/* ---- writes ---- */

static void vote_durable(struct group *g, uint64_t seq)
{
	struct list *l;
	g->vote_durable = seq;
	while (g->vote_durable == g->vote_seq && (l = list_pop_front(&g->deferred_frames))) {
		struct deferred_frame *h = CONTAINER_OF(l, struct deferred_frame, link);
		struct slice bytes = buf_slice(&h->bytes);
		g->deferred_frame_count--;
		(void)g->set->links.send(g->set->links.arg, h->peer, &bytes, 1, h->traffic);
		buf_deinit(&h->bytes);
		mem_free(h);
	}
}

void deferred_frames_free(struct group *g)
{
	struct list *l;
	while ((l = list_pop_front(&g->deferred_frames))) {
		struct deferred_frame *h = CONTAINER_OF(l, struct deferred_frame, link);
		buf_deinit(&h->bytes);
		mem_free(h);
	}
}

static void log_write_done(struct log_req *req)
{
	struct log_write *w = CONTAINER_OF(req, struct log_write, req);
	struct group *g = w->g;
	w->durable = true;
	g->set->received_bytes -= w->received_bytes;
	if (w->kind == WRITE_VOTE) vote_durable(g, w->seq);
	if (w->kind == WRITE_DOUBT_END && g->state != GROUP_CLOSING) doubt_ended(g, w->seq, w->last);
	bool starts = w->kind == WRITE_MAKE ||
		      (w->kind == WRITE_DOUBT_END && !g->in_doubt && !lib_is_running(g) && !lib_is_restarting(g));
	if (starts && g->state == GROUP_OPENING) instance_start(g);
	libraft_io_writes_fire(g);
	group_poll_raft(g);
}

struct log_write *log_write_new(struct group *g, enum log_write_kind kind)
{
	struct log_write *w = NEW(struct log_write);
	w->g = g;
	w->kind = kind;
	w->req.done = log_write_done;
	list_push_back(&g->writes, &w->link);
	return w;
}

/* G6: libraft looks at the commit index only where its own log ends on disk. So its own appends complete only when a
 * majority can be complete with them. */
static bool is_gated(const struct group *g, const struct log_write *w)
{
	if (group_has_bug(g, FAULT_bug_g6_ungated_append)) return false;
	return g->raft.state == RAFT_LEADER && w->last > group_quorum_index(g);
}

void libraft_io_writes_fire(struct group *g)
{
	struct list *l;
	while ((l = list_first(&g->writes))) {
		struct log_write *w = CONTAINER_OF(l, struct log_write, link);
		if (!w->durable || (w->lib && is_gated(g, w))) break;
		struct raft_io_append *req = w->lib;
		list_remove(l);
		mem_free(w);
		if (!req) continue;
		g->appending--;
		req->cb(req, 0);
	}
	if (lib_is_running(g)) deferred_acks_release(g);
}

static int vote_write(struct group *g, uint64_t term, uint64_t vote)
{
	struct log_write *w = log_write_new(g, WRITE_VOTE);
	g->term = term;
	g->vote = vote;
	w->seq = ++g->vote_seq;
	log_vote(g->log, term, vote, &w->req);
	return 0;
}

static int libraft_io_set_term(struct raft_io *io, raft_term term) { return vote_write(group_of_io(io), term, 0); }
static int libraft_io_set_vote(struct raft_io *io, raft_id id)
{
	struct group *g = group_of_io(io);
	return vote_write(g, g->term, id);
}

static void change_noted(struct group *g, uint64_t index, struct slice conf)
{
	struct pending_change *c = NEW(struct pending_change);
	c->index = index;
	buf_append_slice(&c->conf, conf);
	list_push_back(&g->changes, &c->link);
}

void changes_truncate(struct group *g, uint64_t from)
{
	while (!list_is_empty(&g->changes)) {
		struct pending_change *c = CONTAINER_OF(g->changes.prev, struct pending_change, link);
		if (c->index < from) break;
		list_remove(&c->link);
		buf_deinit(&c->conf);
		mem_free(c);
	}
}

/* libraft leaves parts of its own small entries uninitialised, and they are about to be replicated. A barrier
 * gets the id of its term (S31). */
static void entry_tidy(const struct group *g, const struct raft_entry *e)
{
	struct members m;
	if (e->type == RAFT_BARRIER) memset(e->buf.base, 0, e->buf.len);
	if (e->type == RAFT_BARRIER && e->buf.len >= 8) le64_put(e->buf.base, history_term_id(g, e->term));
	if (e->type != RAFT_CHANGE || members_decode(slice_of(e->buf.base, e->buf.len), &m) != OK) return;
	struct buf clean = { 0 };
	members_encode(&m, &clean);
	ASSERT(clean.n == e->buf.len);
	memcpy(e->buf.base, clean.p, clean.n);
	buf_deinit(&clean);
}

/* Above a limit libraft takes a snapshot at its next apply, which only frees entries here (recent.c). */
void libraft_io_set_bytes(struct group *g, size_t bytes)
{
	const struct raft_groups *r = g->set;
	const bool is_over = bytes > r->options.recent_bytes_max || r->recent.bytes > r->options.node_recent_bytes_max;
	g->lib.bytes = bytes;
	raft_set_snapshot_threshold(&g->raft, is_over ? 1 : ENTRIES_KEPT_MAX);
}

/* G3: records the index up to which the leader's log and this one were compared in this term. */
static void verified_up_to(struct group *g, uint64_t term, uint64_t index)
{
	if (g->role.verified_term != term) {
		g->role.verified_term = term;
		g->role.verified = 0;
	}
	g->role.verified = u64_max(g->role.verified, index);
}

static void receiving_verified(struct group *g)
{
	const struct raft_message *m = g->lib.receiving;
	if (!m || m->type != RAFT_IO_APPEND_ENTRIES || m->append_entries.term != g->raft.current_term) return;
	verified_up_to(g, m->append_entries.term, m->append_entries.prev_log_index + m->append_entries.n_entries);
}

static int libraft_io_append(struct raft_io *io, struct raft_io_append *req, const struct raft_entry entries[],
	unsigned n, raft_io_append_cb cb)
{
	struct group *g = group_of_io(io);
	struct raft_groups *r = g->set;
	size_t bytes = 0;
	if (n > r->entries_cap) {
		r->entries_cap = n > 2 * r->entries_cap ? n : 2 * r->entries_cap;
		r->entries = mem_realloc(r->entries, r->entries_cap * sizeof *r->entries);
	}
	for (unsigned i = 0; i < n; i++) {
		const struct raft_entry *e = &entries[i];
		if (!g->lib.receiving || g->lib.receiving->type != RAFT_IO_APPEND_ENTRIES) entry_tidy(g, e);
		r->entries[i] =
			(struct log_entry) { (enum entry_kind)e->type, e->term, slice_of(e->buf.base, e->buf.len) };
		if (e->type == RAFT_CHANGE) change_noted(g, g->last + 1 + i, r->entries[i].body);
		bytes += libraft_entry_bytes(e);
	}
	struct log_write *w = log_write_new(g, WRITE_APPEND);
	w->lib = req;
	w->last = g->last + n;
	w->received_bytes = g->raft.state == RAFT_LEADER ? 0 : bytes;
	r->received_bytes += w->received_bytes;
	req->cb = cb;
	g->last += n;
	g->appending++;
	w->req.is_patient = g->early.is_appending_patient;
	if (!w->req.is_patient) g->early.urgent_index = g->last;
	log_append(g->log, &w->req, r->entries, n);
	libraft_io_set_bytes(g, g->lib.bytes + bytes);
	receiving_verified(g);
	return 0;
}

static int libraft_io_truncate(struct raft_io *io, raft_index index)
{
	struct group *g = group_of_io(io);
	if (index > g->last) return 0;
	for (uint64_t i = index; i <= g->last; i++) {
		const struct raft_entry *e = libraft_io_entry(g, i);
		if (e) g->lib.bytes -= size_min(g->lib.bytes, libraft_entry_bytes(e));
	}
	log_truncate(g->log, index);
	g->last = index - 1;
	changes_truncate(g, index);
	return 0;
}

/* ---- libraft's memory ---- */

static size_t libraft_entry_count(const struct raft_log *l)
{
	return l->front <= l->back ? l->back - l->front : l->size - l->front + l->back;
}

const struct raft_entry *libraft_io_entry(const struct group *g, uint64_t index)
{
	const struct raft_log *l = &g->raft.log;
	if (index <= l->offset || index > l->offset + libraft_entry_count(l)) return NULL;
	return &l->entries[(l->front + (index - 1 - l->offset)) % l->size];
}

static int libraft_io_snapshot_put(struct raft_io *io, unsigned trailing_count, struct raft_io_snapshot_put *req,
	const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb)
{
	struct group *g = group_of_io(io);
	(void)trailing_count;
	(void)snapshot; /* the log has the durable state (S9) */
	ASSERT(g->lib.put == NULL);
	req->cb = cb;
	g->lib.put = req;
	group_dirty(g);
	return 0;
}

static int libraft_io_snapshot_get(struct raft_io *io, struct raft_io_snapshot_get *req, raft_io_snapshot_get_cb cb)
{
	struct group *g = group_of_io(io);
	struct snapshot_get *s = NEW(struct snapshot_get);
	s->req = req;
	s->cb = cb;
	list_push_back(&g->lib.gets, &s->link);
	group_dirty(g);
	return 0;
}

static void *libraft_alloc(size_t n)
{
	void *p = raft_malloc(n ? n : 1);
	ASSERT(p != NULL);
	return p;
}

static struct raft_snapshot *snapshot_new(uint64_t index, uint64_t term, uint64_t conf_index, struct slice conf)
{
	struct members m;
	struct raft_snapshot *s = libraft_alloc(sizeof *s);
	enum err e = members_decode(conf, &m);
	ASSERT(e == OK);
	*s = (struct raft_snapshot) {
		.index = index, .term = term, .configuration_index = u64_max(conf_index, 1), .n_bufs = 1
	};
	raft_configuration_init(&s->configuration);
	libraft_members(&m, &s->configuration);
	s->bufs = libraft_alloc(sizeof *s->bufs);
	s->bufs[0] = (struct raft_buffer) { libraft_alloc(1), 1 };
	return s;
}

void libraft_io_snapshots_complete(struct group *g)
{
	struct list *l;
	recent_step(g);
	/* The content does not matter: libraft_io_send intercepts the message, and starts to catch up the follower
	 * instead. */
	while ((l = list_pop_front(&g->lib.gets))) {
		struct snapshot_get *s = CONTAINER_OF(l, struct snapshot_get, link);
		const struct raft_log *log = &g->raft.log;
		s->cb(s->req,
			snapshot_new(
				log->snapshot.last_index, log->snapshot.last_term, g->conf_index, buf_slice(&g->conf)),
			0);
		mem_free(s);
	}
	libraft_io_sends_complete(g, 0);
}

/* ---- loading ---- */

static void entry_load(struct group *g, const struct entry_head *head, struct slice body, struct raft_entry *out)
{
	*out = (struct raft_entry) { .term = head->term, .type = head->kind };
	out->buf.len = body.n;
	if (body.n) {
		out->buf.base = libraft_alloc(body.n);
		memcpy(out->buf.base, body.p, body.n);
	}
	if (head->kind == ENTRY_CHANGE) change_noted(g, head->index, body);
	g->lib.bytes += libraft_entry_bytes(out);
}

/* Returns true if libraft will find no other voter in its configuration, after the end of its log. */
static bool is_sole_voter(const struct group *g)
{
	struct slice in = buf_slice(&g->tail), body, conf = buf_slice(&g->conf);
	struct entry_head head;
	while (entry_next(&in, &head, &body) == OK)
		if (head.kind == ENTRY_CHANGE) conf = body;
	return group_is_sole_voter_in(g, conf);
}

/* S9: from the durable state and the entries behind it. Each entry has its own allocation: libraft frees a shared
 * batch in quadratic time. */
static int libraft_io_load(struct raft_io *io, raft_term *term, raft_id *vote, struct raft_snapshot **snapshot,
	raft_index *start, struct raft_entry *entries[], size_t *count)
{
	struct group *g = group_of_io(io);
	struct entry_head head;
	struct slice body, in = buf_slice(&g->tail);
	size_t n = 0;
	while (entry_next(&in, &head, &body) == OK) n++;
	changes_truncate(g, 0);
	/* raft_start makes a sole voter the leader without an election. It would lead in the term that it finds,
	 * even in 0, and again in a term in which it led before. So a new term is taken here. */
	if (is_sole_voter(g)) vote_write(g, g->term + 1, g->set->options.self);
	*term = g->term;
	*vote = g->vote;
	*start = g->applied + 1;
	*count = n;
	*entries = n ? raft_calloc(n, sizeof **entries) : NULL;
	in = buf_slice(&g->tail);
	for (size_t i = 0; i < n && entry_next(&in, &head, &body) == OK; i++)
		entry_load(g, &head, body, &(*entries)[i]);
	buf_deinit(&g->tail);
	g->base = g->applied;
	g->base_term = g->applied_term;
	*snapshot = snapshot_new(g->applied, g->applied_term, g->conf_index, buf_slice(&g->conf));
	return 0;
}

static int libraft_io_init_io(struct raft_io *io, raft_id id, const char *address)
{
	(void)io;
	(void)id;
	(void)address;
	return 0;
}

static int libraft_io_start(struct raft_io *io, unsigned msecs, raft_io_tick_cb tick, raft_io_recv_cb recv)
{
	struct group *g = group_of_io(io);
	(void)msecs; /* groups.c has the timer */
	g->lib.tick = tick;
	g->lib.recv = recv;
	return 0;
}

static int libraft_io_bootstrap(struct raft_io *io, const struct raft_configuration *conf)
{
	(void)io;
	(void)conf;
	return RAFT_CANTBOOTSTRAP; /* group_make does it */
}

static raft_time libraft_io_time(struct raft_io *io)
{
	const struct group *g = group_of_io(io);
	uint64_t now = g->clock.is_quiesced ? g->clock.quiesced_at_ms : set_now_ms(g->set);
	return now - g->clock.quiesced_ms + g->clock.ahead_ms;
}

static int libraft_io_random(struct raft_io *io, int min, int max)
{
	return min + (int)(io_random_u64(group_of_io(io)->set->io) % (uint64_t)(max > min ? max - min : 1));
}

/* ---- sending ---- */

static void sent_later(struct group *g, struct raft_io_send *req, raft_io_send_cb cb, int status)
{
	if (!cb) return; /* TimeoutNow: the request is in memory that libraft does not wait for */
	if (g->lib.sent_count == g->lib.sent_cap) {
		g->lib.sent_cap = g->lib.sent_cap ? 2 * g->lib.sent_cap : 8;
		g->lib.sent = mem_realloc(g->lib.sent, g->lib.sent_cap * sizeof *g->lib.sent);
	}
	g->lib.sent[g->lib.sent_count++] = (struct raft_sent) { req, cb, status };
	group_dirty(g);
}

void libraft_io_sends_complete(struct group *g, int status)
{
	/* Completions send nothing, but the array may move before the next use. */
	for (unsigned i = 0; i < g->lib.sent_count; i++) {
		struct raft_sent s = g->lib.sent[i];
		s.cb(s.req, status ? status : s.status);
	}
	g->lib.sent_count = 0;
}

/* libraft does not limit the size of an AppendEntries: split it into frames. */
static bool append_send(struct group *g, uint64_t to, const struct raft_append_entries *offered)
{
	struct follower *follower = g->role.lib_is_leader ? follower_get(g, to) : NULL;
	struct raft_append_entries filtered = *offered;
	const struct raft_append_entries *a = &filtered;
	const bool is_whole = !follower || pipeline_filter(g, follower, &filtered);

	uint64_t prev = a->prev_log_index, prev_term = a->prev_log_term;
	unsigned i = 0;
	history_precede_append(g, to);
	do {
		struct frame_out *f = group_frame(g, FRAME_APPEND, to);
		size_t bytes = 0;
		frame_append_begin(f, a->term, prev, prev_term, a->leader_commit);
		if (a->n_entries && early_awaits(g, to)) frame_append_mark(f, prev >= g->early.urgent_index);
		for (; i < a->n_entries &&
			(bytes == 0 || bytes + a->entries[i].buf.len <= g->set->options.chunk_bytes_max);
			i++) {
			const struct raft_entry *e = &a->entries[i];
			frame_append_entry(f, e->term, (enum entry_kind)e->type, slice_of(e->buf.base, e->buf.len));
			bytes += e->buf.len + FRAME_ENTRY_BYTES;
			prev++;
			prev_term = e->term;
		}
		frame_end(f);
		if (!group_send(g, to, RAFT_TRAFFIC_FRAMES)) return false;
		if (follower && a->n_entries) follower->pipeline.sent = prev;
	} while (i < a->n_entries);
	return is_whole;
}

/* G11: returns the index at which the leader should look next: before the first entry of the term that does not
 * match. libraft alone would go back by one index per heartbeat. */
static uint64_t conflict_hint(const struct group *g, uint64_t rejected, uint64_t last)
{
	uint64_t term = group_term_at(g, u64_min(rejected, g->last));
	uint64_t low = u64_max(g->raft.commit_index, 1), high = u64_min(rejected, g->last);
	if (term == 0 || rejected > g->last || group_has_bug(g, FAULT_bug_g11_no_hint)) return last;
	while (low < high) { /* terms rise: find the first index of this one */
		uint64_t middle = low + (high - low) / 2;
		uint64_t t = group_term_at(g, middle);
		if (t == 0 || t < term)
			low = middle + 1;
		else
			high = middle;
	}
	return u64_min(last, u64_max(low - 1, g->raft.commit_index));
}

static bool append_result_send(struct group *g, uint64_t to, struct raft_append_entries_result r)
{
	/* During the receive call: libraft has compared this message with its log, and it matched. */
	if (g->lib.receiving && r.rejected == 0 && r.term == g->raft.current_term) receiving_verified(g);
	uint64_t last = r.last_log_index;
	if (r.rejected == 0 && !group_has_bug(g, FAULT_bug_g3_unchecked_ack))
		last = u64_min(last, g->role.verified_term == r.term ? g->role.verified : 0);
	if (r.rejected != 0) last = conflict_hint(g, r.rejected, last);
	if (group_is_diverged(g)) last = 0;
	struct frame_out *f = group_frame(g, FRAME_APPEND_RESULT, to);
	frame_u64(f, r.term);
	frame_u64(f, r.rejected);
	frame_u64(f, last);
	frame_u64(f, (g->doubt.awaits_snapshot ? 1u : 0u) | (g->in_doubt ? 2u : 0u));
	frame_u64(f, log_entry_bytes_max(g->set->log));
	frame_end(f);
	return group_send(g, to, RAFT_TRAFFIC_FRAMES);
}

static bool vote_send(struct group *g, uint64_t to, const struct raft_request_vote *v)
{
	struct frame_out *f = group_frame(g, FRAME_VOTE, to);
	frame_u64(f, v->term);
	frame_u64(f, v->last_log_index);
	frame_u64(f, v->last_log_term);
	history_put_in_vote(g, f, v->last_log_index, (v->disrupt_leader ? 1u : 0u) | (v->pre_vote ? 2u : 0u));
	frame_end(f);
	return group_send(g, to, RAFT_TRAFFIC_FRAMES);
}

bool libraft_io_vote_result_send(struct group *g, uint64_t to, const struct raft_request_vote_result *v)
{
	/* G13: libraft answers a pre-vote with the candidate's own term. A candidate with an outdated term would ask
	 * forever. */
	bool is_granted = v->vote_granted || g->lib.grants_pre_vote;
	bool is_over =
		v->pre_vote == raft_tribool_true && !is_granted && !group_has_bug(g, FAULT_bug_g13_pre_vote_term);
	struct frame_out *f = group_frame(g, FRAME_VOTE_RESULT, to);
	frame_u64(f, is_over ? u64_max(v->term, g->raft.current_term) : v->term);
	frame_u64(f, (is_granted ? 1u : 0u) | (v->pre_vote == raft_tribool_true ? 2u : 0u));
	frame_end(f);
	return group_send(g, to, RAFT_TRAFFIC_FRAMES);
}

void libraft_io_vote_grant(struct group *g, uint64_t to)
{
	struct raft_request_vote_result r = {
		.term = g->raft.current_term, .vote_granted = true, .pre_vote = raft_tribool_false
	};
	(void)vote_write(g, g->raft.current_term, to);
	g->raft.voted_for = to;
	(void)libraft_io_vote_result_send(g, to, &r);
}

static bool timeout_now_send(struct group *g, uint64_t to, const struct raft_timeout_now *t)
{
	struct frame_out *f = group_frame(g, FRAME_TIMEOUT_NOW, to);
	frame_u64(f, t->term);
	frame_u64(f, t->last_log_index);
	frame_u64(f, t->last_log_term);
	frame_end(f);
	return group_send(g, to, RAFT_TRAFFIC_FRAMES);
}

/* libraft only handles the result of sending AppendEntries. For any other message an error ends the instance, and an
 * error after rejected entries is a double free (G12). Its server_address may be garbage: only the id counts. */
static int libraft_io_send(
	struct raft_io *io, struct raft_io_send *req, const struct raft_message *m, raft_io_send_cb cb)
{
	struct group *g = group_of_io(io);
	uint64_t to = m->server_id;
	bool sent = to != 0;
	switch (m->type) {
	case RAFT_IO_APPEND_ENTRIES:
		/* G1: the first message of a term that a follower gets has an entry of this term. */
		if (m->append_entries.n_entries == 0 && g->role.noop_term != g->raft.current_term &&
			!group_has_bug(g, FAULT_bug_g1_no_noop))
			return RAFT_NOCONNECTION;
		sent = append_send(g, to, &m->append_entries);
		break;
	case RAFT_IO_APPEND_ENTRIES_RESULT: sent = sent && append_result_send(g, to, m->append_entries_result); break;
	case RAFT_IO_REQUEST_VOTE: sent = vote_send(g, to, &m->request_vote); break;
	case RAFT_IO_REQUEST_VOTE_RESULT:
		sent = sent && libraft_io_vote_result_send(g, to, &m->request_vote_result);
		break;
	case RAFT_IO_TIMEOUT_NOW: sent = timeout_now_send(g, to, &m->timeout_now); break;
	case RAFT_IO_INSTALL_SNAPSHOT: {
		struct follower *f = follower_get(g, to);
		if (f) catchup_start(g, f);
		sent = true;
		break;
	}
	default: UNREACHABLE();
	}
	if (!sent && group_has_bug(g, FAULT_bug_g12_send_error) && m->type != RAFT_IO_APPEND_ENTRIES)
		return RAFT_NOCONNECTION;
	bool is_append = m->type == RAFT_IO_APPEND_ENTRIES;
	sent_later(g, req, cb, sent || !is_append ? 0 : RAFT_NOCONNECTION);
	return 0;
}

/* ---- closing ---- */

static void libraft_io_close(struct raft_io *io, raft_io_close_cb cb)
{
	struct group *g = group_of_io(io);
	struct list *l;
	/* All succeed, even if they are not durable: a closed instance does nothing with the result, but an error
	 * would make it truncate its log in the wrong order (G12). */
	LIST_EACH (node, &g->writes) {
		struct log_write *w = CONTAINER_OF(node, struct log_write, link);
		struct raft_io_append *req = w->lib;
		w->lib = NULL;
		if (req) req->cb(req, 0);
	}
	g->appending = 0;
	libraft_io_sends_complete(g, RAFT_CANCELED);
	if (g->lib.put) {
		struct raft_io_snapshot_put *put = g->lib.put;
		g->lib.put = NULL;
		put->cb(put, RAFT_CANCELED);
	}
	while ((l = list_pop_front(&g->lib.gets))) {
		struct snapshot_get *s = CONTAINER_OF(l, struct snapshot_get, link);
		s->cb(s->req, NULL, RAFT_CANCELED);
		mem_free(s);
	}
	cb(io);
}

/* ---- libraft's state machine: group_process applies entries, which it finds with libraft_io_entry ---- */

static int libraft_io_apply(struct raft_fsm *fsm, const struct raft_buffer *buf, void **result)
{
	(void)fsm;
	(void)buf;
	*result = NULL;
	return 0;
}

static int libraft_io_snapshot(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
	const struct group *g = fsm->data;
	if (!list_is_empty(&g->changes)) return RAFT_BUSY; /* G7: not while a configuration is uncommitted */
	*bufs = libraft_alloc(sizeof **bufs);
	(*bufs)[0] = (struct raft_buffer) { libraft_alloc(1), 1 };
	*count = 1;
	return 0;
}

static int libraft_io_restore(struct raft_fsm *fsm, struct raft_buffer *buf)
{
	(void)fsm; /* the owner already has its state */
	raft_free(buf->base);
	return 0;
}

void libraft_io_init(struct group *g)
{
	g->raft = (struct raft) { 0 };
	g->io = (struct raft_io) {
		.version = 2,
		.impl = g,
		.init = libraft_io_init_io,
		.close = libraft_io_close,
		.load = libraft_io_load,
		.start = libraft_io_start,
		.bootstrap = libraft_io_bootstrap,
		.set_term = libraft_io_set_term,
		.set_vote = libraft_io_set_vote,
		.send = libraft_io_send,
		.append = libraft_io_append,
		.truncate = libraft_io_truncate,
		.snapshot_put = libraft_io_snapshot_put,
		.snapshot_get = libraft_io_snapshot_get,
		.time = libraft_io_time,
		.random = libraft_io_random,
	};
	g->fsm = (struct raft_fsm) { .version = 1,
		.data = g,
		.apply = libraft_io_apply,
		.snapshot = libraft_io_snapshot,
		.restore = libraft_io_restore };
	member_address(g->set->options.self, g->lib.address);
}

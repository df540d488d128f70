/* SPDX-License-Identifier: Apache-2.0 */
/* status — what balancing does, for the log, the metrics and `thebes cluster balance`. */
#include "balance_internal.h"

#include "thebes/js_json.h"

static const char *member_name(const struct membership *m, int number)
{
	return catalogue_members(m->catalogue)->at[number].name;
}

static char *text_dup(struct slice text)
{
	char *copy = mem_zalloc(text.n + 1);
	if (text.n) memcpy(copy, text.p, text.n);
	return copy;
}

/* ---- notes ---- */

struct balance_note balance_note_of(
	const struct membership *m, const struct catalogue_stream *row, struct plan_action a)
{
	return (struct balance_note) { .account = text_dup(row->account),
		.stream = text_dup(row->name),
		.wall_ns = io_wall_ns(m->io),
		.action = a };
}

void balance_note_clear(struct balance_note *note)
{
	mem_free(note->account);
	mem_free(note->stream);
	*note = (struct balance_note) { 0 };
}

static void notes_clear(struct balance_notes *notes)
{
	ARRAY_EACH (note, notes) balance_note_clear(note);
	array_deinit(notes);
}

static void reason_print(struct buf *b, const struct membership *m, const struct plan_action *a)
{
	static const char *const about_source[] = { [REASON_ABSENT] = "has been down for too long",
		[REASON_DRAINED] = "is drained",
		[REASON_STALLED] = "is down or full, and cannot complete a move",
		[REASON_TAGS] = "does not have the tags for the stream",
		[REASON_ZONE] = "is in the zone of another replica" };
	buf_printf(b, "%s ", member_name(m, a->from));
	if (a->reason == REASON_SPACE)
		buf_printf(b, "is %u %% full, and %s %u %%", a->from_load / 10, member_name(m, a->to), a->to_load / 10);
	else if (a->reason == REASON_COUNT)
		buf_printf(b, "has %u %s, and %s has %u", a->from_load, a->is_leader ? "leaders" : "replicas",
			member_name(m, a->to), a->to_load);
	else
		buf_append_str(b, about_source[a->reason]);
}

void status_add_action(struct membership *m, struct balance_note note)
{
	const struct plan_action *a = &note.action;
	struct balance_note *slot = &m->balance->recent[m->balance->recent_count++ % RECENT_ACTIONS_MAX];
	struct buf reason = { 0 };
	reason_print(&reason, m, a);
	diag_line(m->diag, DIAG_INFO, "JetStream: the %s of stream %s of account %s moves from %s to %s: %s",
		a->is_leader ? "leader" : "replica", note.stream, note.account, member_name(m, a->from),
		member_name(m, a->to), buf_str(&reason));
	diag_count(m->diag, a->is_leader                 ? COUNTER_healing_leaders_moved
			    : a->reason == REASON_ABSENT ? COUNTER_healing_replicas_rebuilt
							 : COUNTER_healing_replicas_moved);
	buf_deinit(&reason);
	balance_note_clear(slot);
	*slot = note;
}

static void unplaced_log(const struct membership *m, const struct balance_note *first, uint64_t count)
{
	struct buf reason = { 0 };
	reason_print(&reason, m, &first->action);
	diag_line(m->diag, DIAG_WARN,
		"JetStream: streams with a replica that cannot be placed: %llu, among them %s of account %s: %s, and "
		"%s. "
		"See `thebes cluster balance`",
		(unsigned long long)count, first->stream, first->account, buf_str(&reason),
		plan_obstacle_text(first->obstacle));
	buf_deinit(&reason);
}

void status_set_round(struct membership *m, const struct plan_stream *streams, size_t count)
{
	struct balance *b = m->balance;
	uint64_t unplaced_before = b->totals.unplaced_count;
	notes_clear(&b->moving);
	notes_clear(&b->unplaced);
	b->totals = (struct balance_totals) { 0 };
	for (size_t i = 0; i < count; i++) {
		const struct plan_stream *s = &streams[i];
		if (s->problem.reason != REASON_NONE) {
			struct balance_note note = balance_note_of(m, s->row,
				(struct plan_action) {
					.reason = s->problem.reason, .from = s->problem.node, .to = PLAN_NO_NODE });
			note.obstacle = s->problem.obstacle;
			array_push(&b->unplaced, note);
			b->totals.unplaced_count++;
		}
		if (s->leader == PLAN_NO_NODE || (s->members == s->placed && s->voters == s->placed)) continue;
		struct balance_note note = balance_note_of(m, s->row,
			(struct plan_action) { .from = __builtin_ffs(s->members & ~s->placed) - 1,
				.to = __builtin_ffs(s->placed & ~s->voters) - 1 });
		note.stored_bytes = s->need.stored_bytes;
		array_push(&b->moving, note);
		b->totals.moving_count++;
	}
	if (b->totals.unplaced_count > unplaced_before) unplaced_log(m, b->unplaced.items, b->totals.unplaced_count);
}

void status_deinit(struct membership *m)
{
	notes_clear(&m->balance->moving);
	notes_clear(&m->balance->unplaced);
	for (unsigned i = 0; i < RECENT_ACTIONS_MAX; i++) balance_note_clear(&m->balance->recent[i]);
}

struct balance_totals balance_totals(const struct membership *m)
{
	return m ? m->balance->totals : (struct balance_totals) { 0 };
}

/* ---- the report ---- */

static bool note_is_of(const struct balance_note *note, struct slice account)
{
	return note->account && (account.n == 0 || slice_eq_str(account, note->account));
}

/* The loads of a reason count the streams of all accounts, so only an operator gets them. */
static void note_print(struct buf *b, const struct membership *m, const struct balance_note *note, bool has_loads)
{
	const struct plan_action *a = &note->action;
	struct buf reason = { 0 };
	json_begin_object(b, NULL);
	json_put_str(b, "account", note->account);
	json_put_str(b, "stream", note->stream);
	if (a->from != PLAN_NO_NODE) json_put_str(b, "from", member_name(m, a->from));
	if (a->to != PLAN_NO_NODE) json_put_str(b, "to", member_name(m, a->to));
	if (a->reason >= REASON_SPACE && !has_loads)
		buf_append_str(&reason, "the nodes are balanced");
	else if (a->reason != REASON_NONE)
		reason_print(&reason, m, a);
	if (reason.n) json_put_text(b, "reason", buf_slice(&reason));
	if (a->reason == REASON_NONE) {
		json_put_u64(b, "bytes", note->stored_bytes);
	} else if (note->obstacle != OBSTACLE_NONE) {
		json_put_str(b, "obstacle", plan_obstacle_text(note->obstacle));
		json_put_bool(b, "lacks_replica", a->reason == REASON_ABSENT);
	} else {
		json_put_str(b, "moved", a->is_leader ? "leader" : "replica");
		json_put_time(b, "time", note->wall_ns);
	}
	json_end_object(b);
	buf_deinit(&reason);
}

/* Returns how many notes the account has, also beyond the limit of the list. */
static uint64_t notes_print(struct buf *b, const struct membership *m, const char *key,
	const struct balance_notes *notes, struct slice account)
{
	uint64_t count = 0;
	json_begin_array(b, key);
	ARRAY_EACH (note, notes)
		if (note_is_of(note, account) && count++ < LISTED_STREAMS_MAX) note_print(b, m, note, account.n == 0);
	json_end_array(b);
	return count;
}

static void node_print(struct buf *b, const char *name, const struct plan_node *n)
{
	static const char *const states[] = {
		[PLAN_READY] = "ready", [PLAN_UNREADY] = "not ready", [PLAN_DOWN] = "down", [PLAN_ABSENT] = "absent"
	};
	json_begin_object(b, NULL);
	json_put_str(b, "name", name);
	json_put_str(b, "state", states[n->state]);
	json_put_bool(b, "drained", n->is_drained);
	json_put_u64(b, "replicas", n->replica_count);
	json_put_u64(b, "leaders", n->leader_count);
	json_put_u64(b, "reserved_bytes", u64_min(n->reserved_bytes[STREAM_FILE], INT64_MAX));
	if (n->capacity_bytes) {
		json_put_u64(b, "capacity_bytes", u64_min(n->capacity_bytes, INT64_MAX));
		json_put_u64(b, "free_bytes", u64_min(n->free_bytes[STREAM_FILE], n->capacity_bytes));
	}
	json_begin_array(b, "tags");
	for (struct slice tags = n->tags, tag; tags_next(&tags, &tag);) json_put_text(b, NULL, tag);
	json_end_array(b);
	json_end_object(b);
}

static void settings_print(struct buf *b, const struct conf *conf)
{
	json_begin_object(b, "settings");
	json_put_bool(b, "balance_leaders", conf->healing.balance_leaders);
	json_put_bool(b, "balance_replicas", conf->healing.balance_replicas);
	json_put_bool(b, "follow_tags", conf->healing.follow_tags);
	json_put_u64(b, "rebuild_after", conf->healing.rebuild_after_ns);
	if (conf->jetstream.unique_tag) json_put_str(b, "unique_tag", conf->jetstream.unique_tag);
	json_end_object(b);
}

void balance_print(struct buf *b, const struct membership *m, struct slice account)
{
	const struct balance *state = m->balance;
	struct plan_cluster cluster = { 0 };
	if (account.n == 0) {
		place_model(m, &cluster);
		place_count_leaders(m, &cluster);
	}
	settings_print(b, m->conf);
	if (!state->round.has_planned) json_put_bool(b, "pending", true);
	json_begin_array(b, "nodes");
	for (int i = 0; i < (int)cluster.node_count; i++)
		if (!cluster.nodes[i].is_removed) node_print(b, member_name(m, i), &cluster.nodes[i]);
	json_end_array(b);
	json_put_u64(b, "moving_count", notes_print(b, m, "moving", &state->moving, account));
	json_put_u64(b, "unplaced_count", notes_print(b, m, "unplaced", &state->unplaced, account));
	json_begin_array(b, "recent");
	for (uint64_t age = 1; age <= u64_min(state->recent_count, RECENT_ACTIONS_MAX); age++) {
		const struct balance_note *note = &state->recent[(state->recent_count - age) % RECENT_ACTIONS_MAX];
		if (note_is_of(note, account)) note_print(b, m, note, account.n == 0);
	}
	json_end_array(b);
}

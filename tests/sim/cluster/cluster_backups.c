/* SPDX-License-Identifier: Apache-2.0 */
/* The backups of cluster_sim. A client saves Q0 again and again, each time on top of its last backup, and restores its
 * first backup as the stream R. Every second restore is that of the queue J instead, whose jobs have ids and fill it to
 * its limit. They are sent at once, while the disks are slow and a producer publishes. Any step may fail, and is
 * repeated then.
 *
 *   PAUSES ─> SAVES ─> RESTORES ─> SENDS ─> DELETES ─> PAUSES
 *
 * A backup that ends well must have each message that any client had seen when it began, or stand for a saved one.
 * No node may serve R with a part of its messages, or J with other jobs or without their ids. After the last fault a
 * restore must succeed. */
#include "sim/cluster/cluster_world.h"
#include "thebes/archive.h"
#include "thebes/s2.h"
#include "thebes/stream/job_ids.h"

enum { PEER_INDEX = 141, CHUNK_BYTES = 1024, FIRST_MSGS_MIN = 20, QUEUE_JOBS = 8 };
#define CALL_NS SECONDS(3)

enum backup_state { BACKUP_PAUSES, BACKUP_SAVES, BACKUP_RESTORES, BACKUP_SENDS, BACKUP_DELETES };

struct saved_stream {
	const char *restore_subject, *restore_body, *delete_subject;
	struct buf frames;
	uint64_t msgs;
};

struct backup_world {
	struct world *world;
	struct peer client;
	enum backup_state state;
	bool is_waiting; /* for the end of a call */
	uint64_t pause_until_ns, backup_count;
	uint64_t seen_seq;                 /* of Q0, when this backup began */
	uint64_t saved_through;            /* the last sequence of the last backup */
	struct buf received;               /* the frames of this backup */
	struct saved_stream first, queue;  /* R: the first backup, which is whole; J */
	const struct saved_stream *target; /* borrowed: one of them */
	struct buf restore_subject;
	size_t sent_bytes;
	bool has_restored; /* after the last fault */
};

static void backup_move(struct backup_world *bw, enum backup_state state)
{
	const bool is_slow = bw->target == &bw->queue && (state == BACKUP_RESTORES || state == BACKUP_SENDS);
	disks_set_sync_delay(bw->world, MILLIS(is_slow ? 80 : 2));
	bw->state = state;
	bw->is_waiting = false;
}

static void backup_call(struct backup_world *bw, const char *subject, struct slice body,
	void (*on)(struct peer_call *c, const struct wire_op *op))
{
	peer_call(&bw->client, slice_of_str(subject), SLICE_NULL, body, CALL_NS, on, 0)->a = bw;
	bw->is_waiting = true;
}

static bool answer_is_good(const struct wire_op *op)
{
	uint64_t code;
	return op && !op->header.n && !json_number(op->payload, "err_code", &code);
}

/* ---- saving ---- */

/* Returns the last sequence that the item accounts for; `last` is that of the item before. */
static uint64_t backup_check_item(struct backup_world *bw, const struct archive_item *item, uint64_t last)
{
	struct world *w = bw->world;
	bool is_kept = item->kind == ARCHIVE_KEPT;
	if (!is_kept && item->kind != ARCHIVE_MSG) return last;
	if ((is_kept ? item->first : item->msg.seq) != last + 1)
		world_violated(w, "BACKUP: sequence %llu is missing", (unsigned long long)last + 1);
	if (is_kept && item->last > bw->saved_through)
		world_violated(
			w, "BACKUP: sequence %llu is left out, and was never saved", (unsigned long long)item->last);
	if (is_kept) sim_count(w->sim, "incremental backup");
	if (!is_kept) queue_saw(w, &w->queues[0], item->msg.seq, item->msg.payload);
	return is_kept ? item->last : item->msg.seq;
}

/* A route that breaks loses chunks, so an archive may be damaged; the command line then begins again, too. */
static void backup_check(struct backup_world *bw)
{
	struct archive archive = { .stream = "Q0" };
	struct archive_item item = { 0 };
	struct buf raw = { 0 };
	struct slice frames = buf_slice(&bw->received);
	enum err e = OK;
	const uint64_t base = bw->world->queues[0].base;
	uint64_t last = base;
	while (e == OK) e = s2_next(&frames, &raw);
	struct slice rest = e == ERR_EOF ? buf_slice(&raw) : SLICE_NULL;
	while (rest.n && item.kind != ARCHIVE_END && archive_next(&archive, &rest, &item) == OK)
		last = backup_check_item(bw, &item, last);
	buf_deinit(&raw);
	if (item.kind != ARCHIVE_END) return;
	if (last < bw->seen_seq)
		world_violated(bw->world, "BACKUP: it ends before the acknowledged sequence %llu",
			(unsigned long long)bw->seen_seq);
	sim_count(bw->world->sim, "backup complete");
	if (!bw->first.msgs && last - base < FIRST_MSGS_MIN) return;
	if (!bw->first.msgs) buf_append_slice(&bw->first.frames, buf_slice(&bw->received));
	if (!bw->first.msgs) bw->first.msgs = last - base;
	bw->saved_through = last;
}

static void backup_on_chunk(struct peer_call *c, const struct wire_op *op)
{
	struct backup_world *bw = c->a;
	if (op && !op->header.n) {
		buf_append_slice(&bw->received, op->payload);
		peer_publish(&bw->client, op->reply, SLICE_NULL);
		c->until_ns = sim_now_ns(bw->world->sim) + CALL_NS;
		return;
	}
	if (op && slice_has_prefix(op->header, SLICE("NATS/1.0 204"))) backup_check(bw);
	if (op) peer_call_end(c);
	bw->target = bw->target == &bw->first ? &bw->queue : &bw->first;
	backup_move(bw, bw->target->msgs ? BACKUP_RESTORES : BACKUP_PAUSES);
}

static void backup_on_begun(struct peer_call *c, const struct wire_op *op) { (void)c, (void)op; }

static void backup_save(struct backup_world *bw)
{
	struct buf deliver = { 0 }, body = { 0 };
	buf_printf(&deliver, "backup.%llu", (unsigned long long)++bw->backup_count);
	buf_printf(&body,
		"{\"deliver_subject\":\"%s\",\"chunk_size\":%d,\"window_size\":%d,\"thebes_saved_through\":%llu}",
		buf_str(&deliver), CHUNK_BYTES, 2 * CHUNK_BYTES, (unsigned long long)bw->saved_through);
	buf_clear(&bw->received);
	bw->seen_seq = bw->world->queues[0].base + bw->world->queues[0].seen_seq;
	peer_subscribe(&bw->client, buf_slice(&deliver), CALL_NS, backup_on_chunk)->a = bw;
	backup_call(bw, "$JS.API.STREAM.SNAPSHOT.Q0", buf_slice(&body), backup_on_begun);
	buf_deinit(&deliver);
	buf_deinit(&body);
}

/* ---- the queue ---- */

static void queue_archive_make(struct saved_stream *queue)
{
	const struct stream_msg group = { .subject = SLICE(ARCHIVE_CONSUMER_PREFIX "C"),
		.payload = SLICE("{\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"},\"state\":{"
				 "\"delivered\":{\"consumer_seq\":0,\"stream_seq\":0},"
				 "\"ack_floor\":{\"consumer_seq\":0,\"stream_seq\":0}}}") };
	struct buf raw = { 0 }, header = { 0 };
	buf_append_str(&raw, "NATSARC1");
	archive_entry_append(&raw, &group);
	while (queue->msgs < QUEUE_JOBS) {
		buf_clear(&header);
		buf_printf(&header, "NATS/1.0\r\nThebes-Job-Id: id-%llu\r\n\r\n", (unsigned long long)++queue->msgs);
		archive_entry_append(&raw, &(struct stream_msg) { .seq = queue->msgs,
						   .time_ns = 1,
						   .subject = SLICE("J$1.final"),
						   .header = buf_slice(&header) });
	}
	archive_entry_append(&raw, &(struct stream_msg) { 0 });
	s2_frame_append(&queue->frames, buf_slice(&raw), false);
	buf_deinit(&raw);
	buf_deinit(&header);
}

static void restored_queue_check(struct backup_world *bw, const struct machine *m)
{
	const struct stream *s = replica_of(m, "J$1");
	struct stream_state st;
	if (!s || !stream_is_leader(s)) return;
	stream_state(s, &st);
	if (st.last_seq != QUEUE_JOBS || stream_job_id_count(s) != QUEUE_JOBS)
		world_violated(bw->world, "RESTORE: n%u serves %llu job ids up to sequence %llu, not %d",
			sim_node_index(m->sim), (unsigned long long)stream_job_id_count(s),
			(unsigned long long)st.last_seq, QUEUE_JOBS);
}

/* ---- restoring ---- */

static void restore_send(struct backup_world *bw);

static void restore_on_begun(struct peer_call *c, const struct wire_op *op)
{
	struct backup_world *bw = c->a;
	bool is_begun = answer_is_good(op);
	buf_clear(&bw->restore_subject);
	if (is_begun) buf_append_slice(&bw->restore_subject, json_text(op->payload, "deliver_subject"));
	bw->sent_bytes = 0;
	backup_move(bw, is_begun ? BACKUP_SENDS : BACKUP_DELETES);
	if (is_begun && bw->target == &bw->queue) restore_send(bw);
}

static void restore_on_chunk(struct peer_call *c, const struct wire_op *op)
{
	struct backup_world *bw = c->a;
	uint64_t msgs = 0;
	bool is_last = answer_is_good(op) && json_number(op->payload, "messages", &msgs);
	if (is_last && msgs != bw->target->msgs)
		world_violated(bw->world, "RESTORE: it ends with %llu messages", (unsigned long long)msgs);
	if (is_last || !answer_is_good(op))
		sim_count(bw->world->sim, is_last ? "restore complete" : "restore interrupted");
	if (is_last && bw->target == &bw->queue) sim_count(bw->world->sim, "queue restored");
	bw->has_restored |= is_last && bw->world->is_ending;
	backup_move(bw, is_last || !answer_is_good(op) ? BACKUP_DELETES : BACKUP_SENDS);
}

static void restore_send(struct backup_world *bw)
{
	const struct slice all = buf_slice(&bw->target->frames), rest = slice_from(all, bw->sent_bytes);
	const struct slice chunk = bw->target == &bw->queue ? rest : slice_first(rest, all.n / 8 + 1);
	bw->sent_bytes += chunk.n;
	backup_call(bw, buf_str(&bw->restore_subject), chunk, restore_on_chunk);
}

static void restore_on_deleted(struct peer_call *c, const struct wire_op *op)
{
	enum { STREAM_NOT_FOUND = 10059 };
	struct backup_world *bw = c->a;
	struct world *w = bw->world;
	uint64_t code = 0;
	bool is_gone =
		answer_is_good(op) || (op && json_number(op->payload, "err_code", &code) && code == STREAM_NOT_FOUND);
	bw->pause_until_ns = sim_now_ns(w->sim) + (w->is_ending ? SECONDS(1) : sim_below(w->sim, SECONDS(12)));
	backup_move(bw, is_gone ? BACKUP_PAUSES : BACKUP_DELETES);
}

static void restored_check(struct backup_world *bw, const struct machine *m)
{
	const struct stream *s = replica_of(m, "R");
	struct stream_state st;
	if (!s || !stream_is_leader(s)) return;
	stream_state(s, &st);
	if (st.msgs != bw->first.msgs)
		world_violated(bw->world, "RESTORE: n%u serves %llu of %llu messages", sim_node_index(m->sim),
			(unsigned long long)st.msgs, (unsigned long long)bw->first.msgs);
	if (!stream_catalogue_config(s)->restored.index)
		world_violated(bw->world, "RESTORE: the row on n%u does not record it", sim_node_index(m->sim));
}

/* ---- the world ---- */

struct backup_world *backup_world_new(struct world *w)
{
	struct backup_world *bw = NEW(struct backup_world);
	bw->world = w;
	bw->first = (struct saved_stream) { .restore_subject = "$JS.API.STREAM.RESTORE.R",
		.restore_body = "{\"config\":{\"name\":\"R\",\"subjects\":[\"R.*\"],\"num_replicas\":3},\"state\":{}}",
		.delete_subject = "$JS.API.STREAM.DELETE.R" };
	bw->queue = (struct saved_stream) { .restore_subject = "$JS.API.STREAM.RESTORE.J$1",
		.restore_body = "{\"config\":{\"name\":\"J$1\",\"subjects\":[\"J$1.>\"],\"num_replicas\":3,"
				"\"retention\":\"interest\",\"discard\":\"new\",\"max_msgs\":8},\"state\":{}}",
		.delete_subject = "$JS.API.STREAM.DELETE.J$1" };
	queue_archive_make(&bw->queue);
	peer_init(&bw->client, w->sim, PEER_INDEX, NULL);
	return bw;
}

void backup_world_step(struct backup_world *bw)
{
	struct world *w = bw->world;
	client_step(w, &bw->client);
	for (unsigned i = 0; i < w->machine_count; i++) {
		restored_check(bw, &w->machines[i]);
		restored_queue_check(bw, &w->machines[i]);
	}
	if (bw->state == BACKUP_SENDS && bw->target == &bw->queue && bw->client.has_greeted)
		peer_publish(&bw->client, SLICE("J$1.final"), SLICE("beyond the limit"));
	/* The stream has one replica at first, so no disk may lose data. */
	if (bw->state >= BACKUP_RESTORES)
		w->unreliable_until_ns = u64_max(w->unreliable_until_ns, sim_now_ns(w->sim) + SECONDS(1));
	if (bw->is_waiting || !bw->client.has_greeted) return;
	switch (bw->state) {
	case BACKUP_PAUSES:
		if (sim_now_ns(w->sim) >= bw->pause_until_ns && !bw->has_restored) backup_move(bw, BACKUP_SAVES);
		break;
	case BACKUP_SAVES: backup_save(bw); break;
	case BACKUP_RESTORES:
		backup_call(bw, bw->target->restore_subject, slice_of_str(bw->target->restore_body), restore_on_begun);
		break;
	case BACKUP_SENDS:
		if (sim_chance(w->sim, PPM / 20)) restore_send(bw); /* leaves time for faults */
		break;
	case BACKUP_DELETES: backup_call(bw, bw->target->delete_subject, SLICE_NULL, restore_on_deleted); break;
	}
}

bool backup_world_lacks(struct world *w, struct buf *what)
{
	if (!w->backups->has_restored || w->backups->state != BACKUP_PAUSES)
		buf_append_str(what, "STUCK: no backup and restore succeeds");
	return what->n > 0;
}

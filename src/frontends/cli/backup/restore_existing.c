/* SPDX-License-Identifier: Apache-2.0 */
/* A restore replaces no station, so it advises removing one that is in its way. That deletes whatever the station has
 * stored since the backup. This file compares a server's streams with the saved ones, and counts these messages. */
#include "backup.h"
#include "stations/stations.h"

/* The saved state names the last message that the stream ever had. If that was deleted, only the backup's files name
 * the last one that was saved. */
static bool stream_has_last_saved_message(struct transfer *t, json_t *saved)
{
	struct backup_walk walk;
	struct backup_entry entry = { 0 };
	json_int_t seq = 0;
	int64_t time_ns = 0;
	enum err e;
	backup_walk_init(&walk, saved, data_load, &t->location);
	while ((e = backup_walk_next(&walk, &entry)) == OK && entry.item.kind != ARCHIVE_END) {
		if (entry.item.kind != ARCHIVE_MSG) continue;
		seq = (json_int_t)entry.item.msg.seq;
		time_ns = entry.item.msg.time_ns;
	}
	backup_walk_deinit(&walk);
	if (e != OK || seq == 0) return false;
	json_t *got =
		transfer_request(t, json_pack("{s:I}", "seq", seq), "STREAM.MSG.GET.%s", json_get_text(saved, "name"));
	const bool has_it = got && json_get_time_ns(got, "message.time") == time_ns;
	json_decref(got);
	return has_it;
}

/* A stream that was created again may have reached the same sequences, so without the last saved message only the time
 * of its creation is proof. */
bool stream_continues_backup(struct transfer *t, json_t *info, json_t *saved)
{
	json_int_t last = json_get_number(saved, "state.last_seq");
	if (json_get_number(info, "state.last_seq") < last) return false;
	if (last == 0) return true;
	json_t *got =
		transfer_request(t, json_pack("{s:I}", "seq", last), "STREAM.MSG.GET.%s", json_get_text(saved, "name"));
	int64_t saved_ns = json_get_time_ns(saved, "state.last_ts");
	bool is_same =
		got ? json_get_time_ns(got, "message.time") == saved_ns
		    : json_get_number(saved, "state.messages") == 0 ||
				json_field_is(info, "created", json_get_text(saved, "created")) ||
				((json_int_t)state_json_seq_before_last(json_object_get(info, "state"), 0) <= last &&
					json_get_time_ns(info, "state.last_ts") == saved_ns) ||
				stream_has_last_saved_message(t, saved);
	json_decref(got);
	return is_same;
}

/* ---- what a removal would delete ---- */

struct removal_loss {
	uint64_t msgs, dead_letters, scheduled;
	bool is_upper_bound; /* of `msgs` */
	bool is_incomplete;  /* a partition has not answered */
};

/* Leaves out those that a restore has skipped. */
static uint64_t stream_count_used_seqs(json_t *stream)
{
	return json_get_count(stream, "state.last_seq") - state_json_skipped_count(json_object_get(stream, "state"));
}

/* `saved` is NULL for a partition that was added after the backup. */
static void removal_loss_add(struct removal_loss *loss, struct transfer *t, json_t *info, json_t *saved)
{
	const uint64_t msgs = json_get_count(info, "state.messages");
	loss->dead_letters += json_get_count(info, "state.num_dead_letters");
	loss->scheduled += json_get_count(info, "state.scheduled");
	if (msgs == 0) return;

	if (!saved || json_get_time_ns(info, "state.first_ts") > json_get_time_ns(saved, "state.last_ts")) {
		loss->msgs += msgs;
	} else if (stream_continues_backup(t, info, saved)) {
		const uint64_t used = stream_count_used_seqs(info);
		const uint64_t later_seqs = used - u64_min(used, stream_count_used_seqs(saved));
		const bool has_gaps = json_get_count(info, "state.num_deleted") > 0;
		loss->msgs += u64_min(msgs, later_seqs);
		loss->is_upper_bound |= has_gaps && later_seqs > 0;
	} else { /* it is not known where the two histories part */
		loss->msgs += msgs;
		loss->is_upper_bound = true;
	}
}

/* Returns false if the stream is missing, or does not answer. */
static bool removal_loss_look_up(struct removal_loss *loss, struct transfer *t, const char *name, json_t *saved)
{
	struct api_failure failure;
	json_t *info = api_try(t->conn, t->options, NULL, &failure, "STREAM.INFO.%s", name);
	if (!info) {
		loss->is_incomplete |= failure.code != API_STREAM_NOT_FOUND;
		return false;
	}

	removal_loss_add(loss, t, info, saved);
	json_decref(info);
	return true;
}

static struct removal_loss removal_loss_count(struct transfer *t, json_t *streams)
{
	struct removal_loss loss = { 0 };
	const char *name = "";
	unsigned last_partition = 0;
	for (size_t i = 0; i < json_array_size(streams); i++) {
		name = json_get_text(json_array_get(streams, i), "name");
		last_partition = (unsigned)u64_max(last_partition, stream_partition_number(name));
		if (!loss.is_incomplete) (void)removal_loss_look_up(&loss, t, name, json_array_get(streams, i));
	}

	struct buf added = { 0 };
	for (bool has_more = last_partition > 0 && !loss.is_incomplete; has_more; buf_clear(&added)) {
		buf_printf(&added, "%.*s$%u", (int)(strrchr(name, '$') - name), name, ++last_partition);
		has_more = removal_loss_look_up(&loss, t, buf_str(&added), NULL);
	}
	buf_deinit(&added);
	return loss;
}

void removal_loss_print(struct buf *to, struct transfer *t, json_t *streams)
{
	const struct removal_loss loss = removal_loss_count(t, streams);
	if (loss.msgs == 0 && loss.dead_letters == 0 && loss.scheduled == 0 && !loss.is_incomplete) return;

	buf_append_str(to, ". Removing the station deletes ");
	if (loss.is_incomplete)
		buf_append_str(to, "any messages that are newer than the backup (their number is not known)");
	else if (loss.msgs)
		buf_printf(to, "%s%llu %s newer than the backup%s", loss.is_upper_bound ? "up to " : "",
			(unsigned long long)loss.msgs, loss.msgs == 1 ? "message that is" : "messages that are",
			loss.is_upper_bound ? " or missing from it" : "");
	if (loss.dead_letters && !loss.is_incomplete)
		buf_printf(to, "%s%llu dead letter%s, which may be newer than the backup", loss.msgs ? ", and " : "",
			(unsigned long long)loss.dead_letters, loss.dead_letters == 1 ? "" : "s");
	if (loss.scheduled && !loss.is_incomplete)
		buf_printf(to, "%s%llu delayed or recurring message%s, which may be newer than the backup",
			loss.msgs || loss.dead_letters ? ", and " : "", (unsigned long long)loss.scheduled,
			loss.scheduled == 1 ? "" : "s");
	buf_append_str(to, ": save it first with `thebes backup` to another place");
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the server fix the state of streams, which are then received one by one. While the tasks of a group are held, no
 * message moves between its streams, so their states fit together although each has a moment of its own.
 *
 *   hold all ─> wait until the flows have finished their batches ─> cut all ─> release all */
#include "backup.h"

#include "thebes/backup_control.h"

enum { SAVE_WINDOW_BYTES = 4 * 1024 * 1024, SAVE_CHUNK_BYTES = 128 * 1024 };
#define SETTLE_WAIT_NS SECONDS(3) /* the server's two, and the way */

/* The subject comes from the server, and becomes part of a line of the protocol. */
static bool control_add(struct transfer *t, const char *subject)
{
	if (!*subject) return true;
	if (!subject_is_literal(slice_of_str(subject))) return transfer_fail(t, "the server's answer is invalid");
	json_field_set(t->controls, subject, json_true());
	return true;
}

static void control_release(struct transfer *t, const char *subject)
{
	if (json_object_del(t->controls, subject) == 0) control_send(t, subject, BACKUP_RELEASE);
}

void stream_job_release(struct transfer *t, struct stream_job *j)
{
	control_release(t, buf_str(&j->hold));
	control_release(t, json_get_text(j->snapshot, BACKUP_CONTROL_KEY));
	(void)nats_conn_write(t->conn); /* the next wait reports a failure */
	buf_clear(&j->hold);
	json_decref(j->snapshot);
	j->snapshot = NULL;
}

bool stream_cut(struct transfer *t, struct stream_job *j)
{
	(void)snprintf(j->deliver, sizeof j->deliver, "%s.backup.%llu", t->conn->inbox,
		(unsigned long long)++t->subject_count);
	json_t *body = json_pack("{s:s,s:i,s:I,s:I,s:b}", "deliver_subject", j->deliver, "window_size",
		SAVE_WINDOW_BYTES, "chunk_size",
		(json_int_t)u64_min(SAVE_CHUNK_BYTES, (uint64_t)t->conn->info.max_payload), "thebes_saved_through",
		(json_int_t)u64_min(stream_saved_through(j->base), INT64_MAX), "thebes_deferred", true);
	j->snapshot = api_try(t->conn, t->options, body, &t->failure, "STREAM.SNAPSHOT.%s", stream_job_name(j));
	if (json_get_flag(j->snapshot, "thebes_store_encrypted")) t->is_store_encrypted = true;
	return j->snapshot && control_add(t, json_get_text(j->snapshot, BACKUP_CONTROL_KEY)) &&
	       backup_check_encryption(t);
}

/* ---- holds ---- */

static bool hold_begin(struct transfer *t, struct stream_job *j)
{
	if (!json_get_flag(j->info, "has_tasks")) return true;
	json_t *answer = api_try(t->conn, t->options, json_pack("{s:b}", "thebes_hold", true), &t->failure,
		"STREAM.SNAPSHOT.%s", stream_job_name(j));
	bool is_held = answer && control_add(t, json_get_text(answer, BACKUP_CONTROL_KEY));
	if (is_held) buf_append_str(&j->hold, json_get_text(answer, BACKUP_CONTROL_KEY));
	json_decref(answer);
	return is_held;
}

/* Returns false unless the hold has lasted until now. */
static bool hold_request(struct transfer *t, struct stream_job *j, const char *verb)
{
	if (j->hold.n == 0) return true;
	struct options patient = *t->options;
	patient.timeout_ns += SETTLE_WAIT_NS;
	json_t *answer = api_try(t->conn, &patient, NULL, &t->failure, "%s.%s", buf_str(&j->hold), verb);
	bool is_intact = json_get_flag(answer, "is_intact");
	if (answer && !is_intact) {
		(void)transfer_fail(t, "its leader has changed");
		t->failure.code = API_UNAVAILABLE;
	}
	json_decref(answer);
	return is_intact;
}

static bool hold_settle(struct transfer *t, struct stream_job *j) { return hold_request(t, j, BACKUP_SETTLE); }

static bool hold_release(struct transfer *t, struct stream_job *j)
{
	if (!hold_request(t, j, BACKUP_RELEASE)) return false;
	(void)json_object_del(t->controls, buf_str(&j->hold));
	buf_clear(&j->hold);
	return true;
}

/* ---- a group ---- */

struct stream_job *streams_cut(struct transfer *t, struct stream_job *jobs, size_t count)
{
	static bool (*const steps[])(
		struct transfer *, struct stream_job *) = { hold_begin, hold_settle, stream_cut, hold_release };
	for (size_t step = 0; count > 1 && step < COUNT_OF(steps); step++) {
		for (struct stream_job *j = jobs; j < jobs + count; j++) {
			if (j->is_given_up) continue;
			transfer_keep_alive(t);
			t->failure.code = 0;
			if (steps[step](t, j)) continue;
			for (size_t i = 0; i < count; i++) stream_job_release(t, &jobs[i]);
			return j;
		}
	}
	return NULL;
}

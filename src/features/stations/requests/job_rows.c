/* SPDX-License-Identifier: Apache-2.0 */
/* The members of a job that come from its message or from its finished record. */
#include <jansson.h>

#include "requests/jobs.h"
#include "thebes/json_writer.h"
#include "thebes/message_json.h"
#include "thebes/priorities.h"
#include "thebes/station_partitions.h"
#include "thebes/stream/job_ids.h"

enum { NAME_BYTES_MAX = 128 }; /* a longer message id or key is left out */

/* ---- messages ---- */

struct slice job_id_of_msg(const struct stream *s, const struct stream_msg *m)
{
	const struct slice id = stream_config_has_job_ids(stream_config(s)) ? header_job_id(m->header) : SLICE_NULL;
	return job_id_problem(id) ? SLICE_NULL : id;
}

void job_put_origin(struct buf *b, const struct stream *s, const struct stream_msg *m)
{
	const struct stream_config *config = stream_config(s);
	json_put_u64(b, "seq", m->seq);
	json_put_u64(b, "first_seq", finished_job_of_msg(s, m).first_seq);
	json_put_time(b, "stored", m->time_ns);
	if (config->stages.has_priorities) json_put_u64(b, "priority", priority_of_subject(config->name, m->subject));
}

void job_put_name(struct buf *b, struct slice name)
{
	if (name.n) json_put_text(b, "job_name", name);
}

void job_put_content(struct buf *b, const struct stream *s, const struct stream_msg *m, size_t payload_bytes_max)
{
	const struct slice job_id = job_id_of_msg(s, m),
			   message_id = m->header.n ? stream_msg_id(m->header) : SLICE_NULL;
	const struct slice key = partition_msg_of(m->header, SLICE_NULL).key;
	if (job_id.n) json_put_text(b, "job_id", job_id);
	job_put_name(b, header_job_name(m->header));
	if (message_id.n && message_id.n <= NAME_BYTES_MAX) json_put_text(b, "id", message_id);
	if (key.n && key.n <= NAME_BYTES_MAX) json_put_text(b, "key", key);
	json_put_payload(b, m->payload, m->payload.n, payload_bytes_max);
}

/* ---- finished records ---- */

void job_put_outcome(struct buf *b, const struct finished_job *job)
{
	json_put_str(b, "state", job_outcome_name(job->outcome));
	json_put_u64(b, "seq", job->last_seq);
	json_put_u64(b, "first_seq", job->first_seq);
	json_put_u64(b, "deliveries", job->attempts);
	if (job->stored_ns) json_put_time(b, "stored", job->stored_ns);
	if (job->started_ns) json_put_time(b, "last_delivery", job->started_ns);
	json_put_time(b, "finished", job->finished_ns);
}

/* Returns true if clients' parsers take the value, some levels deep. One value that they refuse would otherwise make a
 * whole list unreadable. */
static bool value_can_be_embedded(struct slice value)
{
	struct buf nested = { 0 };
	buf_printf(&nested, "[[[[[[[[%.*s]]]]]]]]", SLICE_FMT(value));
	json_t *strict = json_loadb((const char *)nested.p, nested.n, 0, NULL);
	json_t *as_reply = strict ? js_json_load_reply(buf_slice(&nested)) : NULL;
	const bool can_be = as_reply != NULL;
	json_decref(strict);
	json_decref(as_reply);
	buf_deinit(&nested);
	return can_be;
}

void job_put_result(struct buf *b, const struct finished_job *job, size_t result_bytes_max)
{
	if (job->id.n) json_put_text(b, "job_id", job->id);
	job_put_name(b, job->name);
	if (job->is_result_dropped) json_put_bool(b, "result_dropped", true);
	if (job->result.n) json_put_u64(b, "result_size", job->result.n);
	if (job->result.n == 0 || job->result.n > result_bytes_max) return;
	if (value_can_be_embedded(job->result))
		json_put_raw(b, "result", job->result);
	else
		json_put_text(b, "result_text", job->result);
}

/* ---- progress ---- */

/* Text such as `1,2` is valid between brackets, so it has to be valid by itself too. */
void job_put_progress(struct buf *b, const struct job_status *job)
{
	if (job->progress.n == 0) return;
	if (result_is_valid(job->progress) && value_can_be_embedded(job->progress))
		json_put_raw(b, "progress", job->progress);
	else
		json_put_text(b, "progress", job->progress);
}

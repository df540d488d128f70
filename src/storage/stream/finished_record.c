/* SPDX-License-Identifier: Apache-2.0 */
/* The payload of a finished job's record, and the result in an ack.
 *
 *   first sequence u64 | last sequence u64 | stored i64 | started i64 | attempts u32 | outcome u8 | flags u8 | id n u16 |
 *   id | result
 *
 * The name of the job is in the header of the record. A list has, for each job: size u32 | payload | name n u8 | name. */
#include "stream_internal.h"

#include <jansson.h>

#include "thebes/stream/schedules.h"
#include "thebes/wire.h"

enum { PAYLOAD_HEAD_BYTES = 40, FLAG_RESULT_DROPPED = 1 };
static_assert(FINISHED_BARE_BYTES == RECORD_HEAD_BYTES + sizeof "$THEBES.FINISHED" - 1 + PAYLOAD_HEAD_BYTES);

void finished_job_append(struct buf *list, const struct finished_job *job)
{
	ASSERT(job->id.n <= JOB_ID_BYTES_MAX && job->name.n <= JOB_NAME_BYTES_MAX && job->result.n <= RESULT_BYTES_MAX);
	buf_append_le32(list, (uint32_t)(PAYLOAD_HEAD_BYTES + job->id.n + job->result.n));
	uint8_t *p = buf_reserve(list, PAYLOAD_HEAD_BYTES);
	le64_put(p, job->first_seq);
	le64_put(p + 8, job->last_seq);
	le64_put(p + 16, (uint64_t)job->stored_ns);
	le64_put(p + 24, (uint64_t)job->started_ns);
	le32_put(p + 32, job->attempts);
	p[36] = (uint8_t)job->outcome;
	p[37] = job->is_result_dropped ? FLAG_RESULT_DROPPED : 0;
	le16_put(p + 38, (uint16_t)job->id.n);
	list->n += PAYLOAD_HEAD_BYTES;
	if (job->id.n) buf_append_slice(list, job->id);
	if (job->result.n) buf_append_slice(list, job->result);
	buf_append_byte(list, (uint8_t)job->name.n);
	if (job->name.n) buf_append_slice(list, job->name);
}

struct slice finished_list_take(struct slice *list, struct slice *name)
{
	const struct slice payload = slice_of(list->p + 4, le32_get(list->p));
	*name = slice_of(payload.p + payload.n + 1, payload.p[payload.n]);
	*list = slice_from(*list, 4 + payload.n + 1 + name->n);
	return payload;
}

bool finished_payload_parse(struct slice payload, struct finished_job *out)
{
	const uint8_t *p = payload.p;
	if (payload.n < PAYLOAD_HEAD_BYTES || p[36] >= OUTCOME_COUNT) return false;
	const size_t id_n = le16_get(p + 38);
	if (id_n > JOB_ID_BYTES_MAX || id_n > payload.n - PAYLOAD_HEAD_BYTES) return false;

	*out = (struct finished_job) { .first_seq = le64_get(p),
		.last_seq = le64_get(p + 8),
		.stored_ns = (int64_t)le64_get(p + 16),
		.started_ns = (int64_t)le64_get(p + 24),
		.attempts = le32_get(p + 32),
		.outcome = (enum job_outcome)p[36],
		.is_result_dropped = (p[37] & FLAG_RESULT_DROPPED) != 0,
		.id = slice_of(p + PAYLOAD_HEAD_BYTES, id_n),
		.result = slice_from(payload, PAYLOAD_HEAD_BYTES + id_n) };
	return out->first_seq > 0 && out->first_seq <= out->last_seq && out->result.n <= RESULT_BYTES_MAX;
}

/* A client's delayed message may have the subject too, but it has a delay. */
bool finished_job_parse(const struct stream_msg *m, struct finished_job *out)
{
	if (!slice_eq(m->subject, FINISHED_SUBJECT) || (m->header.n && header_has_delay(m->header))) return false;
	if (!finished_payload_parse(m->payload, out)) return false;
	out->finished_ns = m->time_ns;
	out->name = header_job_name(m->header);
	return out->last_seq < m->seq;
}

struct finished_job finished_job_of_msg(const struct stream *s, const struct stream_msg *m)
{
	struct finished_job job = { .first_seq = m->seq, .last_seq = m->seq, .stored_ns = m->time_ns };
	if (m->header.n == 0) return job;

	const uint64_t waiting_seq = machine_waiting_seq(&s->machine, m);
	const struct slice id = stream_has_job_id(s, m->seq) ? header_job_id(m->header) : SLICE_NULL;
	if (waiting_seq) job.first_seq = waiting_seq;
	if (id.n <= JOB_ID_BYTES_MAX) job.id = id;
	job.name = header_job_name(m->header);
	return job;
}

bool result_is_valid(struct slice result)
{
	const size_t flags = JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL | JSON_ALLOW_NUL;
	if (result.n == 0 || result.n > RESULT_BYTES_MAX) return false;
	json_t *value = json_loadb((const char *)result.p, result.n, flags, NULL);
	const bool is_json = value != NULL;
	json_decref(value);
	return is_json;
}

/* A result that the leader would drop is replaced with a short one that it drops too. */
void result_header_relay(struct buf *to, struct slice header)
{
	const struct slice result = header.n ? header_get_in_any_case(header, SLICE(RESULT_HEADER)) : SLICE_NULL;
	if (result.n == 0) return;
	if (result.n > RESULT_BYTES_MAX || !header_append(to, SLICE(RESULT_HEADER), result))
		(void)header_append(to, SLICE(RESULT_HEADER), SLICE("dropped"));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The consumers' part of finished jobs (thebes/stream/finished.h). A pending message collects its record: the id at the
 * delivery or by ack_lookup.c, the result at the ack. It keeps both until the ack is applied, so that a refused proposal
 * is repeated with them. */
#include "delivery/acks.h"
#include "delivery/lifecycle.h"

#include "thebes/consumer_queue.h"
#include "thebes/own_headers.h"
#include "thebes/stream/reserve.h"

#define RECORDING_GROUP SLICE("workers") /* the group of `thebes queue add` */

/* ---- the group whose acks count ---- */

static const struct consumer *consumers_recording_group(const struct consumers *consumers)
{
	const struct consumer *oldest = map_get(&consumers->by_name, RECORDING_GROUP);
	if (oldest && consumer_is_group(oldest)) return oldest;

	oldest = NULL;
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		const bool can_record = consumer_is_group(c) && c->config.ack_policy != ACK_NONE;
		if (can_record && (!oldest || c->created_ns < oldest->created_ns)) oldest = c;
	}
	return oldest;
}

bool consumer_records_outcomes(const struct consumer *c)
{
	if (!stream_keeps_finished(c->set->stream)) return false;
	return slice_eq(c->name, RECORDING_GROUP) ? consumer_is_group(c) : consumers_recording_group(c->set) == c;
}

/* ---- collecting ---- */

static struct finished_job pending_finished_job(const struct pending *p)
{
	const struct completion *k = p->completion;
	return (struct finished_job) { .outcome = OUTCOME_COMPLETED,
		.first_seq = k && k->first_seq ? k->first_seq : p->sseq,
		.last_seq = p->sseq,
		.attempts = (uint32_t)u64_max(p->count, k ? k->attempts : 1),
		.stored_ns = p->stored_ns,
		.started_ns = p->time_ns,
		.id = k ? slice_of(k->text, k->id_n) : SLICE_NULL,
		.name = k ? slice_of(k->text + k->id_n, k->name_n) : SLICE_NULL,
		.result = k ? slice_of(k->text + k->id_n + k->name_n, k->result_n) : SLICE_NULL,
		.is_result_dropped = k && k->is_result_dropped };
}

/* The slices of `job` may point into the former completion. */
static void pending_set_completion(struct pending *p, const struct finished_job *job)
{
	struct completion *k = mem_alloc(sizeof *k + job->id.n + job->name.n + job->result.n);
	*k = (struct completion) { .first_seq = job->first_seq,
		.attempts = job->attempts,
		.result_n = (uint32_t)job->result.n,
		.id_n = (uint16_t)job->id.n,
		.name_n = (uint8_t)job->name.n,
		.is_result_dropped = job->is_result_dropped };
	if (job->id.n) memcpy(k->text, job->id.p, job->id.n);
	if (job->name.n) memcpy(k->text + job->id.n, job->name.p, job->name.n);
	if (job->result.n) memcpy(k->text + job->id.n + job->name.n, job->result.p, job->result.n);

	consumer_release(p->consumer, pending_completion_bytes(p));
	mem_free(p->completion);
	p->completion = k;
	consumer_charge(p->consumer, pending_completion_bytes(p));
}

void pending_forget_completion(struct pending *p)
{
	consumer_release(p->consumer, pending_completion_bytes(p));
	mem_free(p->completion);
	p->completion = NULL;
	p->knows_job = p->completes = false;
}

void pending_note_job(struct pending *p, const struct stream_msg *m)
{
	if (p->knows_job || !(p->completes || consumer_records_outcomes(p->consumer))) return;
	const struct finished_job of_msg = finished_job_of_msg(p->consumer->set->stream, m);
	p->knows_job = true;
	p->stored_ns = m->time_ns;
	if (of_msg.id.n == 0 && of_msg.name.n == 0 && of_msg.first_seq == p->sseq) return;

	struct finished_job job = pending_finished_job(p);
	job.first_seq = of_msg.first_seq;
	job.id = of_msg.id;
	job.name = of_msg.name;
	job.attempts = p->completes ? job.attempts : 1; /* a release lowers the count again */
	pending_set_completion(p, &job);
}

void pending_complete(struct pending *p, struct slice header)
{
	const struct slice result = header.n ? header_get_in_any_case(header, SLICE(RESULT_HEADER)) : SLICE_NULL;
	ASSERT(!pending_is_ending(p));
	p->completes = true;
	if (result.n == 0) return;

	struct finished_job job = pending_finished_job(p);
	job.is_result_dropped = !result_is_valid(result) || !consumer_has_room(p->consumer, result.n);
	job.result = job.is_result_dropped ? SLICE_NULL : result;
	if (job.is_result_dropped) diag_count(p->consumer->set->diag, COUNTER_job_results_dropped);
	pending_set_completion(p, &job);
}

struct pending *consumer_reopen_failed(struct consumer *c, uint64_t sseq, uint64_t cseq)
{
	struct pending *p = pending_find(c, sseq);
	if (p) { /* the record of its failure may be in flight; that of the ack then removes the dead letter */
		pending_reopen(p);
		return p;
	}
	if (!consumer_has_taken(c, sseq)) return NULL; /* its record would move the position */

	p = pending_add(c, sseq, u64_min(u64_max(cseq, 1), c->leader.sent_cseq), 1, 0);
	struct finished_job job = pending_finished_job(p);
	job.attempts = (uint32_t)u64_max(consumer_dead_letter(c, sseq)->deliveries, 1);
	pending_set_completion(p, &job);
	return p;
}

/* ---- the record ---- */

static bool pending_has_outcome(const struct pending *p)
{
	return p->completes && p->knows_job && pending_is_ending(p) && p->ending == ENDING_ACKED && !p->failure;
}

size_t pending_outcome_bytes(const struct pending *p)
{
	const struct completion *k = p->completion;
	return pending_has_outcome(p) ? finished_job_bytes_max(k ? k->id_n : 0, k ? k->name_n : 0, k ? k->result_n : 0)
				      : 0;
}

/* The record is admitted like its ack, so on a full disk it must be small. */
void pending_append_outcome(struct buf *list, const struct pending *p)
{
	struct stream *stream = p->consumer->set->stream;
	if (!pending_has_outcome(p) || !stream_keeps_finished(stream)) return;

	struct finished_job job = pending_finished_job(p);
	if (job.result.n && stream_needs_reserve(stream)) {
		job.result = SLICE_NULL;
		job.is_result_dropped = true;
		diag_count(p->consumer->set->diag, COUNTER_job_results_dropped);
	}
	finished_job_append(list, &job);
}

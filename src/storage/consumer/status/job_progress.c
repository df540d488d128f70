/* SPDX-License-Identifier: Apache-2.0 */
/* The progress that a worker sends with a heartbeat. It may change many times a second, so it is not replicated: the
 * leader keeps the last value with the pending message, and a worker repeats it for a new leader. */
#include "status/status.h"

#include "thebes/lease_header.h"
#include "thebes/own_headers.h"

size_t pending_progress_bytes(const struct pending *p)
{
	return p->progress ? sizeof *p->progress + p->progress->n : 0;
}

void pending_set_progress(struct pending *p, struct slice header)
{
	const struct slice value = header_get_in_any_case(header, SLICE(PROGRESS_HEADER));
	struct consumer *c = p->consumer;
	if (value.n == 0) return;
	if (value.n > PROGRESS_BYTES_MAX || !consumer_has_room(c, value.n)) {
		diag_count(c->set->diag, COUNTER_job_progress_dropped);
		return;
	}

	consumer_release(c, pending_progress_bytes(p));
	p->progress = mem_realloc(p->progress, sizeof *p->progress + value.n);
	*p->progress = (struct reported_progress) { .cseq = p->lease_cseq, .count = p->count, .n = (uint16_t)value.n };
	memcpy(p->progress->text, value.p, value.n);
	consumer_charge(c, pending_progress_bytes(p));
}

void pending_forget_progress(struct pending *p)
{
	if (!p->progress) return;
	consumer_release(p->consumer, pending_progress_bytes(p));
	mem_free(p->progress);
	p->progress = nullptr;
}

struct slice pending_progress(const struct pending *p)
{
	const struct reported_progress *r = p->progress;
	const bool is_current = r && p->state == JOB_RUNNING && r->cseq == p->lease_cseq && r->count == p->count;
	return is_current ? slice_of(r->text, r->n) : SLICE_NULL;
}

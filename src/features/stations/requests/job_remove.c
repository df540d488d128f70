/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.JOB.REMOVE: removes the record of a finished job of a stream. */
#include <jansson.h>

#include "requests/jobs.h"
#include "thebes/api_handlers.h"
#include "thebes/json_writer.h"
#include "thebes/stream/cancel.h"

struct job_removal {
	struct api_extension extension;
	struct job_name name;
};

static void job_removal_free(struct api_extension *x)
{
	struct job_removal *removal = CONTAINER_OF(x, struct job_removal, extension);
	job_name_deinit(&removal->name);
	mem_free(removal);
}

static void job_removal_answer(struct api_request *r, const char *outcome, bool is_removed)
{
	struct buf b = { 0 };
	json_put_str(&b, "outcome", outcome);
	if (r->seq) json_put_u64(&b, "seq", r->seq);
	json_put_bool(&b, "removed", is_removed);
	api_answer(r, &b);
}

static void job_removal_applied(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	if (q->result == OK)
		job_removal_answer(r, "removed", true);
	else
		api_refuse_err(r, q->result);
}

static void job_removal_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	if (q->result != OK || r->api->closing) {
		api_refuse(r, JS_UNAVAILABLE, NULL);
		return;
	}
	struct station *s = api_station(r);
	if (!s || !job_may_be_removed(r, s)) return;

	struct stream *stream = station_stream(s);
	const struct job_name *name = &CONTAINER_OF(r->extension, struct job_removal, extension)->name;
	ASSERT(job_name_count(name) == 1 && name->message_id.n == 0);
	const uint64_t seq = job_name_find(name, stream);
	const struct finished_entry *finished = seq ? stream_finished_find(stream, seq) : NULL;
	if (finished && finished->seq != name->seq) {
		r->seq = finished->last_seq;
		r->stream_req = (struct stream_req) { .done = job_removal_applied };
		const enum err e = stream_remove_finished(stream, finished->seq, &r->stream_req);
		station_mark_dirty(s);
		if (e != OK) api_refuse_err(r, e);
	} else {
		r->seq = job_is_stored(stream, seq) || (seq && stream_job_is_changing(stream, seq)) ? seq : 0;
		job_name_settle_miss(r, name);
		job_removal_answer(r, r->seq ? "unfinished" : "unknown", false);
	}
}

void api_job_remove(struct api_request *r)
{
	struct job_removal *removal = NEW(struct job_removal);
	json_t *root;
	removal->extension.free = job_removal_free;
	r->extension = &removal->extension;
	if (!job_name_read(r, &removal->name, NULL, 0, &root)) return;
	json_decref(root);
	if (job_name_count(&removal->name) != 1 || removal->name.message_id.n) {
		api_refuse(r, JS_STATION_REQUEST, "give either job_id or seq");
		return;
	}
	struct station *s = api_station(r);
	if (s) api_after_sync(r, s, job_removal_synced);
}

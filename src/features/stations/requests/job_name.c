/* SPDX-License-Identifier: Apache-2.0 */
/* How a request names a job, and the checks that the requests about one job share. */
#include <jansson.h>

#include "requests/jobs.h"
#include "thebes/stream/cancel.h"
#include "thebes/stream/job_ids.h"
#include "thebes/stream/sources.h"

bool job_name_read(
	struct api_request *r, struct job_name *name, const struct js_param *params, size_t count, json_t **root)
{
	struct slice job_id = SLICE_NULL, message_id = SLICE_NULL;
	const struct js_param own[] = { { "job_id", JS_TEXT, &job_id }, { "id", JS_TEXT, &message_id },
		{ "seq", JS_U64, &name->seq }, { "without_id", JS_BOOL, &name->is_without_id } };
	if (!api_body(r, params, count, root)) return false;
	if (*root && !js_json_params(*root, own, COUNT_OF(own), &r->error)) {
		json_decref(*root);
		api_fail(r);
		return false;
	}
	buf_append_slice(&name->job_id, job_id);
	buf_append_slice(&name->message_id, message_id);
	return true;
}

void job_name_deinit(struct job_name *name)
{
	buf_deinit(&name->job_id);
	buf_deinit(&name->message_id);
}

unsigned job_name_count(const struct job_name *name)
{
	return (unsigned)((name->job_id.n != 0) + (name->message_id.n != 0) + (name->seq != 0));
}

bool job_is_stored(const struct stream *s, uint64_t seq)
{
	const struct finished_entry *finished = stream_finished_find(s, seq);
	return seq && stream_next_stored(s, seq) == seq && !(finished && finished->seq == seq);
}

/* A message id keeps its meaning while its message is there. */
static uint64_t message_id_find(const struct stream *s, struct slice id)
{
	const uint64_t seq = stream_find_job(s, id);
	if (seq && (job_is_stored(s, seq) || stream_job_is_changing(s, seq))) return seq;
	const uint64_t by_job_id = stream_find_job_id(s, id).seq;
	return by_job_id ? by_job_id : seq;
}

uint64_t job_name_find(const struct job_name *name, const struct stream *s)
{
	if (name->job_id.n) return stream_find_job_id(s, buf_slice(&name->job_id)).seq;
	if (name->message_id.n) return message_id_find(s, buf_slice(&name->message_id));
	if (!name->is_without_id) return name->seq;

	const struct finished_entry *finished = stream_finished_find(s, name->seq);
	const bool has_id = stream_has_job_id(s, name->seq) || (finished && stream_has_job_id(s, finished->seq));
	return !has_id && (finished || job_is_stored(s, name->seq)) ? name->seq : 0;
}

void job_name_settle_miss(struct api_request *r, const struct job_name *name)
{
	if (name->job_id.n && r->seq == 0) r->change.is_settled = true;
}

const char *job_absence_doubt(const struct stream *s)
{
	if (stream_config(s)->is_restoring) return "the partition is being restored";
	if (stream_config(s)->frozen_settings) return "this region has only a copy of the partition, which may lag";
	return stream_doubt(s);
}

bool job_may_be_removed(struct api_request *r, const struct station *s)
{
	const struct stream_config *config = stream_config(station_stream(s));
	if (config->sealed)
		api_refuse(r, JS_STREAM_SEALED, NULL);
	else if (config->deny_delete)
		api_refuse(r, JS_STREAM_MSG_DELETE, "message delete not permitted");
	else if (config->frozen_settings)
		api_refuse(r, JS_REGION_READ_ONLY, NULL);
	else if (config->is_restoring)
		api_refuse(r, JS_UNAVAILABLE, NULL);
	else
		return api_may_change(r, s);
	return false;
}

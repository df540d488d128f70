/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/job_reply.h"

#include "thebes/js_json.h"
#include "thebes/json_verbatim.h"

static const char *const job_worker_members[] = { "result", "progress", nullptr };

bool request_returns_jobs(struct slice subject)
{
	const struct slice api = SLICE("$JS.API.");
	if (slice_has_prefix(subject, api)) subject = slice_from(subject, api.n);
	return slice_eq(subject, SLICE("THEBES.STATION.JOB_GET")) || slice_eq(subject, SLICE("THEBES.STATION.JOBS")) ||
	       slice_has_prefix(subject, SLICE("THEBES.JOB.GET.")) ||
	       slice_has_prefix(subject, SLICE("THEBES.JOB.STATUS.")) ||
	       slice_has_prefix(subject, SLICE("THEBES.JOB.LIST."));
}

json_t *job_reply_load(struct slice text)
{
	struct buf quoted = {};
	json_quote_members(&quoted, text, job_worker_members);
	json_t *reply = js_json_load_reply(buf_slice(&quoted));
	buf_deinit(&quoted);
	return reply;
}

bool job_reply_append(struct buf *to, const json_t *reply, size_t flags)
{
	struct buf quoted = {};
	const bool is_printed = json_dump_append(&quoted, reply, flags);
	if (is_printed) json_unquote_members(to, buf_slice(&quoted), job_worker_members);
	buf_deinit(&quoted);
	return is_printed;
}

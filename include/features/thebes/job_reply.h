/* SPDX-License-Identifier: Apache-2.0 */
/* job_reply — parses and prints the replies that describe jobs, without changing a byte of what their workers have sent.
 * In a parsed reply, the members "result" and "progress" are strings with JSON text. Part of the module stations. */
#ifndef THEBES_JOB_REPLY_H
#define THEBES_JOB_REPLY_H

#include "thebes/json.h"

/* Takes the subject of a request, with or without `$JS.API.`. */
bool request_returns_jobs(struct slice subject);
json_t *job_reply_load(struct slice text); /* nullptr: it is invalid */
/* As json_dump_append, for such a reply or one of its jobs. */
bool job_reply_append(struct buf *to, const json_t *reply, size_t flags);

#endif

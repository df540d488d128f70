/* SPDX-License-Identifier: Apache-2.0 */
/* own_headers — the headers `Thebes-…` with which a publisher instructs the server (docs/use/headers.md). They may come
 * in any case. Each way in gives them the spelling of this table, so that all later code can compare names exactly.
 * Part of the wire module. */
#ifndef THEBES_OWN_HEADERS_H
#define THEBES_OWN_HEADERS_H

#include "thebes/base.h"

#define KEY_HEADER "Thebes-Key"
#define DELAY_HEADER "Thebes-Delay"
#define DELIVER_AT_HEADER "Thebes-Deliver-At"
#define PRIORITY_HEADER "Thebes-Priority"
#define CAUSE_HEADER "Thebes-Cause"
#define JOB_ID_HEADER "Thebes-Job-Id"
#define JOB_NAME_HEADER "Thebes-Job-Name"
#define IF_EXISTS_HEADER "Thebes-If-Exists"
#define ORIGINAL_JOB_ID_HEADER "Thebes-Original-Job-Id" /* set by the server: the job id in a copy of a message */
#define DELAYED_HEADER "Thebes-Delayed" /* set by the server: the sequence that a delayed message had before it fired */

struct own_header {
	const char *name;
	const char *field;    /* the REST parameter, and the member of a message in a batch; NULL: there is none */
	bool is_timing;       /* a message has at most one such header */
	bool is_for_one_only; /* a REST batch cannot give it to all its messages */
};
extern const struct own_header own_headers[]; /* ends with a NULL name */

const struct own_header *own_header_find(struct slice name); /* in any case; NULL */
/* Returns the spelling of the table, or else `name`. */
struct slice header_name_normal(struct slice name);
/* Returns a publisher's block without the headers that only the server sets, and with the spelling of the table.
 * If that differs from `block`, it is built in the empty `out`. */
struct slice header_normalize(struct slice block, struct buf *out);
/* Like header_get, for a name that a user has chosen: also finds it in the spelling of the table. */
struct slice header_get_stored(struct slice block, struct slice name);
struct slice header_get_in_any_case(struct slice block, struct slice name);

enum { JOB_ID_BYTES_MAX = 256 };
struct slice header_job_id(struct slice block); /* of a normalized block; empty: it has none */
/* Returns why the text is no job id, as the end of a sentence about the id; NULL if it is one. */
const char *job_id_problem(struct slice id);

enum { JOB_NAME_BYTES_MAX = 128 };
struct slice header_job_name(struct slice block); /* of a normalized block; empty: it has none, or a longer one */

/* What to do if an unfinished job has the id. An empty value is IF_EXISTS_FAIL. */
enum if_exists { IF_EXISTS_FAIL, IF_EXISTS_KEEP, IF_EXISTS_REPLACE, IF_EXISTS_INVALID };
enum if_exists if_exists_parse(struct slice value);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* recurring — the recurring jobs of a station (docs/internals/schedules.md#recurring-jobs). Its first partition stores and
 * fires them. Part of the station module. Loop thread only. */
#ifndef THEBES_RECURRING_H
#define THEBES_RECURRING_H

#include "thebes/auth_principal.h"
#include "thebes/js_error.h"

struct json_t; /* jansson's */
struct station;
struct stream_req;

enum {
	RECURRING_NAME_BYTES_MAX = 128,
	RECURRING_BYTES_MAX = 64 * 1024, /* of the payload, the headers and the key of one job */
	STATION_RECURRING_MAX = 500,     /* each may take an origin of each partition */
	STATION_RECURRING_BYTES_MAX = 4 * 1024 * 1024,
};
#define RECURRING_NAME_HEADER "Thebes-Schedule"
#define RECURRING_DUE_HEADER "Thebes-Scheduled-For"

/* ---- definitions; pure functions ---- */

const char *recurring_name_problem(const char *name); /* NULL: it is valid. No name looks like a sequence */
/* Checks the members name, cron, time_zone, payload, encoding, headers, key and overlap. Returns a copy in which equal definitions are
 * equal, or NULL with *e set. */
must_check struct json_t *recurring_definition_new(const struct json_t *given, struct js_error *e);
void recurring_payload_set(struct json_t *definition, struct slice payload); /* as text, or else as base64 */
/* Returns the first value of the header Thebes-Job-Id; NULL: the definition has none. */
const struct json_t *recurring_given_job_id(const struct json_t *definition);
/* Appends the members for a list, from the payload of a job's record. `s` may be NULL. */
void recurring_record_print(struct buf *b, const struct station *s, struct slice record, bool with_content);

/* ---- on the leader of the first partition ---- */

/* Creates the job of that name, or replaces it. `r` completes when that is applied. Sets the members change ("created",
 * "changed" or "unchanged"), due and overlap of `outcome`. ERR_AGAIN: try again soon. ERR_INVALID with *e set. Errors of proposals. */
must_check enum err recurring_set(struct station *s, const struct json_t *definition, struct slice owner,
	struct stream_req *r, struct json_t *outcome, struct js_error *e);
/* Sets the sequence of the job's record, by which the caller can remove it in the same turn. ERR_AGAIN, ERR_NOT_FOUND. */
must_check enum err recurring_find(struct station *s, struct slice name, uint64_t *seq);
/* Returns why the job with this record cannot store its firing, or its next one; NULL if nothing is wrong. Borrowed until the turn ends. */
const char *recurring_problem(const struct station *s, uint64_t seq);

/* Returns the state of that job's owner, and sets *owner, which is borrowed like the problem. */
enum owner_state recurring_owner(const struct station *s, uint64_t seq, struct slice *owner);
typedef void recurring_owner_fn(void *arg, const char *name, struct slice owner, enum owner_state state);
void recurring_each_owner(const struct station *s, recurring_owner_fn *each, void *arg);

struct recurring_refusals {
	unsigned count;
	const char *name, *problem; /* of the first one; borrowed until the turn ends */
};
struct recurring_refusals recurring_refusals_of(const struct station *s);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* report — what the reports of the monitor share: parameters, pages of lists, and fields of JSON objects. */
#ifndef THEBES_MONITOR_REPORT_H
#define THEBES_MONITOR_REPORT_H

#include <jansson.h>

#include "thebes/monitor.h"

/* Returns the report, or NULL after a wrong parameter. May change out->status, which is 200. */
typedef json_t *report_fn(const struct monitor *m, const json_t *params, struct report *out);
report_fn report_varz, report_routez, report_healthz;

/* ---- parameters: a missing one is empty or false. Functions with `out` return false after writing an error to it ---- */

struct slice report_text(const json_t *params, const char *name);
must_check bool report_flag(const json_t *params, const char *name, bool *value, struct report *out);

struct report_page {
	uint64_t offset, limit, total;
};
must_check bool report_page_init(struct report_page *page, const json_t *params, struct report *out);
/* Counts the next entry of the list, and returns true if it is on the page. */
bool report_page_takes(struct report_page *page);

/* ---- fields ---- */

/* Bytes that are not UTF-8 become U+FFFD. */
void put_text(json_t *o, const char *key, struct slice text);
void put_str(json_t *o, const char *key, const char *s);
void put_u64(json_t *o, const char *key, uint64_t v);
void put_i64(json_t *o, const char *key, int64_t v);
void put_time(json_t *o, const char *key, int64_t unix_ns);
/* "1d2h3m4s", as nats-server prints an uptime. */
void put_uptime(json_t *o, const char *key, int64_t ns);

/* ---- problems.c ---- */

/* A stream or consumer that does not work, or another problem of this node. */
struct problem {
	enum {
		PROBLEM_CONNECTION,
		PROBLEM_REQUEST,
		PROBLEM_JETSTREAM,
		PROBLEM_ACCOUNT,
		PROBLEM_STREAM,
		PROBLEM_CONSUMER
	} kind;
	bool is_unknown;                        /* it was requested by name and does not exist */
	struct slice account, stream, consumer; /* empty if the problem does not concern one */
	const char *text;                       /* all borrowed for the call */
};
typedef void problem_fn(void *to, const struct problem *p);
struct problem_scope { /* the objects to check; empty: all */
	struct slice account, stream, consumer;
	bool is_meta_only; /* only the catalogue of streams */
	bool is_readiness; /* only what keeps this node from serving clients, or ends if one waits for it */
};
/* Calls `each` for every problem of JetStream, which must be open. */
void problems_each(const struct monitor *m, const struct problem_scope *scope, problem_fn *each, void *to);

#endif

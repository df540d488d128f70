/* SPDX-License-Identifier: Apache-2.0 */
/* report — what the reports of the monitor share: parameters, pages of lists, and fields of JSON objects. */
#ifndef THEBES_MONITOR_REPORT_H
#define THEBES_MONITOR_REPORT_H

#include "thebes/json.h"
#include "thebes/json_writer.h"
#include "thebes/monitor.h"

/* Returns the report. Returns NULL after a wrong parameter (report_refuse), or for a long report, which sets out->rest. May
 * change out->status, which is 200. `params` stays valid until the report is complete. */
typedef json_t *report_fn(const struct monitor *m, const json_t *params, struct report *out);
#define REPORT(name, function, layout, requesters, size) report_fn function;
#include "reports.def"
#undef REPORT

/* Between two steps anything may change, and JetStream may close: keep names and ids, not pointers. */
struct report_rest {
	/* Appends a small part to out->body, of whole strings. Returns false when the report is complete. */
	bool (*step)(struct report_rest *rest, const struct monitor *m, struct report *out);
	void (*free)(struct report_rest *rest);
	bool is_waiting; /* set by a step that can do nothing now: the next one follows after a pause */
};

struct report_row {
	const char *name;
	report_fn *make;
	enum { REPORT_COMPACT, REPORT_INDENTED, REPORT_TEXT } layout;
	enum { REPORT_NODES, REPORT_PUBLIC } requesters;
	enum { REPORT_SMALL, REPORT_LARGE } size;
	bool shows_inboxes; /* it is about the requester; all other reports hide the tokens of inboxes */
};
const struct report_row *report_row_find(struct slice name); /* in any case; NULL */
void report_begin(const struct monitor *m, const struct report_row *row, const json_t *params, struct report *out);
void report_step(const struct monitor *m, struct report *out); /* frees out->rest after its last step */
/* Replaces the body by a sentence. Returns false. */
bool report_refuse(struct report *out, unsigned status, const char *format, ...) printf_like(3, 4);
void report_abandon(struct report *out, unsigned status, const char *why); /* the same between two steps */

/* ---- long reports: these take over their JSON value, and append it as json_writer.h does ---- */

json_t *report_head(const struct monitor *m); /* returns an object with server_id and now */
void json_append(struct buf *to, json_t *value);
void report_item(struct report *out, json_t *value);
void report_begin_object(struct report *out, json_t *members); /* leaves the object open */
/* Leaves the object open, and the list `key` in it. */
void report_open(struct report *out, json_t *members, const char *key);
void report_close(struct report *out, json_t *members /* that follow the list; may be NULL */);

/* ---- parameters: a missing one is empty or false. Functions with `out` return false after writing an error to it ---- */

must_check bool report_flag(const json_t *params, const char *name, bool *value, struct report *out);

must_check bool report_number(const json_t *params, const char *name, uint64_t *value, struct report *out);
/* Reads `offset` and `limit` of a long report, whose limit has a default but no maximum. */
must_check bool report_range(const json_t *params, uint64_t *offset, uint64_t *limit, struct report *out);

struct report_page {
	uint64_t offset, limit, total;
};
must_check bool report_page_init(struct report_page *page, const json_t *params, struct report *out);
/* Counts the next entry of the list, and returns true if it is on the page. */
bool report_page_takes(struct report_page *page);

/* ---- fields ---- */

/* Bytes that are not UTF-8 become U+FFFD. */
json_t *text_to_json(struct slice text);
void put_text(json_t *o, const char *key, struct slice text);
void put_text_if_any(json_t *o, const char *key, struct slice text);
void put_true(json_t *o, const char *key, bool is_true); /* false is left out */
void put_str(json_t *o, const char *key, const char *s);
void put_u64(json_t *o, const char *key, uint64_t v);
void put_i64(json_t *o, const char *key, int64_t v);
void put_time(json_t *o, const char *key, int64_t unix_ns);
/* "1d2h3m4s", as nats-server prints an uptime. */
void put_uptime(json_t *o, const char *key, int64_t ns);

void put_duration(json_t *o, const char *key, int64_t ns);
void put_traffic(json_t *o, const char *key, uint64_t msgs, uint64_t bytes);

/* ---- parts that several reports have ---- */

void put_server_labels(json_t *o, const struct conf *c); /* tags and metadata */
void put_feature_flags(json_t *o);
void put_router_stats(json_t *o, const struct monitor *m, struct slice account /* empty: all */);
bool account_has_jetstream(const struct monitor *m, const struct account *a /* may be NULL */);
/* JetStream must be open for these three. */
json_t *jetstream_stats(const struct monitor *m);
json_t *varz_gateway(const struct monitor *m);
json_t *varz_leaf(const struct monitor *m);
/* Returns the server's limit for a kind of storage. Without one it returns what these streams have, plus what the disk can
 * take, because dashboards divide by it: memory storage is on the disk too. -1: the size of the disk is not known. */
int64_t storage_capacity(const struct monitor *m, enum stream_storage storage);
void put_jetstream_settings(json_t *o, const struct monitor *m);
void put_meta_cluster(json_t *o, const char *key, const struct monitor *m); /* nothing on a single node */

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

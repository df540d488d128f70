/* SPDX-License-Identifier: Apache-2.0 */
/* source_watch — the gaps and the lag of a source outside, on the leader of the flow's inbox. */
#ifndef THEBES_FLOW_SOURCE_WATCH_H
#define THEBES_FLOW_SOURCE_WATCH_H

#include "batch.h"

struct flow_run;

#define SOURCE_STAT_MAX ((int64_t)1 << 53) /* exact in JSON, and sums over all sources cannot overflow */

/* Appends the name of the source's origin in the inbox, and the subject of its position. Returns the number in both. */
uint64_t source_names_print(
	struct buf *origin, struct buf *position_subject, struct slice inbox, const struct flow_place *source);

/* Requests the last message of a subject, for source_watch_parse. Returns false if the call has not begun. */
must_check bool inbox_get_last(
	struct local_client *client, struct slice inbox, struct local_call *call, struct buf *subject);

/* ---- gaps.c ---- */

enum { SOURCE_GAPS_MAX = 8 };

/* A gap is open until a batch follows it. A source that connects again finds its open gaps again. */
struct source_gaps {
	uint64_t missed_count, open_missed_count;
	json_t *list;      /* owned: the last gaps, as {time_ns, count, reason}. A count of 0 is unknown */
	size_t open_count; /* at the end of the list */
	json_t *replaced;  /* owned: the open gaps of the connection before; may be NULL */
};
/* Takes what source_gaps_print has written; any other text gives no gaps. */
void source_gaps_init(struct source_gaps *g, struct slice text);
void source_gaps_deinit(struct source_gaps *g); /* also of a zeroed one */
void source_gaps_print(struct buf *b, const struct source_gaps *g);
/* As flow_source_missed. Returns false if exactly this gap was found before. */
bool source_gaps_add(struct source_gaps *g, uint64_t count, struct slice reason, bool is_first, int64_t now_ns);
void source_gaps_close(struct source_gaps *g);
int64_t source_gaps_last_ns(const struct source_gaps *g); /* 0: there is none */

/* ---- source_watch.c ---- */

enum { SOURCE_PROBES_MAX = 8 }; /* in progress on a node: each may be a process */

/* Read only for others than its file. */
struct source_watch {
	struct flow_run *run;           /* borrowed */
	const struct flow_place *place; /* borrowed from the run's definition */
	struct local_client client;     /* of the server, to which the inbox belongs */
	struct buf origin, position_subject, gaps_subject;
	struct source_gaps gaps; /* as they are stored */
	bool has_gaps;           /* they were read from the inbox */
	bool needs_gaps;         /* they are to be read again */
	struct source_lag lag;
	int64_t measured_ns;     /* wall clock; 0: never */
	int64_t behind_since_ns; /* wall clock: since when the lag has been large; 0: it is not */
	uint64_t lag_ends_ns;    /* after which the lag is unknown */
	uint64_t reported_ns;    /* when the source itself last reported its lag, or the watch began */
	uint64_t next_probe_ns;
	bool is_probing;
	struct flow_port_owner probe; /* has the rights of the flow's user */
	struct local_call call;
	struct io_timer timer;
};
struct source_watch *source_watch_new(struct flow_run *r, const struct flow_place *source);
void source_watch_free(struct source_watch *w); /* NULL allowed */
void source_watch_set_gaps(struct source_watch *w, struct slice stored);
void source_watch_reload_gaps(struct source_watch *w); /* a write of them has had no answer */
struct source_lag source_watch_lag(const struct source_watch *w);
void source_watch_print(struct buf *b, const struct source_watch *w, enum flow_detail detail); /* an item of an array */

/* Requests the inbox's last message with this subject. Returns false if nothing is sent. */
must_check bool source_watch_get(struct source_watch *w, struct local_call *call, struct buf *subject);
/* Appends the payload in the answer, and sets *seq; 0: there is no such message. Returns false if that is not known. */
must_check bool source_watch_parse(enum err result, const struct local_msg *answer, struct buf *payload, uint64_t *seq);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* diag — log lines, the trace ring, counters, histograms and failpoints. Everything is per node (struct diag by
 * value), and the only output is through the sink. diag_line, trace and counters are for the loop thread; a worker
 * passes its results to the loop in its job. */
#ifndef THEBES_DIAG_H
#define THEBES_DIAG_H

#include "thebes/base.h"

enum diag_level {
	DIAG_FATAL, /* FTL: the process ends */
	DIAG_ERROR, /* ERR: an operator must act */
	DIAG_WARN,  /* WRN: handled */
	DIAG_INFO,  /* INF: lifecycle */
	DIAG_DEBUG, /* DBG: the rest */
	DIAG_TRACE, /* TRC: protocol */
};

enum counter {
#define COUNTER(name, text) COUNTER_##name,
#include "thebes/counters.def"
#undef COUNTER
	COUNTER_COUNT
};
enum histogram_id {
#define HISTOGRAM(name, unit, text) HISTOGRAM_##name,
#include "thebes/histograms.def"
#undef HISTOGRAM
	HISTOGRAM_COUNT
};
enum fault {
#define FAULT(name, text) FAULT_##name,
#define BUG(name, text)
#include "thebes/fault.def"
#undef FAULT
#undef BUG
	FAULT_FIRST_BUG,
	FAULT_BEFORE_BUGS = FAULT_FIRST_BUG - 1,
#define FAULT(name, text)
#define BUG(name, text) FAULT_##name,
#include "thebes/fault.def"
#undef FAULT
#undef BUG
	FAULT_COUNT
};

/* Log-linear buckets (8 per power of two): value -> count, error at most 12.5 %. Values from 2^43 on share the last
 * bucket. */
enum { HISTOGRAM_BUCKETS = 8 * 41 };
struct histogram {
	uint64_t count, sum, max;
	uint64_t bucket[HISTOGRAM_BUCKETS];
};
void histogram_add(struct histogram *h, uint64_t value);
/* Returns the upper bound of the bucket with quantile q (0..1); 0 when empty. */
uint64_t histogram_quantile(const struct histogram *h, double q);
/* Returns the number of values below `bound`, exactly if that is a power of two. */
uint64_t histogram_count_below(const struct histogram *h, uint64_t bound);

/* A failpoint: off, once, every n-th time, or always. */
struct failpoint {
	uint32_t every, seen; /* every == 0: off; 1: always */
	bool once;
};

enum { DIAG_TRACE_RING = 1024 };
struct trace_record {
	uint64_t at_ns;
	const char *what; /* static string */
	uint64_t a, b, c;
};

/* Gets one complete line without newline; the level is for colour and syslog. */
typedef void diag_sink_fn(void *arg, enum diag_level level, const char *line, size_t n);

enum { DIAG_SELDOM_FORMATS = 16 };
struct diag {
	enum diag_level level;
	diag_sink_fn *sink;
	void *sink_arg;
	uint64_t counter[COUNTER_COUNT];
	struct histogram *histogram[HISTOGRAM_COUNT]; /* owned, allocated on first use */
	struct failpoint fault[FAULT_COUNT];
	struct trace_record *trace; /* owned, ring of DIAG_TRACE_RING */
	uint64_t trace_count;
	uint64_t now_ns; /* set by the node each turn: time stamp for the ring */
	struct diag_seldom {
		const char *format; /* static */
		uint64_t due_ns;
	} seldom[DIAG_SELDOM_FORMATS];
};
void diag_init(struct diag *d, enum diag_level level, diag_sink_fn *sink, void *arg);
void diag_deinit(struct diag *d);

/* Logs "module noun event, consequence", once, at the place with most information. Control characters, which can
 * only come from a client's text, are written as "\x0a". */
void diag_line(struct diag *d, enum diag_level level, const char *fmt, ...) printf_like(3, 4);
/* Logs a warning at most once in ten seconds for each format: for a limit that may be reached with every message. */
void diag_warn_seldom(struct diag *d, const char *fmt, ...) printf_like(2, 3);
static inline bool diag_is_on(const struct diag *d, enum diag_level level) { return level <= d->level; }

static inline void diag_count(struct diag *d, enum counter c) { d->counter[c]++; }
static inline void diag_add(struct diag *d, enum counter c, uint64_t n) { d->counter[c] += n; }
void diag_measure(struct diag *d, enum histogram_id id, uint64_t value);
static inline void diag_trace(struct diag *d, const char *what, uint64_t a, uint64_t b, uint64_t c)
{
	if (!d->trace) return;
	d->trace[d->trace_count++ % DIAG_TRACE_RING] = (struct trace_record) { d->now_ns, what, a, b, c };
}
/* Prints the ring, oldest first, to stderr; an assert_print_fn. */
void diag_trace_print(void *diag);

/* Returns true if the failpoint fires now. Costs one load when off. */
bool diag_fault_slow(struct diag *d, enum fault f);
static inline bool diag_fault(struct diag *d, enum fault f)
{
#ifndef THEBES_PLANTED_BUGS
	if (f >= FAULT_FIRST_BUG) return false; /* known to the compiler, which removes the branch */
#endif
	return d->fault[f].every && diag_fault_slow(d, f);
}
/* Accepts "off", "once", "always", "every:N". ERR_NOT_FOUND for an unknown name, ERR_PARSE. */
must_check enum err diag_fault_set(struct diag *d, struct slice name, struct slice how);
/* Ends the process in the way that an armed fault apply_… names. Returns if none is armed. */
void diag_fault_crash(struct diag *d);
const char *diag_fault_name(enum fault f);
const char *diag_counter_name(enum counter c);
const char *diag_histogram_name(enum histogram_id id);
const char *diag_histogram_unit(enum histogram_id id);

/* nats-server's format of a log line, for the node's sink. */
struct diag_format {
	int pid;
	bool has_time;        /* logtime */
	bool has_colour;      /* the output is a terminal */
	int32_t utc_offset_s; /* of local time; 0 with logtime_utc */
};
/* Appends "[pid] 2026/11/22 06:05:30.431902 [INF] line\n". */
void diag_format_nats(
	struct buf *out, const struct diag_format *f, int64_t wall_ns, enum diag_level level, struct slice line);

#endif

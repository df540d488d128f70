/* SPDX-License-Identifier: Apache-2.0 */
/* stream/read — reads, counts and searches the messages of a stream. */
#ifndef THEBES_STREAM_READ_H
#define THEBES_STREAM_READ_H

#include "thebes/stream/propose.h"
#include "thebes/record.h"

enum { STREAM_BLOCK_SEQS = 1024 }; /* sequences are indexed in blocks that begin at multiples of it */
/* Counts live messages with sequence >= from whose subject matches, exactly and in steps, for num_pending. The
 * caller adjusts the count for messages that are stored or removed between two steps, where stream_count_is_past
 * returns true. After a purge it starts again. */
struct stream_counter {
	uint64_t n, bound; /* n: counted so far; bound: the result is at most this */
	/* private */
	const struct slice *filters; /* borrowed until stream_count_end: patterns, count 0 = all */
	size_t filter_count;
	bool by_subject, is_done;
	uint64_t from, next;       /* next: id of a subject, or number of a block */
	uint64_t incarnation_next; /* subjects with a lower incarnation are in the match cache */
	uint8_t *match_cache;      /* owned: per subject id 0, or 1 + whether it matches; NULL: not remembered */
	uint32_t match_cache_ids;
};
/* ERR_AGAIN: an exact count needs a read of the block with `from`: that block is not counted, the others are. */
must_check enum err stream_count_begin(const struct stream *s, struct stream_counter *c, const struct slice *filters,
	size_t filter_count, uint64_t from);
/* Counts on; returns true at the end. *work as in stream_next_candidate. */
must_check bool stream_count_more(const struct stream *s, struct stream_counter *c, uint64_t *work);
/* Returns true if the counter has passed this message of a matching subject. Call it before the message is removed,
 * or after it is stored. */
bool stream_count_is_past(const struct stream *s, const struct stream_counter *c, uint64_t seq, struct slice subject);
void stream_count_end(struct stream_counter *c);
/* Returns the lowest live sequence >= from that may match, as far as the index can tell; 0: none. *work is the
 * budget of the search in about nanoseconds; the search subtracts its cost. With the budget at 0 the result is the
 * sequence that the search has reached: nothing below it matches. */
uint64_t stream_next_candidate(
	const struct stream *s, const struct slice *filters, size_t filter_count, uint64_t from, uint64_t *work);
/* Returns the lowest sequence >= from of a message that is live, delayed, or kept by a dead letter; 0: none. */
uint64_t stream_next_stored(const struct stream *s, uint64_t from);
bool stream_is_live(const struct stream *s, uint64_t seq);
/* Returns a bit for each of the 64 sequences from `first`, a multiple of 64: 1 if it is live. */
uint64_t stream_live_mask(const struct stream *s, uint64_t first);
/* Returns `end`, or a lower sequence if the blocks from there up to `end` are empty. */
uint64_t stream_skip_gap_before(const struct stream *s, uint64_t end);
/* Called for each matching subject, in no particular order; return false to stop. A subject that is added or removed
 * during a scan is seen once or not at all. */
typedef bool stream_subject_fn(
	void *arg, struct slice subject, uint64_t count, uint64_t first_seq_hint, uint64_t last_seq);
void stream_subjects(
	const struct stream *s, const struct slice *filters, size_t filter_count, stream_subject_fn *each, void *arg);
enum subject_collation {
	COLLATE_BYTES,
	COLLATE_BASE64URL, /* names that end with a text in base64url, in the order of the decoded texts */
};
int subject_collate(enum subject_collation collation, struct slice a, struct slice b); /* like slice_cmp */
struct stream_subject_scan {
	const struct slice *filters; /* in: borrowed until the scan ends */
	size_t filter_count;
	/* Visits the blocks of sequences instead, newest first: `each` gets a subject once for each block that has
	 * it, with its count there and the bounds of the block. Messages stored after the start are not counted. */
	bool is_by_block;
	/* With one filter: visits the subjects after `after`, in runs of rising order. If `each` returns false, the scan
	 * goes on with the next run. So the lowest subjects are found without visiting the others. */
	bool is_sorted;
	enum subject_collation collation;
	struct slice after; /* borrowed until the scan ends */
	stream_subject_fn *each;
	void *arg;
	void (*done)(struct stream_subject_scan *w);
	enum err result; /* OK; ERR_CLOSED: the stream closes */
	/* private */
	struct list link;
	struct stream *stream;
	struct fair_step step;
	uint32_t next, run_count;
	uint64_t incarnation_next, next_block;
};
/* Scans subjects over several turns. Returns true if the scan ended at once; `done` is then not called. */
must_check bool stream_subject_scan_start(struct stream *s, struct stream_subject_scan *w);
/* Reads live, matching messages from sequence `from` on, in order: up to max_msgs or max_bytes, at least one. Slices
 * in `msgs` are valid until stream_read_release, or until `done` returns if released there. */
struct stream_msg {
	uint64_t seq;
	int64_t time_ns;
	struct slice subject, header, payload;
	struct slice lineage;      /* thebes/lineage.h; may be empty */
	struct record_place place; /* for a later read of this message alone */
};
struct stream_read {
	struct list link;
	void (*done)(struct stream_read *r); /* never from inside stream_read_start */
	uint64_t from;                       /* in */
	bool has_from;                       /* in: the message `from` is live and matches, so nothing is searched */
	/* in: the message `from`, even if only a dead letter keeps it. Further ones are only those stored next to it. */
	bool is_exact;
	bool is_lone; /* in, with is_exact: its neighbours will not be read soon, so the disk is not read ahead */
	struct record_place
		place;  /* in, with is_lone: from an earlier read, or a longer part that has it; may be zeroed */
	bool with_dead; /* in: also messages that only a dead letter keeps; there are no filters */
	const struct slice *filters; /* in: patterns, borrowed until done; count 0 = all */
	size_t filter_count;
	uint32_t max_msgs; /* in: 1..256 */
	uint64_t max_bytes;
	enum err result;         /* OK; ERR_NOT_FOUND: no such message now; ERR_CORRUPT; ERR_CLOSED */
	struct stream_msg *msgs; /* out */
	uint32_t count;
	uint64_t next; /* out: continue from here; every lower sequence was returned, is not live, or did not match */
	void *work;    /* private */
};
void stream_read_start(struct stream *s, struct stream_read *r);
void stream_read_release(struct stream_read *r);
/* Returns the share of its account, for other long work on the stream. */
struct step_share *stream_step_share(const struct stream *s);
/* Cancels a read; `done` is not called. */
void stream_read_cancel(struct stream_read *r);
/* Reads at once if everything needed is in memory; else ERR_AGAIN: use stream_read_start. */
must_check enum err stream_read_now(struct stream *s, struct stream_read *r);

/* Private: the search for the next message with a plausible time. */
struct time_probe {
	uint64_t low, high, stride;
	int64_t min_ns, max_ns;
	uint64_t seq; /* the result; 0: none */
	int64_t time_ns;
};
struct stream_time_search {
	int64_t time_ns; /* in */
	void (*done)(struct stream_time_search *q);
	enum err result;    /* OK, or the error of a read */
	uint64_t seq;       /* the first message that is not older than time_ns; without one, the next sequence */
	uint64_t older_seq; /* the last message before that; 0: none */
	/* private */
	struct stream *stream;
	struct stream_read read;
	uint64_t low, high; /* messages below low are older, those from high on are not */
	struct time_probe probe;
	uint64_t doubted_seq; /* the message in the middle, if its time is not plausible; else 0 */
	int64_t doubted_ns;
};
/* Returns true if the search ended at once; `done` is then not called. */
must_check bool stream_time_search_start(struct stream *s, struct stream_time_search *q);

#endif

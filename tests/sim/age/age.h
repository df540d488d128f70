/* SPDX-License-Identifier: Apache-2.0 */
/* age — a seed stores a few thousand messages in a minute, so its store would be young, small and dense. These draws make it
 * old: small segments that are soon sealed, rewritten and dropped, high first sequences, compression, and pauses of months.
 *
 *   age.c           the draws
 *   age_streams.c   a client whose streams have the shapes of old ones, and its model
 *   kept_watch.c    the oracle: the segments on a disk have every message that a model keeps
 *
 * The draws have a generator of their own, so with AGE_NONE a seed has the history that it had without them. */
#ifndef THEBES_TESTS_SIM_AGE_H
#define THEBES_TESTS_SIM_AGE_H

#include "sim/sim.h"

struct node;

enum age_level { /* the value of --age */
	AGE_NONE,
	AGE_USUAL, /* most sequences between two rare survivors are skipped, as in a restored stream */
	AGE_HEAVY, /* they are published and removed, 100,000 for each survivor */
};

enum age_shape { /* the value of --shape. Any but the first is the only old stream of its seed */
	SHAPE_ANY,
	SHAPE_DENSE, /* a stream with a limit, at a high sequence */
	SHAPE_KEYS,  /* rare keys beside a busy one, from sequence 1 on */
	SHAPE_JOBS,  /* rare waiting jobs, dead letters and delayed messages in a work queue, from sequence 1 on */
};

/* A zeroed one is AGE_NONE. */
struct age {
	struct sim *sim; /* borrowed */
	struct prng prng;
	enum age_level level;
	enum age_shape shape;
	uint64_t segment_bytes, compact_ms;
};

void age_init(struct age *a, struct sim *s, enum age_level level, enum age_shape shape);
/* Gives the store of a node that has just started the drawn segments. */
void age_apply(const struct age *a, struct node *n);

uint64_t age_between(struct age *a, uint64_t low, uint64_t high);
/* Returns false with AGE_NONE. */
bool age_chance(struct age *a, unsigned percent);
/* Returns the sequence before the first one of a stream: below 2^48, and often just below a power of two. 0 with
 * AGE_NONE, and with a single shape. */
uint64_t age_draw_base(struct age *a);
/* Returns the time of a pause of all machines; 0: none. */
uint64_t age_draw_pause_ns(struct age *a);
/* Appends the members of a stream's configuration for these draws, each behind a comma. */
void age_config_print(struct buf *b, uint64_t base, bool is_compressed);

/* Returns the number of a sequence in a stream that begins behind `base`, from 1; 0 for a lower sequence. */
static inline uint64_t age_seq_number(uint64_t base, uint64_t seq) { return seq - u64_min(seq, base); }

#endif

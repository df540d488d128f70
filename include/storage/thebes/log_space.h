/* SPDX-License-Identifier: Apache-2.0 */
/* log_space — the space on the disk of the store, and how fast it shrinks. Part of the log module. Loop thread only. */
#ifndef THEBES_LOG_SPACE_H
#define THEBES_LOG_SPACE_H

#include "thebes/base.h"

struct log;

struct log_space {
	uint64_t total_bytes; /* of the file system; 0: not known */
	uint64_t free_bytes;
	uint64_t usable_bytes; /* the part of free_bytes that messages may take (S16) */
	uint64_t full_in_ns;   /* until usable_bytes is 0, if the free space keeps shrinking; 0: it does not shrink */
};
/* Returns the last measurement. */
struct log_space log_space(const struct log *l);
/* A log that writes nothing does not measure. Requests a measurement, and returns true once the last one is recent. */
bool log_space_refresh(struct log *l);
uint64_t log_state_bytes(const struct log *l); /* of the files of the state store that are in use */
/* Notes the estimated size of an owner's state before and after some entries, so that admission keeps the space for its growth. */
void log_note_state_size(struct log *l, uint64_t before_bytes, uint64_t after_bytes);
const char *log_space_dir(const struct log *l); /* the store's directory, for temporary files */

/* The free space of the last hour, measured at most once a minute. Zeroed, it is empty. */
enum { SPACE_TREND_SAMPLES = 60 };
struct space_trend {
	struct space_sample {
		uint64_t at_ns, free_bytes;
	} samples[SPACE_TREND_SAMPLES]; /* oldest first */
	unsigned count;
};
void space_trend_add(struct space_trend *t, struct space_sample now);
/* Returns the bytes that are lost in a second: the lower of the rates of both halves of the samples, so that one burst of
 * writes, or growth that has ended, is no trend. 0 until there are samples of five minutes. */
double space_trend_rate(const struct space_trend *t, struct space_sample now);

#endif

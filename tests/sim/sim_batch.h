/* SPDX-License-Identifier: Apache-2.0 */
/* sim_batch — runs many seeds of a simulation, each in a process of its own, because an assertion may end it, and
 * because the memory of crashed machines is freed with it. Events are counted over all seeds; a batch with too few of
 * them fails.
 *
 *   --seeds N --seed S --quiet --trace   N seeds, starting at S
 *   --seconds N                          instead of --seeds: as many seeds as begin within N seconds of real time
 *   --resume FILE                        starts at the seed in FILE, if it exists, and keeps in it the first seed that has
 *                                        not passed
 *   --bug NAME [--expect]                enables this failpoint; --expect: the bug must be found, and the batch ends with
 *                                        the first such seed. Only a violation that the oracle finds counts, on a seed
 *                                        that passes without the bug
 *   --bugs                               each planted bug of the table in turn, within its number of seeds
 *   THEBES_SIM_SECONDS                   stops after so many seconds of real time; remaining seeds count as a failure */
#ifndef THEBES_TESTS_SIM_BATCH_H
#define THEBES_TESTS_SIM_BATCH_H

#include "sim/sim.h"

struct batch_floor {
	const char *name; /* a name of sim_count */
	double per_seed;
};
struct batch_bug {
	const char *name;
	unsigned seeds_max; /* it must be found within so many seeds */
	unsigned variant;   /* passed to the simulation, which makes the needed events more frequent */
};
struct batch {
	const struct batch_floor *floors;
	size_t floor_count;
	const struct batch_bug *bugs;
	size_t bug_count;
	/* The damage of these bugs is that the process dies. That counts too, not only a violation found by the
	 * oracle. */
	const char *const *deadly;
	size_t deadly_count;
	/* Runs one seed in a child process, which reports its counts with sim_batch_count. Returns true after a
	 * violation, which it prints on stdout unless `hushed`. */
	bool (*run)(struct batch *b, uint64_t seed);
	/* Parses an argument of the simulation; returns false if it is unknown. May be NULL. */
	bool (*option)(struct batch *b, const char *name, uint64_t value);
	/* Set from the command line and the table. */
	uint64_t seeds, seed, budget_s;
	bool is_quiet, is_traced, is_expected, with_bugs, is_hushed;
	uint64_t wanted_s; /* --seconds */
	const char *bug, *resume_path;
	unsigned variant;
	unsigned
		age; /* an enum age_level (sim/age/age.h). A planted bug sets it to 0, so that its seeds keep their histories */
	int to; /* the parent, in a child */
};
/* Sends a count to the parent; called from run. */
void sim_batch_count(struct batch *b, const char *name, uint64_t count);
/* Runs the batch. Returns the exit status of the process. */
int sim_batch_main(struct batch *b, int argc, char **argv);

#endif

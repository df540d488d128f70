/* SPDX-License-Identifier: Apache-2.0 */
/* refusals — makes a node refuse proposals of every kind, while several batches wait. A simulated full disk cannot do
 * that: it refuses all batches alike, and the few records of a turn fit into one. */
#ifndef THEBES_TESTS_SIM_REFUSALS_H
#define THEBES_TESTS_SIM_REFUSALS_H

#include "thebes/diag.h"

enum { REFUSAL_PATTERN_COUNT = 18 };

/* The pattern, any number, selects how many proposals are refused, and how many are deferred first. */
void refusals_begin(struct diag *d, uint64_t pattern);
void refusals_end(struct diag *d);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* number_set — a set of numbers above 0, as the words of its bitmap that are not empty. Zeroed, it is empty. */
#ifndef THEBES_REGION_NUMBER_SET_H
#define THEBES_REGION_NUMBER_SET_H

#include "thebes/base.h"

struct number_set {
	struct buf pairs; /* u64 index of a word | u64 its 64 members, by rising index */
	uint64_t count;
};
void number_set_deinit(struct number_set *m);
/* Adds the numbers (u64, in any order, also repeated ones), and clears the buffer. */
void number_set_add(struct number_set *m, struct buf *numbers);
/* Advances *word to the next one that has members, and returns them; 0: there is none. */
uint64_t number_set_next_word(const struct number_set *m, uint64_t *word);
uint64_t number_set_next(const struct number_set *m, uint64_t from); /* the lowest from `from` on; 0: none */
uint64_t number_set_count_from(const struct number_set *m, uint64_t from);
/* Copies up to `max` members from `from` on, and returns their number. */
size_t number_set_copy(const struct number_set *m, uint64_t from, uint64_t *out, size_t max);

void numbers_sort(struct buf *numbers); /* u64 */

#endif

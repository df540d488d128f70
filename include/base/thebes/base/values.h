/* SPDX-License-Identifier: Apache-2.0 */
/* values — sizes and durations, as users type and read them. */
#ifndef THEBES_BASE_VALUES_H
#define THEBES_BASE_VALUES_H

#include "thebes/base.h"

/* Parses "512", "64KiB", "1G", "1.5 GB". */
must_check bool value_parse_size(struct slice text, uint64_t *bytes);
/* Parses a Go duration that is not negative, with the additional units d and w. */
must_check bool value_parse_duration(struct slice text, uint64_t *ns);
void value_print_duration(struct buf *to, uint64_t ns); /* appends "1d12h", "30s" */
/* Takes the next item from a list that is separated by commas, without the blanks around it. */
bool value_next_item(struct slice *list, struct slice *item);

#endif

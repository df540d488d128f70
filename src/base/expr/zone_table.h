/* SPDX-License-Identifier: Apache-2.0 */
/* zone_table — the time zone database of the machine that has built the program. zone_table.cmake writes it. */
#ifndef THEBES_EXPR_ZONE_TABLE_H
#define THEBES_EXPR_ZONE_TABLE_H

#include "thebes/base.h"

struct zone_file {
	const char *name; /* in lower case */
	struct slice bytes;
};
extern const struct zone_file zone_table[]; /* sorted by name */
extern const size_t zone_table_count;
extern const char zone_table_release[];

#endif

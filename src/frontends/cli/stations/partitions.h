/* SPDX-License-Identifier: Apache-2.0 */
/* partitions — a station with several partitions, as `thebes station info` shows it on a terminal. */
#ifndef THEBES_CLI_PARTITIONS_H
#define THEBES_CLI_PARTITIONS_H

#include "command.h"

/* Returns information like that of one stream, with the sums of the partitions that have a leader, and without their own
 * subjects and their mirrors. Returns NULL if none has a leader, or if their settings differ. */
json_t *partitions_sum(json_t *infos);
void partitions_show(json_t *infos); /* a row for each */

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* A loss in answers and reports. Part of the module stream. */
#ifndef THEBES_LOSS_JSON_H
#define THEBES_LOSS_JSON_H

#include "thebes/loss.h"

/* Appends the members `lost` and `lost_ranges`. */
void group_loss_json_print(struct buf *b, const struct group_loss *loss);

#endif

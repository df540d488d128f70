/* SPDX-License-Identifier: Apache-2.0 */
/* catalogue_loss — the rows that an accepted loss may have left out of date. Part of the module catalogue. */
#ifndef THEBES_CATALOGUE_LOSS_H
#define THEBES_CATALOGUE_LOSS_H

#include "thebes/catalogue.h"

/* Returns true if a loss was accepted after the row was created: changes of the row may be missing. */
bool catalogue_row_may_be_old(const struct catalogue *catalogue, const struct catalogue_stream *row);

#endif

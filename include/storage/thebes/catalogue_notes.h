/* SPDX-License-Identifier: Apache-2.0 */
/* catalogue_notes — objects that are stored in the same entry as a change of a row. Part of the module catalogue. */
#ifndef THEBES_CATALOGUE_NOTES_H
#define THEBES_CATALOGUE_NOTES_H

#include "thebes/objects.h"

/* Like catalogue_stream_delete, and puts `note` whatever its revision. The note is of a kind that only the server changes,
 * has no secrets, and is not checked. */
void catalogue_stream_delete_noted(struct catalogue *catalogue, const struct catalogue_stream *row,
	const struct object_change *note, struct catalogue_req *r);

#endif

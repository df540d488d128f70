/* SPDX-License-Identifier: Apache-2.0 */
/* scan_views — the views that the scans of one query share (docs/internals/queries.md). */
#ifndef THEBES_JETSTREAM_SCAN_VIEWS_H
#define THEBES_JETSTREAM_SCAN_VIEWS_H

#include "jetstream_internal.h"
#include "thebes/stream/view.h"

bool stream_replaces_messages(const struct stream *s); /* a new message may remove an earlier one of its key */
/* Returns the id of a new view; 0 if the stream has too many, or the memory budget has no room. */
must_check uint64_t scan_view_open(struct api_request *r, struct stream *s);
/* Returns the view, borrowed for the turn, and keeps it for some more time. NULL: it has ended, or is on another node.
 * Sets *end, which may be NULL, to the position behind its last message. */
struct stream_view *scan_view_use(struct api *api, const struct stream *s, uint64_t id, uint64_t *end);
void scan_view_close(struct api *api, const struct stream *s, uint64_t id); /* if it is there */
void api_scan_views_end(struct api *api, const struct account *account);

#endif

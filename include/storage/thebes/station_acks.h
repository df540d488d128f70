/* SPDX-License-Identifier: Apache-2.0 */
/* station_acks — decides which streams may send a PubAck before the message is synced. Part of the station module. Loop
 * thread only. */
#ifndef THEBES_STATION_ACKS_H
#define THEBES_STATION_ACKS_H

#include "thebes/station.h"

/* Returns true if publishes to the stream may be acknowledged early now. That needs jetstream.early_acks, and one of:
 *   - the metadata `thebes.acks: early`;
 *   - `persist_mode: async` without that metadata, and jetstream.early_acks_for_async;
 *   - storage in memory on a single node, which a start empties;
 *   - the mark is_early_by_default, without that metadata.
 * It is false for internal streams. An update or a reload can change the result between two publishes. */
bool station_acks_early(const struct station *s);
/* Returns true if a new stream gets the mark is_early_by_default: a NATS client's stream or bucket in memory. The mark
 * never changes, so streams from before it, and all stations, stay synced in a cluster. */
bool stations_may_mark_early(const struct stations *t, const struct stream_config *c);
/* Returns false with *e set if a stream that is created or updated newly asks for early acknowledgements, and the
 * operator forbids them. */
must_check bool stations_check_early_acks(
	const struct stations *t, struct slice account, const struct stream_config *c, struct js_error *e);

#endif

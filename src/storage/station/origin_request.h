/* SPDX-License-Identifier: Apache-2.0 */
/* origin_request — a request about an origin as bytes, for the relay and the backlog. Pure functions; little-endian.
 *
 *   0 u8 op, name bytes, output count, mode, has lineage, has epochs, 2 × zero   8 u64 source    16 u64 generation    24 u64 position
 *  32 u64 predecessor    40 name    then for each output: 3 × u32 bytes of subject, header, payload | these three
 *
 * The name is followed by the words of the note, with a mode other than 0, and by the epochs. A mirrored output begins with u64 sequence and i64 time, one
 * with lineage with the u64 sequence of its input. */
#ifndef THEBES_STATION_ORIGIN_REQUEST_H
#define THEBES_STATION_ORIGIN_REQUEST_H

#include "thebes/origins.h"

/* Returns the reason why no stream can accept the request; NULL if it is valid. */
const char *origin_request_problem(const struct origin_request *request);
uint64_t origin_request_bytes(const struct origin_request *request);             /* of its outputs */
void origin_request_encode(struct buf *b, const struct origin_request *request); /* a valid one */

/* Slices are borrowed from the bytes. */
struct origin_decoded {
	struct origin_request request;
	struct origin_output outputs[ORIGIN_OUTPUTS_MAX];
};
/* Returns false unless the bytes are a valid request. */
must_check bool origin_request_decode(struct slice in, struct origin_decoded *out);

void origin_answer_print(struct buf *b, const struct origin_answer *answer); /* JSON, with the error of a PubAck */

#endif

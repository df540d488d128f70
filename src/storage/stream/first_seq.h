/* SPDX-License-Identifier: Apache-2.0 */
/* The sequence at which a new stream begins. */
#ifndef THEBES_STREAM_FIRST_SEQ_H
#define THEBES_STREAM_FIRST_SEQ_H

#include "thebes/stream/config.h"

/* Returns the sequence of the first message of a new stream; 0 if its origin decides. */
uint64_t stream_config_first_seq(const struct stream_config *c);

#endif

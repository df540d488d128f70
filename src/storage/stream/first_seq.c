/* SPDX-License-Identifier: Apache-2.0 */
/* The sequence at which a new stream begins. It has a file of its own, so that the build can make a binary whose new
 * streams have the sequences of old ones from the same libraries (thebes-high-sequences in CMakeLists.txt). */
#include "first_seq.h"

#ifndef THEBES_FIRST_SEQ
#define THEBES_FIRST_SEQ 1
#endif

uint64_t stream_config_first_seq(const struct stream_config *c)
{
	if (c->is_mirror || c->frozen_settings || c->frozen_saves)
		return c->first_seq; /* the origin has the sequences */
	return c->first_seq ? c->first_seq : THEBES_FIRST_SEQ;
}

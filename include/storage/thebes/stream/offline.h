/* SPDX-License-Identifier: Apache-2.0 */
/* The state of a stream in a store that no server has open. Open the stream with STREAM_REPLICA_NONE. */
#ifndef THEBES_STREAM_OFFLINE_H
#define THEBES_STREAM_OFFLINE_H

#include "thebes/stream/state.h"

/* Loads the stored state, which is that of the entry `index`. Blocks. */
must_check enum err stream_offline_load(struct stream *s, struct state *state, uint64_t index);
/* Applies the next command. Returns false if it cannot be applied. */
must_check bool stream_offline_apply(struct stream *s, uint64_t index, struct slice body);
/* As log_group_ops.indexed_run. */
bool stream_offline_indexed_run(struct stream *s, uint64_t from, uint64_t to, struct group_seqs *run);

#endif

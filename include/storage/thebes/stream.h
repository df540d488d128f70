/* SPDX-License-Identifier: Apache-2.0 */
/* stream — the replicated state machine of a stream: it applies entries to sequence numbers, counters and indexes.
 * Each stream has a raft group. Admission is in station/, delivery in consumer/.
 *
 *   stream_propose_msg ─> [ open batch ] ──stream_turn_end──> group_propose ──committed──> machine_apply ─> req.done
 *
 * The leader puts its decisions into the record: sequence, time, the old messages to remove and their sizes. Applying
 * depends on nothing but state and record, so every replica has the same stream_hash at the same index
 * (docs/internals/ARCHITECTURE.md, invariant 2). Loop thread only.
 *
 * Memory: one block per 1,024 sequences (counts per subject; a bitmap once a message of the block was deleted), one
 * entry per subject, nothing per message.
 *
 * Who removes messages, when (files of src/storage/stream):
 *
 *   reason                                 when                                                    file
 *   max_msgs, max_bytes, max_age           end of a turn of the leader; a timer for max_age        limits.c
 *   time to live (Nats-TTL)                a timer of the leader                                   expire.c
 *   max_msgs_per_subject, roll-up headers  the new message is applied                              machine.c
 *   … messages older than the limit        in the background                                       subject_limits.c
 *   STREAM.PURGE, MSG.DELETE               on request                                              purge.c
 *   acknowledged (work queue, interest)    the ack of the last interested consumer is applied      machine.c
 *   no interest left (interest retention)  after a consumer was deleted or changed its filter      interest.c
 *   secure erase: bytes leave the disk     some seconds after MSG.DELETE                           secure_erase.c
 *   lost by damage                         an operator accepts the loss (thebes station recover)   accept_loss.c
 *
 * Every removal is a record of the group or follows from one, so all replicas remove the same messages. The leader
 * must read a message before it can propose its removal: limits.c keeps the oldest ones in memory, the others use
 * sweep.c. */
#ifndef THEBES_STREAM_H
#define THEBES_STREAM_H

#include "thebes/stream/config.h"
#include "thebes/stream/state.h"
#include "thebes/stream/propose.h"
#include "thebes/stream/restore.h"
#include "thebes/stream/read.h"
#include "thebes/stream/skips.h"
#include "thebes/stream/consumers.h"

#endif

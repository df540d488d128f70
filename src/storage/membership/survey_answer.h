/* SPDX-License-Identifier: Apache-2.0 */
/* survey_answer — what a node reports about its replicas, as bytes. Pure functions; numbers are little-endian u64, and a
 * text is its length and its bytes.
 *
 *   question  text: the name of a node that is asked…
 *   answer    text: a member that is not asked, or empty | text: (text: a removed member that is not asked)… | replica…
 *   replica   group | flags | term | last term | last index | last sequence | voters as bits | count | count × raft id |
 *             text: account | text: stream | with REPLICA_INSPECTED text: loss
 *   loss      messages | last sequence | count | count × (first sequence | last sequence) */
#ifndef THEBES_MEMBERSHIP_SURVEY_ANSWER_H
#define THEBES_MEMBERSHIP_SURVEY_ANSWER_H

#include "thebes/raft.h"

enum replica_flag {
	REPLICA_LEADS = 1 << 0,
	REPLICA_VOTES = 1 << 1,      /* it can grant a vote */
	REPLICA_HAS_DATA = 1 << 2,   /* it has a configuration and its state */
	REPLICA_DAMAGED = 1 << 3,    /* entries or their end may be missing */
	REPLICA_OLDER_COPY = 1 << 4, /* see replica_may_be_superseded */
	REPLICA_READ_ONLY = 1 << 5,  /* a damaged sole voter */
	REPLICA_BUSY = 1 << 6,       /* it is being opened or recovered, or its node does not vote yet */
	REPLICA_STOPPED = 1 << 7,    /* broken or quarantined */
	REPLICA_RECOVERING = 1 << 8,
	REPLICA_UNOPENED = 1 << 9,      /* nothing but the group is known */
	REPLICA_NO_CANDIDATE = 1 << 10, /* it may grant votes, and may not campaign */
	REPLICA_REPAIRING = 1 << 11,
	REPLICA_UNINSPECTED = 1 << 12, /* it can find out what a recovery would lose, and has not yet */
	REPLICA_INSPECTED = 1 << 13,
};

struct replica_report {
	uint64_t group, flags, term, last_term, last_index, last_seq;
	uint64_t voters, member_count; /* of its latest configuration */
	uint64_t members[GROUP_MEMBERS_MAX];
	struct slice account, stream; /* borrowed; empty for the catalogue */
	struct slice loss;            /* borrowed; with REPLICA_INSPECTED */
	uint64_t node;                /* not encoded: raft id of the node that reports */
};

void survey_text_encode(struct buf *out, struct slice text);
void replica_report_encode(struct buf *out, const struct replica_report *r);
void survey_loss_encode(struct buf *out, const struct group_loss *loss);
/* These take the item from the front of *in. They return false if it is malformed. */
must_check bool survey_text_decode(struct slice *in, struct slice *out);
must_check bool replica_report_decode(struct slice *in, struct replica_report *out);
must_check bool survey_loss_decode(struct slice in, struct group_loss *out);

#endif

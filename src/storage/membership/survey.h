/* SPDX-License-Identifier: Apache-2.0 */
/* survey — asks all nodes that are up about their replicas. It needs no leader. */
#ifndef THEBES_MEMBERSHIP_SURVEY_H
#define THEBES_MEMBERSHIP_SURVEY_H

#include "membership_internal.h"
#include "survey_answer.h"
#include "thebes/inquiry.h"

/* The reports about one group; at least one. */
struct surveyed_group {
	const struct replica_report *at;
	size_t count;
};

struct survey;
/* Gets the complete survey, and writes the text for operator_req.done. Returns its result. */
typedef enum err survey_fn(const struct survey *s, struct buf *text);

struct survey {
	struct inquiry inquiry; /* in membership.surveys */
	struct membership *membership;
	struct operator_req *req; /* borrowed */
	survey_fn *conclude;
	uint64_t argument;    /* for `conclude` */
	struct slice offline; /* the name of a member that was not asked; empty: none */
	struct buf removed;   /* the names of removed members that were not asked, as texts (survey_answer.h) */
	/* private */
	uint64_t group; /* 0: all */
	enum { SURVEY_WAITING, SURVEY_NEXT, SURVEY_SENT } state;
	unsigned node_count;
	struct surveyed_node {
		uint64_t id;
		struct buf answer; /* empty: none yet */
	} nodes[2 * GROUP_MEMBERS_MAX];
	ARRAY(struct replica_report) reports; /* by group */
};

/* Completes `req` with the result of `conclude`, or with ERR_TIMEOUT if a node does not answer. The answers
 * describe every replica, so only a few such surveys run at a time, and further ones wait. */
void survey_start(struct membership *m, survey_fn *conclude, uint64_t argument, struct operator_req *req);
/* The same with questions about one stream. */
void survey_start_for_group(struct membership *m, survey_fn *conclude, uint64_t group, struct operator_req *req);
/* Moves *group, zeroed at first, to the next group. Returns false at the end. */
bool survey_next(const struct survey *s, struct surveyed_group *group);
/* The result has no reports if no node that is up has a replica. */
struct surveyed_group survey_find_group(const struct survey *s, uint64_t id);
void survey_on_question(struct membership *m, const struct relay_msg *in);
void survey_on_answer(struct membership *m, const struct relay_msg *in);
void surveys_end(struct membership *m);  /* completes them with ERR_CLOSED */
void surveys_free(struct membership *m); /* without completions */
/* Completes the request, and frees the text. */
void operator_answer(struct operator_req *req, enum err e, struct buf *text);

/* ---- recover.c ---- */

/* `cluster recover` lists a group unless it can elect a leader, and forces only one that lacks its majority. */
enum verdict {
	GROUP_CAN_ELECT,
	GROUP_LACKS_MAJORITY,
	GROUP_IS_RECOVERING,
	GROUP_IS_REPAIRING,
	GROUP_IS_BUSY,
	GROUP_IS_STOPPED,
	GROUP_IS_LOST
};
enum verdict group_verdict(const struct membership *m, struct surveyed_group group);

/* Why a group serves nobody until an operator acts, as far as the nodes that are up show. */
enum outage { OUTAGE_NONE, OUTAGE_DAMAGED, OUTAGE_STOPPED, OUTAGE_NO_MAJORITY, OUTAGE_NO_DATA };
enum outage group_outage(const struct membership *m, struct surveyed_group group);

/* ---- remaining.c: the argument of the survey is the raft id of the member that leaves ---- */

struct remaining {
	const struct survey *survey; /* borrowed */
	struct buf *text;            /* borrowed: the answer */
	unsigned count, blocked_count;
	struct slice first; /* the name of a stream; borrowed until the catalogue changes */
};
bool group_needs_member(const struct survey *s, struct surveyed_group group, uint64_t id);
/* Counts the stream if its row `is_placed` on the member, or its group needs the member. `obstacle` may be empty. */
void remaining_count_row(struct remaining *r, const struct catalogue_stream *row, bool is_placed, const char *obstacle);
void remaining_print(const struct remaining *r);

#endif

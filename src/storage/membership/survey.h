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
	unsigned node_count;
	struct surveyed_node {
		uint64_t id;
		struct buf answer; /* empty: none yet */
	} nodes[2 * GROUP_MEMBERS_MAX];
	struct buf reports; /* of struct replica_report, by group */
};

/* Completes `req` with the result of `conclude`, or with ERR_TIMEOUT if a node does not answer. */
void survey_start(struct membership *m, survey_fn *conclude, uint64_t argument, struct operator_req *req);
/* The same with questions about one stream. Nodes of earlier versions report the other groups too. */
void survey_start_for_group(struct membership *m, survey_fn *conclude, uint64_t group, struct operator_req *req);
/* Moves *group, zeroed at first, to the next group. Returns false at the end. */
bool survey_next(const struct survey *s, struct surveyed_group *group);
/* Returns true if the group still depends on the member with this raft id (remove.c). */
bool group_needs_member(struct surveyed_group group, uint64_t id);
void survey_on_question(struct membership *m, const struct relay_msg *in);
void survey_on_answer(struct membership *m, const struct relay_msg *in);
void surveys_end(struct membership *m);  /* completes them with ERR_CLOSED */
void surveys_free(struct membership *m); /* without completions */
/* Completes the request, and frees the text. */
void operator_answer(struct operator_req *req, enum err e, struct buf *text);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* job_if_exists — a single publish with the header Thebes-If-Exists. Batches, flows and resends ignore that header. */
#ifndef THEBES_STATION_JOB_IF_EXISTS_H
#define THEBES_STATION_JOB_IF_EXISTS_H

#include "publishing_internal.h"

/* Returns false with *e set if the message would replace a job, and its sender may not cancel jobs. */
must_check bool station_sender_may_replace(const struct station *s, const struct msg *m, struct js_error *e);

/* Lives from the admission of a message to its proposal, within one turn. */
struct job_choice {
	struct station *station; /* borrowed */
	struct buf ack_members;  /* the outcome, as in struct receipt */
	uint64_t old_seq;        /* of the job to replace; 0: there is none */
	uint64_t old_bytes;
	struct buf old_subject; /* empty: that job is delayed */
	bool is_delivered;
};
/* Revises the verdict of the stages. A kept job gives ADMIT_DUPLICATE. Returns NULL if there is no outcome to report. */
struct job_choice *job_choice_new(
	struct station *s, const struct msg *m, struct admission *a, enum admit_verdict *verdict, struct js_error *e);
void job_choice_free(struct job_choice *c);
/* As station_propose, for a choice with old_seq. */
must_check enum err job_choice_propose_replacement(
	const struct job_choice *c, struct receipt receipt, const struct stream_publish *m);

#endif

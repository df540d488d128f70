/* SPDX-License-Identifier: Apache-2.0 */
/* status — what operators see of a consumer and its jobs. It is derived from the state, and nothing is stored for it. */
#ifndef THEBES_CONSUMER_STATUS_STATUS_H
#define THEBES_CONSUMER_STATUS_STATUS_H

#include "consumer_internal.h"

/* job_state.c */
struct job_status pending_job(const struct pending *p);
int64_t pending_progress_ns(const struct pending *p); /* of the last report in this delivery; 0: none, or not running */
void consumer_count_jobs(const struct consumer *c, struct consumer_status *s); /* needs `unread` and `dead_letters` */

/* job_problems.c */
void pending_await_answer(struct pending *p, int64_t since_ns); /* it was delivered */
void pending_on_progress(struct pending *p);
void pending_on_nak(struct pending *p, bool has_delay);
void consumer_await_answers(struct consumer *c); /* call it when leadership begins */

/* status.c */
void consumer_forget_oldest(struct consumer *c); /* its read borrows the filters */

/* job_progress.c */
void pending_set_progress(struct pending *p, struct slice header); /* of a heartbeat for its current delivery */
void pending_forget_progress(struct pending *p);
struct slice pending_progress(const struct pending *p); /* empty: none, or the job is not running */

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* history_copies — a node that is down cannot show its history, which is when operators need it. So each node keeps a copy
 * of the metrics and the events of every other member, in memory only (docs/internals/history.md).
 *
 *   each interval ──positions──> report "history_copy" of the others ──new samples and events──> copies
 *   reports "history" and "timeline" <──the copies of members that are down──────────────────────┘
 *
 * All functions accept a monitor without copies. */
#ifndef THEBES_MONITOR_HISTORY_COPIES_H
#define THEBES_MONITOR_HISTORY_COPIES_H

#include "thebes/monitor.h"
#include "thebes/timeline.h"

/* `own` is borrowed until history_copies_free. Does nothing outside a cluster. */
void history_copies_open(struct monitor *m, struct api *api, const struct timeline *own);
void history_copies_free(struct monitor *m); /* before JetStream closes. Idempotent */
void history_copies_forget_account(struct monitor *m, struct slice account, int64_t until_ns);

/* Both return the member "copies" of a report: for each node that is down, the time of its copy as "ns", and… */
json_t *history_copies_metrics(const struct monitor *m, const char *node /* or "*" */); /* …its series as "figures" */
json_t *history_copies_events(const struct monitor *m, const json_t *query);            /* …a timeline_page */

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* timeline_recorder — records the events of a node (docs/internals/timeline.md). Part of the module monitor. */
#ifndef THEBES_TIMELINE_RECORDER_H
#define THEBES_TIMELINE_RECORDER_H

#include "thebes/monitor.h"

/* Reads the file, so it must be called before the loop runs. Does nothing if the history is disabled. */
void recorder_open(struct monitor *m, struct api *api, struct diag *diag);
/* Deletes the events of an account up to a time, also from the file. The loop must be running. */
void recorder_forget_account(struct monitor *m, struct slice account, int64_t until_ns);
void recorder_close(struct monitor *m); /* before JetStream closes. Idempotent */
bool recorder_is_closed(const struct monitor *m);
void recorder_free(struct monitor *m);

#endif

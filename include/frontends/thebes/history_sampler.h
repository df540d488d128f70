/* SPDX-License-Identifier: Apache-2.0 */
/* history_sampler — records the metrics of a node, and of the streams, groups and flows that it leads. Part of the module
 * monitor. All functions accept a monitor without a sampler. */
#ifndef THEBES_HISTORY_SAMPLER_H
#define THEBES_HISTORY_SAMPLER_H

#include "thebes/history.h"

struct monitor;
void history_sampler_open(struct monitor *m, struct diag *diag); /* after JetStream, if the settings allow it */
void history_sampler_close(struct monitor *m);                   /* before JetStream; saves. Idempotent */
void history_sampler_free(struct monitor *m);                    /* when the history is no longer busy */
struct history_status history_sampler_status(const struct monitor *m);
/* Returns NULL unless the node records with this interval. */
const struct history *history_sampler_history(const struct monitor *m, uint64_t interval_ns);
/* Returns true if the stream and the flow of the key exist, and are not later ones with the same names. */
bool history_key_is_current(const struct monitor *m, const struct history_key *key);

#endif

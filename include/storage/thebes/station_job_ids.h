/* SPDX-License-Identifier: Apache-2.0 */
/* station_job_ids — the leader's admission of job ids. Part of the station module. */
#ifndef THEBES_STATION_JOB_IDS_H
#define THEBES_STATION_JOB_IDS_H

#include "thebes/stream/job_ids.h"

struct station;

/* Refuses new ids until the station has so many partitions, for some seconds at most; 0 ends the pause. */
void station_pause_job_ids(struct station *s, unsigned partition_count);
/* Extends the current pause to all messages with a key. */
void station_pause_keys(struct station *s);
/* Sets the error for an id that this unfinished job has, and returns false. */
bool station_refuse_job_id(struct station *s, struct job_id_holder holder, struct js_error *e);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* file_watch — notices files that are deleted, moved or replaced while the log runs (S32). */
#ifndef THEBES_LOG_FILE_WATCH_H
#define THEBES_LOG_FILE_WATCH_H

#include "thebes/log_place.h"

struct file_watch;
/* Returns false if the store was moved, hidden or replaced. Blocking, on any worker. */
bool file_watch_finds_store(const struct log *l);
void file_watch_stop(struct log *l); /* the log closes */
void file_watch_free(struct log *l);

#endif

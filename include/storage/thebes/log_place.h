/* SPDX-License-Identifier: Apache-2.0 */
/* log_place — where the journal of an open store lies. Part of the log module. Loop thread only. */
#ifndef THEBES_LOG_PLACE_H
#define THEBES_LOG_PLACE_H

#include "thebes/io_file_system.h"
#include "thebes/log.h"

const char *log_journal_dir(const struct log *l); /* the folder with the slots */
bool log_journal_is_apart(const struct log *l);   /* that folder lies outside the store */
/* Returns true if it lies outside the store, and the start found both on one file system. */
bool log_journal_shares_device(const struct log *l);
/* Return the file systems that the start found. */
enum io_file_system log_store_file_system(const struct log *l);
enum io_file_system log_journal_file_system(const struct log *l);
bool log_is_on_tmpfs(const struct log *l); /* both the store and the journal */
bool log_is_encrypted(const struct log *l);
/* Returns the number of empty blocks that the start wrote because the journal had moved. */
unsigned log_journal_added_blocks(const struct log *l);
/* Returns the directory whose device hangs, while log_disk_hang reports one. */
const char *log_disk_hang_dir(const struct log *l);

/* From now on, files that are deleted, moved or replaced are noticed within seconds (S32). Call it once, before the
 * loop runs. Blocking. */
void log_watch_files(struct log *l);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* backup_format — the files of `thebes backup` (docs/reference/formats.md#files-of-a-backup). Pure functions.
 *
 *   manifest ─> definitions
 *            └> for each stream: index files (state, groups, dead letters, ranges of sequences) ─> message files
 *
 * Every other file is named after its SHA-256 and never changes, so later backups refer to the message files of earlier
 * ones. A decoder checks the members that the functions here and the restore rely on.
 * `key` is NULL for a backup that is not encrypted. */
#ifndef THEBES_BACKUP_FORMAT_H
#define THEBES_BACKUP_FORMAT_H

#include <jansson.h>

#include "thebes/archive.h"
#include "thebes/backup_key.h"

#define BACKUP_PARTS_KEY "has_consumer_parts" /* a flag of a stream in the manifest */
enum {
	BACKUP_FORMAT_VERSION = 1,
	BACKUP_FORMAT_VERSION_ENCRYPTED = 2,
	BACKUP_FORMAT_VERSION_STRETCHED = 3, /* encrypted, with the rounds of the key */
	BACKUP_FORMAT_PARTS_OFFSET = 3,      /* is added to these if a stream has BACKUP_PARTS_KEY */
	BACKUP_NAME_BYTES = 64,
	BACKUP_FILE_BYTES_MAX = 256 * 1024 * 1024, /* also of its content, and of a manifest */
};

/* Returns the description of the file, with `name` and `bytes`, which the caller owns. `to` is empty before. */
json_t *backup_file_encode(struct buf *to, struct slice content, struct backup_key *key);
/* Replaces `content`. Returns NULL, or what is wrong with the file. */
must_check const char *backup_file_decode(
	struct slice file, const char *name, struct backup_key *key, struct buf *content);
bool backup_file_name_is_valid(struct slice name);

void backup_manifest_encode(struct buf *to, const json_t *manifest, struct backup_key *key);
#define BACKUP_LACKS_KEY "it is encrypted: give its key with --key-file"
#define BACKUP_NEEDS_NO_KEY "it is not encrypted, but --key-file is given"
struct backup_problem {
	const char *text; /* static */
	bool is_of_key;   /* the file is intact, and the key is missing, wrong or not needed */
	bool is_damage;   /* no version can read the file, with any key */
};
/* Both return a value that the caller owns, or NULL with *problem set. */
json_t *backup_manifest_decode(
	struct slice file, uint64_t number, struct backup_key *key, struct backup_problem *problem);
json_t *backup_definitions_decode(struct slice content, const char **problem);

/* Reads the entries of a list of files, one file in memory at a time. */
struct backup_cursor {
	/* Replaces `content` by that of the file. Returns false after a failure, which it reports itself. */
	bool (*load)(void *arg, const json_t *file, struct buf *content);
	void *arg;
	const json_t *files; /* borrowed */
	/* private; zeroed at first */
	size_t next_file, at;
	struct buf content;
};
/* Both results are borrowed until the next call. */
struct backup_entry {
	struct archive_item item;
	struct slice bytes;
};
/* Finds a message. `seq` rises from call to call. ERR_NOT_FOUND, ERR_CORRUPT; ERR_IO: `load` has failed. */
must_check enum err backup_cursor_find(struct backup_cursor *c, uint64_t seq, struct backup_entry *out);
void backup_cursor_deinit(struct backup_cursor *c);

/* Gives the entries of a stream's archive: those of its index, with the messages in the place of their ranges. */
struct backup_walk {
	struct backup_cursor index, messages;
	uint64_t seq, last; /* private; the message that was looked for last, and the end of its range */
};
void backup_walk_init(struct backup_walk *w, const json_t *stream,
	bool (*load)(void *arg, const json_t *file, struct buf *content), void *arg);
/* The last entry has the kind ARCHIVE_END. Errors as above; with ERR_NOT_FOUND, w->seq is the missing message. */
must_check enum err backup_walk_next(struct backup_walk *w, struct backup_entry *out);
/* Reads no message files: it returns ranges as ARCHIVE_KEPT. backup_walk_next must not follow. */
must_check enum err backup_walk_next_in_index(struct backup_walk *w, struct backup_entry *out);
void backup_walk_deinit(struct backup_walk *w);

#endif

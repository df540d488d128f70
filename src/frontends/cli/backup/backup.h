/* SPDX-License-Identifier: Apache-2.0 */
/* backup — the parts of `thebes backup`, `thebes restore` and `thebes backups` (docs/internals/backups.md). They are clients
 * like any other: the server decides what their user may read and create. */
#ifndef THEBES_CLI_BACKUP_H
#define THEBES_CLI_BACKUP_H

#include "command.h"
#include "thebes/archive_check.h"
#include "thebes/backup_format.h"

/* ---- files in a directory or a bucket ---- */

struct location {
	const char *text;               /* borrowed: as the user gave it */
	const struct options *options;  /* borrowed */
	int fd;                         /* of the directory, which is locked; -1: none */
	struct location_bucket *bucket; /* owned; NULL: a directory */
	struct backup_key *key;         /* owned; NULL: its backups are not encrypted */
	struct backup_problem problem;  /* of the last manifest_load; zeroed if the file could not be read */
	/* Called before each file, and each second while a request to a bucket lasts, so that the broker does not give up.
	 * May be NULL. */
	void (*on_wait)(void *arg);
	void *wait_arg;
	struct buf why; /* of the last failure, with the name of the file */
};
/* All return false, NULL or an error with l->why set. Call location_close in any case. */
must_check bool location_open(struct location *l, const struct options *o, bool writes);
void location_close(struct location *l);
/* The file appears whole or not at all, and is durable. */
must_check bool location_put(struct location *l, const char *folder, const char *name, struct slice bytes);
/* Replaces `to`. ERR_NOT_FOUND, ERR_TOO_LARGE, ERR_IO. */
must_check enum err location_get(struct location *l, const char *folder, const char *name, struct buf *to);
/* Returns an object with a member for each file: `bytes`, and `is_recent` if a backup that runs may have written it. */
json_t *location_list(struct location *l, const char *folder);
must_check bool location_remove(struct location *l, const char *folder, const char *name);
bool location_fail(struct location *l, const char *fmt, ...) printf_like(2, 3); /* returns false */
bool location_fail_file(struct location *l, const char *folder, const char *name, const char *what, const char *why);

must_check bool location_bucket_open(struct location *l, const struct options *o);
void location_bucket_close(struct location *l);
must_check bool location_bucket_put(struct location *l, const char *folder, const char *name, struct slice bytes);
must_check enum err location_bucket_get(struct location *l, const char *folder, const char *name, struct buf *to);
json_t *location_bucket_list(struct location *l, const char *folder);
must_check bool location_bucket_remove(struct location *l, const char *folder, const char *name);

/* ---- progress.c ---- */

struct progress {
	const struct options *options; /* borrowed */
	const char *verb;              /* "saving" */
	size_t stream_number, stream_count;
	const char *stream;   /* borrowed; NULL: none is in progress */
	uint64_t done, total; /* its messages */
	uint64_t shown_ns;
	bool is_live; /* on a terminal */
};
void progress_begin(struct progress *p, json_t *stream /* with `name` and `state` */);
void progress_add(struct progress *p, uint64_t messages);
void progress_end(struct progress *p);
struct size_text {
	char text[24];
};
struct size_text size_text_of(uint64_t bytes);

/* ---- files.c: the files of a backup in a location. Failures set l->why ---- */

#define MANIFEST_FOLDER "backups"
#define DATA_FOLDER "data"

/* Returns the numbers of the encrypted backups if the location has a key, else those of the plain ones: an array, in rising
 * order. Fails if the location has only the other kind, or if a plain backup would be written beside encrypted ones. */
json_t *manifest_numbers(struct location *l, bool writes);
json_t *manifest_load(struct location *l, uint64_t number);
json_t *manifest_choose(struct location *l, const struct options *o); /* that of --number, else the newest */
must_check bool manifest_store(struct location *l, json_t *manifest); /* and reads it back */
json_t *manifest_summary(json_t *manifest);
json_t *manifest_streams_by_name(json_t *manifest /* may be NULL */);
json_t *data_list(struct location *l); /* like location_list, with the names that manifests use */
json_t *data_store(struct location *l, struct slice content); /* returns the description of the file */
bool data_load(void *location, const json_t *file, struct buf *content);
json_t *definitions_load(struct location *l, json_t *manifest);
void walk_explain(struct location *l, const struct backup_walk *w, enum err e);
/* Reads all files of a stream, and finds each of its messages. */
/* The checks of a restore, for the entries of a saved stream. It must not move. Both return false with l->why set. */
struct saved_check {
	struct stream_config config;
	struct archive_check check;
};
must_check bool saved_check_init(struct saved_check *c, struct location *l, json_t *stream);
must_check bool saved_check_item(struct saved_check *c, struct location *l, const struct archive_item *item);
void saved_check_deinit(struct saved_check *c); /* also after a failure */
must_check bool saved_stream_verify(struct location *l, json_t *stream, struct progress *p);
/* Removes the backups that --keep does not keep, and the files that no other one needs. */
must_check bool backups_prune(struct location *l, json_t *newest /* manifest */, uint64_t *removed_count);

/* ---- a backup or a restore in progress ---- */

struct transfer {
	struct nats_conn *conn;        /* borrowed */
	const struct options *options; /* borrowed */
	struct location location;
	struct progress progress;
	struct api_failure failure; /* of the last request or stream */
	uint64_t written_bytes, subject_count;
	json_t *controls; /* owned, may be NULL: its keys are the subjects of the holds and snapshots to keep alive */
	uint64_t kept_alive_ns;
	json_t *manifest;         /* of a restore: borrowed */
	int64_t skip_count;       /* of a restore (thebes/stream/skips.h) */
	int64_t server_offset_ns; /* of a restore: the server's wall clock minus clock_ns */
	bool is_store_encrypted;  /* on a node that has answered */
	bool has_users;           /* stored ones, although the server requires no login */
};
/* Opens t->location, and keeps the connection alive while that waits. */
must_check bool transfer_open(struct transfer *t, bool writes);
/* Returns false with t->failure set if the backup would hold the data of an encrypted store in plain text. */
must_check bool backup_check_encryption(struct transfer *t);
void transfer_on_wait(void *transfer);        /* the usual location.on_wait; drops the messages that have arrived */
void transfer_keep_alive(struct transfer *t); /* tells t->controls, unless it has just done so */
/* Like api_try, and repeats the request while a leader is being elected, or the journal is full. */
json_t *transfer_request(struct transfer *t, json_t *body /* taken */, const char *subject_fmt, ...) printf_like(3, 4);
/* Returns the items of all pages, which are in their member `key`. *last_page, if asked for, is owned by the caller. */
json_t *transfer_list(
	struct transfer *t, json_t *body /* taken */, const char *subject, const char *key, json_t **last_page);
bool transfer_has_failed_with(const struct transfer *t, enum js_error_id id);
bool transfer_fail(struct transfer *t, const char *fmt, ...) printf_like(2, 3); /* sets t->failure; returns false */

/* Sets the members `account` and `omitted` of the manifest. NULL: t->failure. */
json_t *definitions_read(struct transfer *t, json_t *manifest);
/* Divides the StreamInfos into groups of streams between which messages are carried, and returns an array for each, in
 * the order in which they must be saved. Sets the member `has_tasks` of those that a backup has to hold. */
json_t *streams_group(json_t *infos, json_t *definitions);

/* A stream on its way into the backup. Everything is owned. */
struct stream_job {
	json_t *info;     /* borrowed */
	json_t *base;     /* an earlier copy of the stream, to whose files `saved` refers; may be NULL */
	json_t *snapshot; /* the answer to STREAM.SNAPSHOT, until the archive is received */
	json_t *saved;    /* the stream's part of the manifest */
	struct buf hold;  /* the subject of its hold; empty: none */
	char deliver[INBOX_SUBJECT_BYTES];
	uint64_t erased_count; /* messages that `saved` lacks */
	uint64_t written_bytes;
	unsigned failure_count;
	bool is_given_up;
};
static inline const char *stream_job_name(const struct stream_job *j) { return json_get_text(j->info, "config.name"); }

/* save_cut.c. Failures set t->failure. */
must_check bool stream_cut(struct transfer *t, struct stream_job *j); /* sets j->snapshot: the server fixes the state */
/* Cuts the streams that are not given up, so that their states fit together. Returns the one that has failed, or NULL. */
struct stream_job *streams_cut(struct transfer *t, struct stream_job *jobs, size_t count);
void stream_job_release(struct transfer *t, struct stream_job *j);            /* ends its hold and its snapshot */
void control_send(struct transfer *t, const char *subject, const char *verb); /* thebes/backup_control.h */
uint64_t stream_saved_through(json_t *saved /* may be NULL */);

/* Receives the archive of j->snapshot, and sets j->saved. t->failure is SAVE_BASE_UNUSABLE if only a copy without
 * j->base can help. */
enum { SAVE_BASE_UNUSABLE = 100 };
must_check bool stream_save(struct transfer *t, struct stream_job *j);
/* Saves and verifies a group of streams_group, and adds each stream to `streams` or `missing` of the manifest. `bases`
 * has the streams of the backup before by name; `present` (with --quick) the location's data files. Returns false if the
 * connection is lost. */
must_check bool group_save(struct transfer *t, json_t *infos, json_t *bases, json_t *present, json_t *manifest);
/* Adds the stream to `missing`, unless it was removed. Returns false if nothing can follow. */
bool manifest_note_failure(struct transfer *t, json_t *manifest, const char *name);
void backup_warn_of_internal(const struct transfer *t, const char *name); /* that the backup leaves out */

enum outcome {
	OUTCOME_RESTORED,
	OUTCOME_PRESENT,
	OUTCOME_SKIPPED,
	OUTCOME_NEEDS_SECRETS,
	OUTCOME_FAILED /* t->failure */
};
/* *lacks_secrets is set if the object is restored without them. */
enum outcome schema_restore(struct transfer *t, json_t *schema);
enum outcome user_restore(struct transfer *t, json_t *user);
enum outcome object_restore(
	struct transfer *t, json_t *object, json_t *streams /* of the manifest */, bool *lacks_secrets);
/* Returns true if the stream is the saved one or its restored copy. May set t->failure. */
bool stream_continues_backup(struct transfer *t, json_t *info, json_t *saved);
/* Continues the advice to remove a station with a sentence on what that would delete beyond its saved `streams`.
 * Appends nothing if there is no such loss. May set t->failure. */
void removal_loss_print(struct buf *to, struct transfer *t, json_t *streams);
/* Restores the partitions of a station, or a single stream. */
enum outcome station_restore(struct transfer *t, json_t *streams);

/* ---- restore_expiry.c: saved data that the server would remove at once, because of its age ---- */

enum expired_kind { EXPIRED_MESSAGES, EXPIRED_DEAD_LETTERS, EXPIRED_FINISHED_JOBS, EXPIRED_BY_TTL, EXPIRED_KIND_COUNT };
struct expired {
	uint64_t counts[EXPIRED_KIND_COUNT];
	uint64_t advised_age_ns; /* a limit that gives the oldest item its whole retention again; 0: none helps */
};
struct expiry_scan {            /* of the entries of one stream */
	struct expired expired; /* at now_ns */
	int64_t now_ns, first_expiry_ns;
	int64_t limits_ns[EXPIRED_KIND_COUNT]; /* 0: none */
	enum archive_kind mark;                /* why the next message is not live; ARCHIVE_NOTHING: it is live */
	bool allows_ttl, has_young_message;
};
void transfer_read_clock(struct transfer *t);
int64_t transfer_server_now_ns(const struct transfer *t); /* after transfer_read_clock */
void expiry_scan_init(struct expiry_scan *s, json_t *saved, int64_t now_ns);
void expiry_scan_item(struct expiry_scan *s, const struct archive_item *item);
/* Counts in the partitions that the server lacks. Returns zeroes if a file is damaged: that station is not restored. */
struct expired station_count_expired(struct transfer *t, json_t *streams);
/* For both, age_ns 0 means no limit, or else the highest one. The second returns false if no limit was lower. */
void config_set_age_limit(json_t *config, enum expired_kind kind, int64_t age_ns);
bool station_raise_age_limit(json_t *streams, enum expired_kind kind, int64_t age_ns);

/* ---- restore_confirm.c ---- */

#define EXPIRY_CONFIRMED_KEY "expiry_confirmed" /* a flag of a station's first saved stream */
/* Applies --max-age to `stations` (arrays of saved streams, by label), and appends those with expired data to `list`.
 * Returns EXIT_DONE if there are none, or if the user accepts the loss. Changes nothing on the server. */
int stations_confirm_expiry(struct transfer *t, json_t *stations, json_t *list);

/* ---- restore_copy.c: restore --as ---- */

/* Turns the saved partitions of a station into those of its copy, which have the member `original`. false: t->failure. */
must_check bool copy_prepare(struct transfer *t, json_t *streams, json_t *manifest);
bool stream_is_copy_of(json_t *info, json_t *saved); /* an earlier run has made it from the same backup */
bool copy_fail_taken(struct transfer *t);            /* sets t->failure; returns false */
void copy_print_advice(const char *name, const char *original);

struct renaming { /* of the entries of one stream */
	bool is_on;
	struct buf from, to; /* the beginnings of the subjects; empty: they stay */
	struct buf text;
};
void renaming_init(struct renaming *r, json_t *saved);
void renaming_deinit(struct renaming *r);
void renaming_append(struct renaming *r, struct buf *to, const struct backup_entry *entry);

/* ---- restore_mqtt.c: `saved` is the store of MQTT in the manifest, `info` the StreamInfo of the server's ---- */

void mqtt_store_describe(json_t *saved); /* before the next two */
bool mqtt_store_is_copy_of(json_t *info, json_t *saved);
must_check bool mqtt_store_may_replace(struct transfer *t, json_t *info, json_t *saved); /* false: t->failure */

#endif

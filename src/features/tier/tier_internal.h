/* SPDX-License-Identifier: Apache-2.0 */
/* tier_internal — shared by the files of src/features/tier. */
#ifndef THEBES_TIER_INTERNAL_H
#define THEBES_TIER_INTERNAL_H

#include "definition.h"
#include "format.h"
#include "ownership.h"
#include "thebes/s3.h"
#include "thebes/tier.h"

#define FOLDER_KIND "tier_folder"
#define TIER_REQUEST_NS SECONDS(10)  /* for a request with little data */
#define TIER_TRANSFER_NS SECONDS(60) /* for a whole object */

struct tiers {
	struct tiers_parts parts;
	struct io *io;     /* borrowed */
	struct diag *diag; /* borrowed */
	struct object_watch tier_watch, folder_watch;
	struct io_timer timer; /* off while the catalogue has neither tiers nor folders */
	uint64_t listed_index; /* of the catalogue, when has_objects was set */
	bool has_objects, is_closed;
	struct list jobs, stores, tests, removals;
	struct map movers; /* of struct mover (owned), by group */
	uint64_t step_count;
	struct operator_file {
		struct tier_credentials credentials;
		uint64_t read_ns; /* 0: never */
		bool is_reading;
		const char *problem; /* static; NULL: the last read has succeeded */
	} file;
	struct tier_cache {
		struct list loads;      /* owned; the last used one first */
		struct list left_waits; /* of struct tier_wait, after tiers_close */
		size_t bytes;
		struct io_timer timer;
	} cache;
	struct folders *folders; /* owned; NULL before the first step */
};

/* ---- tiers.c ---- */

/* The first member of work for a worker thread, which is freed after `done`. */
struct tier_job {
	struct io_job job;
	struct list link;
	bool uses_disk;
	void *owner; /* borrowed; NULL: the result is not needed any more, and `done` is not called */
	void (*done)(struct tier_job *j);
	void (*deinit)(struct tier_job *j);
};
void tier_job_submit(struct tiers *t, struct tier_job *j);
static inline struct log *tiers_log(const struct tiers *t) { return t->parts.stations->groups->log; }
struct ownership tier_ownership(const struct tiers *t, const struct stream *s); /* of a replica, before an inventory */
void tiers_on_stream_removed(void *tiers, void *station);
/* Appends "BUCKET/PREFIX/CLUSTER/". */
void tier_cluster_folder_print(struct buf *to, const struct tiers *t, const struct object *tier);

/* ---- store.c: a tier with its credentials and its TLS context ---- */

struct tier_place {                       /* a folder in a tier */
	struct buf account, tier, folder; /* folder: "BUCKET/PREFIX…/" */
};
void tier_place_init(struct tier_place *p, struct slice account, struct slice tier, struct slice folder);
void tier_place_deinit(struct tier_place *p);
bool tier_place_is_in(const struct tier_place *p, struct slice account, struct slice tier);
struct slice tier_place_prefix(const struct tier_place *p); /* the folder without the bucket */
void tier_key_print(struct buf *to, const struct tier_place *p, const struct tier_object *o);
/* Sets *out for the next request. ERR_AGAIN: certificates or credentials are being loaded. ERR_INVALID: *why has the reason,
 * borrowed like *out. */
must_check enum err tier_bucket(struct tiers *t, const struct tier_place *p, struct s3_bucket *out, const char **why);
/* Gives the zeroed `c` the keys that the tier had at the last tier_bucket. */
void tier_cipher_init(struct tier_cipher *c, struct tiers *t, const struct tier_place *p, const struct tier_object *o);
struct tier_activity { /* in progress on this node */
	unsigned uploads, cleanings;
};
/* The caller changes the numbers. The pointer stays valid while one of them is not 0. */
struct tier_activity *tier_activity(struct tiers *t, const struct tier_place *p);
void tier_log_undeleted(struct tiers *t, const struct tier_place *removed, const char *why);
void tier_stores_trim(struct tiers *t); /* frees those of removed tiers; after tiers_close all */

/* ---- cache.c ---- */

void tier_cache_init(struct tiers *t);
void tier_cache_close(struct tiers *t);

/* ---- cleaner.c: lists a folder and deletes objects in it, one request at a time ---- */

struct cleaner;
struct cleaner_ops {
	bool (*listed)(struct cleaner *c, const struct tier_object *name); /* true: it is to be deleted */
	void (*listing_ended)(struct cleaner *c);
	void (*deleted)(struct cleaner *c, const struct tier_object *o); /* may be NULL */
	void (*answered)(struct cleaner *c, const char *why);            /* each request; why NULL: it has succeeded */
};

#define TIER_VERSIONING_PROBLEM                                                                                        \
	"the bucket has versioning, so it keeps removed and erased messages: turn versioning off, and delete the old " \
	"versions"

struct cleaner {
	struct tiers *tiers;
	const struct tier_place *place; /* borrowed */
	const struct cleaner_ops *ops;
	struct list doomed;
	size_t doomed_count;
	bool is_listing, lists_first;
	bool has_written_version; /* set by the owner, from its last upload */
	bool has_warned_of_versioning;
	bool is_listing_paused;       /* by the owner */
	struct buf listed, next_page; /* the last key of the listing, and the token of an empty page */
	struct s3_request *request;
	uint64_t retry_at_ns;
};
void cleaner_init(struct cleaner *c, struct tiers *t, const struct tier_place *place, const struct cleaner_ops *ops);
void cleaner_deinit(struct cleaner *c);
void cleaner_delete(struct cleaner *c, const struct tier_object *o);
void cleaner_list(struct cleaner *c); /* begins a listing; none may be in progress */
void cleaner_step(struct cleaner *c);
static inline bool cleaner_is_idle(const struct cleaner *c) { return !c->is_listing && c->doomed_count == 0; }

/* ---- folders.c: on the catalogue's leader ---- */

void folders_step(struct tiers *t);
void folders_close(struct tiers *t);
unsigned folders_claim(struct tiers *t, struct slice account, struct slice tier); /* returns their number */
/* Appends the folder of a stream; returns false if the catalogue has none yet. */
must_check bool folder_print(struct buf *to, const struct tiers *t, struct slice account, uint64_t group);

/* ---- mover.c, upload.c and disposal.c: on a stream's leader ---- */

/*   IDLE ──> READING ──> PACKING ──> ANNOUNCING ──> PUTTING ──> VERIFYING ──> COMMITTING ──> IDLE
 * A failure leads to IDLE. The upload that an earlier leader has announced goes from IDLE to VERIFYING.
 * The other changes of the manifest go from IDLE to COMMITTING. OVER follows any of them when the term ends. */
enum mover_phase {
	MOVER_IDLE,
	MOVER_READING,
	MOVER_PACKING,
	MOVER_ANNOUNCING,
	MOVER_PUTTING,
	MOVER_VERIFYING,
	MOVER_COMMITTING,
	MOVER_OVER
};
/* Of several problems, a stream reports that of the first duty. */
enum mover_duty { DUTY_READ, DUTY_UPLOAD, DUTY_DELETE, DUTY_COUNT };

struct upload {
	enum tier_op op; /* TIER_ADD or TIER_REPLACE */
	struct tier_object object;
	uint64_t next, end;    /* the sequences [next, end] are still to be read */
	uint64_t bytes_wanted; /* of a new object */
	bool is_due;           /* else only the time of the first message is read */
	struct tier_builder builder;
	struct stream_read read;
	bool is_reading;
	struct buf bytes; /* of the object, from its packing until its request */
	struct s3_digests digests;
	bool is_announced;          /* it may be written */
	struct tier_job *job;       /* borrowed */
	struct s3_request *request; /* borrowed */
	unsigned *count;            /* tier_activity.uploads, while it includes this one */
};

struct disposal {
	struct cleaner cleaner;
	ARRAY(struct discard);         /* the objects that the stream has given up */
	bool has_inventory, has_rival; /* as in struct ownership */
	uint64_t kept_count, inventory_at_ns;
	struct inventory_result { /* of the last or current one */
		uint64_t unknown_count;
		bool has_rival, is_claim;
	} inventory;
	bool is_claim_due;
	struct buf claimed; /* struct tier_object: unknown ones, which are deleted after a barrier */
};

struct mover {
	struct tiers *tiers;
	uint64_t group, term;
	struct buf stream;
	struct tier_place place;
	enum mover_phase phase;
	bool is_settled; /* everything that was proposed before it began is applied */
	bool examines_first;
	struct io_timer soon;
	struct upload upload;
	struct stream_req req;
	enum tier_op op;       /* of `req`; 0: a barrier */
	bool confirms_claimed; /* `req` was proposed after disposal.claimed was listed */
	struct buf leaving;    /* struct tier_object: they leave the manifest with the record in flight */
	int64_t oldest_ns;     /* time of the first message behind uploaded_to; 0: not read yet */
	uint64_t examined_to;  /* the search for objects to remove or rewrite continues behind this sequence */
	uint64_t retry_at_ns, retry_ns, read_failed_ns;
	uint64_t unreadable_first; /* of the object of that read */
	bool is_claim_requested;
	bool is_announced_missing; /* the object that an earlier leader has announced */
	struct disposal disposal;
	struct buf problems[DUTY_COUNT];
};
void movers_step(struct tiers *t);
void movers_close(struct tiers *t);
unsigned movers_claim(struct tiers *t, struct slice account, struct slice tier); /* returns their number */
void movers_note_read(
	struct tiers *t, uint64_t group, const struct tier_object *o, const char *why /* NULL: it has succeeded */);
struct stream *mover_stream(struct mover *m); /* NULL: the term is over */
void mover_enter(struct mover *m, enum mover_phase to);
void mover_set_problem(struct mover *m, enum mover_duty duty, const char *doing, const char *why /* NULL: none */);
void mover_announce(struct mover *m, struct stream *s); /* m->upload.object */
void mover_commit(struct mover *m, enum tier_op op, const struct tier_object *o);
void mover_abandon_upload(struct mover *m);
void mover_upload_failed(struct mover *m, const char *doing, const char *why);
void upload_start(struct mover *m, struct stream *s); /* of m->upload */
void upload_adopt(struct mover *m); /* verifies and commits m->upload.object, which an earlier leader has written */
void upload_step(struct mover *m, struct stream *s);
void upload_reset(struct mover *m); /* cancels what is in progress */

void disposal_init(struct mover *m);
void disposal_deinit(struct disposal *d);
void disposal_step(struct mover *m, const struct stream *s);
/* Takes an object that this stream has written, unless the stream still names it. No record about it may be in flight. */
void disposal_add(struct mover *m, const struct stream *s, const struct tier_object *o);
void disposal_list(const struct disposal *d, struct buf *objects); /* appends them as struct tier_object */
bool disposal_takes_uploads(const struct disposal *d);             /* false: too many deletions are left */
size_t disposal_done_count(const struct disposal *d);
size_t disposal_take_done(struct disposal *d, struct tier_object done[TIER_FORGOTTEN_MAX]);
void disposal_begin_claim(struct disposal *d);
void disposal_delete_claimed(struct mover *m, const struct stream *s);

/* ---- removals.c: on each node that had a replica of a removed stream ---- */

void tier_removals_open(struct tiers *t); /* blocks */
void tier_removals_add(struct tiers *t, const struct station *station);
void tier_removals_step(struct tiers *t);
void tier_removals_close(struct tiers *t);

/* ---- bucket_test.c ---- */

void tier_tests_close(struct tiers *t);

#endif

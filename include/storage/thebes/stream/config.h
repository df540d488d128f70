/* SPDX-License-Identifier: Apache-2.0 */
/* stream/config — the configuration of a stream. */
#ifndef THEBES_STREAM_CONFIG_H
#define THEBES_STREAM_CONFIG_H

#include "thebes/base.h"
#include "thebes/js_error.h"
#include "thebes/subject_transform.h"

enum stream_retention { STREAM_LIMITS, STREAM_INTEREST, STREAM_WORKQUEUE };
enum stream_storage { STREAM_FILE, STREAM_MEMORY };
enum stream_compression {
	STREAM_UNCOMPRESSED,
	STREAM_S2 /* the name is nats-server's; see src/storage/stream/packing.c */
};
enum stream_discard { STREAM_DISCARD_OLD, STREAM_DISCARD_NEW };

struct stream_mapping {                     /* of subjects */
	char *src, *dest;                   /* owned; dest NULL: there is no mapping */
	struct subject_transform *compiled; /* owned */
};

/* The waits after the first, second, … failure of a message; the last one repeats. */
#define RETRY_DELAY_KEY "thebes.retry_delay" /* in the metadata of a consumer */
#define RETRY_DELAY_MAX_NS SECONDS(UINT64_C(366) * 86400)
#define RETRY_DELAYS_FORM "up to 32 durations of at most 8784h, such as 10s,1m,10m"
enum { RETRY_DELAYS_MAX = 32 };
struct retry_delays {
	size_t count;
	int64_t ns[RETRY_DELAYS_MAX];
};
must_check bool retry_delays_parse(struct slice text, struct retry_delays *out); /* sets *out only if it is valid */
void retry_delays_print(struct buf *b, const struct retry_delays *delays);

struct dead_letters_config {                      /* thebes/dead_letters.h */
	int is_on, ignores_expired, holds;        /* booleans */
	int64_t max_age_ns, max_count, max_bytes; /* of one stream; max_age_ns 0: no limit */
	char copy_to[160];                        /* a subject of another stream, or empty */
};

enum { STREAM_SCHEMA_NAME_MAX = 128 };
/* What happens to a message that does not match: it is rejected; rejected and kept as a dead letter; stored. */
enum stream_schema_mode { STREAM_SCHEMA_ENFORCE, STREAM_SCHEMA_DEAD_LETTER, STREAM_SCHEMA_OBSERVE };
extern const char *const stream_schema_mode_names[]; /* ends with NULL */
must_check bool stream_schema_mode_parse(struct slice name, enum stream_schema_mode *mode);
struct stream_schema {
	char name[STREAM_SCHEMA_NAME_MAX + 1]; /* empty: none is attached */
	int64_t version;                       /* the API sets it to the active one */
	enum stream_schema_mode mode;
};
bool stream_schema_equal(const struct stream_schema *a, const struct stream_schema *b);

struct stream_keys {                          /* retention by key (thebes/station_keys.h) */
	int is_on;                            /* boolean */
	int64_t tombstone_age_ns, partitions; /* partitions 0: one */
};

struct stream_by_name {     /* thebes/station_by_name.h */
	int is_on;          /* boolean */
	int64_t partitions; /* 0: one */
};

enum { STREAM_TIER_NAME_MAX = 64 };
struct stream_tier {                               /* thebes/stream/tier.h */
	char name[STREAM_TIER_NAME_MAX + 1];       /* empty: none */
	int64_t local_max_age_ns, local_max_bytes; /* 0: no such limit; both 0: an hour */
};

#define PROTECT_KEY "thebes.protect"                /* in the metadata */
#define NEEDS_GROUP_KEY "thebes.needs_group"        /* in the metadata */
#define ACKS_KEY "thebes.acks"                      /* in the metadata (thebes/station_acks.h) */
#define EARLY_DEFAULT_KEY "thebes_early_by_default" /* in stored configurations and backups */
enum stream_acks { STREAM_ACKS_SYNCED, STREAM_ACKS_EARLY };

#define PAUSE_SCHEDULES_KEY "thebes.pause_schedules" /* in the metadata */

/* The keys `thebes.*` of the metadata, or their defaults (thebes/station_settings.def). Plain values, which are copied with the struct. */
#define HTTP_HEADERS_KEY "thebes.http_headers"
enum { STREAM_HTTP_HEADERS_BYTES_MAX = 255 };

struct stream_stages {
	struct stream_schema schema;
	struct dead_letters_config dead_letters;
	struct stream_keys keys;
	struct stream_tier tier;
	struct stream_by_name by_name;
	int64_t dedup_content_ns;       /* window in which a payload is stored only once; 0: off */
	int64_t default_max_deliveries; /* of new groups; 0: none */
	int64_t keep_finished_ns;       /* thebes/stream/finished.h; 0: off */
	struct retry_delays default_retry_delay;
	int is_protected;      /* boolean: deletion protection */
	int needs_group;       /* boolean: thebes/consumer_queue.h */
	int has_priorities;    /* boolean: thebes/priorities.h */
	int pauses_schedules;  /* boolean: no delayed message, schedule or recurring job fires */
	int has_lineage;       /* boolean: each message is stored with its producer */
	enum stream_acks acks; /* as requested; station_acks_early has the mode in effect */
	bool has_acks;         /* the metadata has that key */
	char http_headers[STREAM_HTTP_HEADERS_BYTES_MAX + 1]; /* that REST keeps: names, with commas */
};

struct stream_source; /* thebes/stream/sources.h */

struct stream_config {
	char *name, *description; /* owned, never NULL */
	char **subjects;          /* owned */
	size_t subject_count;
	enum stream_retention retention;
	enum stream_storage storage;
	enum stream_discard discard;
	enum stream_compression compression;                                            /* of new messages */
	int64_t max_consumers, max_msgs, max_bytes, max_msgs_per_subject, max_msg_size; /* -1 = unlimited */
	int64_t max_age_ns, duplicate_window_ns;                                        /* 0 = none */
	int64_t subject_delete_marker_ttl_ns;                                           /* 0 = no markers */
	uint64_t first_seq; /* of the first message; 0 means 1 */
	/* For consumers: the defaults and the maxima; 0: none. */
	int64_t consumer_inactive_threshold_ns, consumer_max_ack_pending;
	int num_replicas;
	bool no_ack, sealed, deny_delete, deny_purge, discard_new_per_subject, allow_rollup_hdrs, allow_direct;
	bool allow_msg_ttl;               /* the header Nats-TTL of a message says when it expires */
	bool allow_atomic, allow_batched; /* atomic batches; fast batches */
	bool allow_msg_counter, allow_msg_schedules;
	bool is_persist_async;           /* has an effect only with jetstream.early_acks_for_async */
	bool is_early_by_default;        /* thebes/station_acks.h. Stored, but neither shown nor compared */
	struct stream_mapping transform; /* subject_transform: of messages before they are stored */
	struct stream_mapping republish; /* of messages after they are stored */
	bool republish_headers_only;
	struct stream_source *sources; /* owned; with is_mirror the only one is the mirror's origin */
	size_t source_count;
	bool is_mirror;
	bool mirror_direct; /* it answers direct gets for its origin */
	bool hides_owners;  /* only in a copy that is printed for clients */
	struct stream_stages stages;
	char *metadata;       /* owned: JSON object text, or NULL */
	char *placement;      /* owned: JSON object text, or NULL; kept and shown */
	char *template_owner; /* owned, or NULL: set at creation only, and never by this server */
	char *creator;        /* owned, or NULL (thebes/auth_creator.h). Stored, but neither shown nor compared */
	/* Owned; NULL unless a region has made the stream read-only (thebes/stream/frozen.h). It has the configuration that
	 * clients see, and that applies when the stream is writable again. */
	char *frozen_settings;
	char *frozen_saves; /* owned, or NULL: a stream of the account, whose messages this one is being filled with */
	uint64_t frozen_from; /* the first of them */
	bool is_restoring;    /* a backup is being restored: clients do not see the stream yet */
	/* Stored, but neither shown nor compared. Flows use it (docs/internals/flows.md#restores). */
	struct stream_restored {
		uint64_t index;  /* of the catalogue, at the end of the restore; 0: it was not restored */
		uint64_t backup; /* the same for streams that were saved together */
	} restored;
	/* In a cluster it rises with each update, so that a leader whose catalogue is behind undoes none. Else 0. */
	uint64_t revision;
};
static inline bool stream_config_is_tiered(const struct stream_config *c) { return c->stages.tier.name[0]; }
void stream_config_deinit(struct stream_config *c);
void stream_config_copy(struct stream_config *to, const struct stream_config *from);
/* Parses a request of STREAM.CREATE or STREAM.UPDATE, with the types that Go's decoder accepts. Fills in defaults
 * and checks everything that does not depend on other streams.
 * On failure returns false, sets *e and leaves *c empty. */
must_check bool stream_config_parse(struct stream_config *c, struct slice json, struct js_error *e);
/* Parses the same request from a client, where duplicate_window has a maximum (jetstream.limits.duplicate_window, in
 * ns; 0: none). A request without duplicate_window gets at most the maximum. */
must_check bool stream_config_request(
	struct stream_config *c, struct slice json, int64_t duplicate_window_max_ns, struct js_error *e);
/* Sets or removes the attachment in the metadata. Returns false with *e set if the metadata would be too large. */
must_check bool stream_config_set_schema(
	struct stream_config *c, const struct stream_schema *schema, struct js_error *e);
/* Parses a value of the header Nats-TTL: seconds, a duration of Go, or `never` (*seconds is -1). Returns false if it is
 * invalid. */
must_check bool ttl_parse(struct slice value, int64_t *seconds);
/* Appends the JSON object in the form that clients receive (always-present fields first). */
void stream_config_print(struct buf *b, const struct stream_config *c);
/* Appends it as it is stored: with the revision. */
void stream_config_encode(struct buf *b, const struct stream_config *c);
bool stream_config_equal(const struct stream_config *a, const struct stream_config *b); /* ignores the revision */
/* Returns the JetStream API level that a server needs for these settings (`_nats.req.level`). */
unsigned stream_config_api_level(const struct stream_config *c);
/* Returns true if an update may change `now` into `next`; else sets *e. */
must_check bool stream_config_can_update(
	const struct stream_config *now, const struct stream_config *next, struct js_error *e);
/* Makes the configuration for the time of a restore: without limits, because they must only count the messages that the
 * backup keeps. */
void stream_config_for_restore(struct stream_config *to, const struct stream_config *from);
/* Returns true if a subject of the stream overlaps the pattern (10065). */
bool stream_config_overlaps(const struct stream_config *c, struct slice subject_pattern);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* region_internal — declarations shared by the files of this module. */
#ifndef THEBES_REGION_INTERNAL_H
#define THEBES_REGION_INTERNAL_H

#include "chunk.h"
#include "number_set.h"
#include "thebes/js_reply.h"
#include "thebes/json_writer.h"
#include "thebes/leaf_link.h"
#include "thebes/origins.h"
#include "thebes/region_health.h"
#include "thebes/stored_quotas.h"

#define REGION_API "$JS.API.THEBES.REGION."
#define SAVED_DESCRIPTION "messages that only this region had, of stream " /* and its name */

#define SAVED_SCHEMA_KEY "unmerged.schema" /* in the metadata of a saved stream: the schema of its messages */

struct regions {
	const struct api *api;   /* borrowed */
	const char *server_name; /* borrowed */
	json_t *peers;           /* owned: peers.c */
	struct task_kind controller_kind, copier_kind;
	struct stations *stations;     /* borrowed */
	struct catalogue *catalogue;   /* borrowed */
	struct membership *membership; /* borrowed; NULL on a single node */
	struct leafs *leafs;           /* borrowed; NULL until the node serves */
	struct leaf_link_service service;
	struct list links;   /* of struct region_link (owned) */
	struct list updates; /* of struct update (borrowed from its copier, or owned): those that are being stored */
	struct list spools;  /* of struct spool (borrowed from its update, or owned until its file is closed) */
	uint64_t spool_memory_bytes;
	json_t *outdated_copies; /* owned: account -> the time until which the doctor reports one */
};

/* ---- state.c ---- */

void region_state_parse(struct region_state *out, const struct object *o); /* `o` may be NULL */
const char *region_role_name(enum region_role role);
enum region_role region_role_parse(struct slice name); /* REGION_NONE if it is none */
static inline bool region_role_copies(enum region_role r) { return r == REGION_FOLLOWING || r == REGION_PROMOTING; }
static inline bool region_role_is_frozen(enum region_role r) { return region_role_copies(r) || r == REGION_FENCED; }
bool globs_match_stream(struct slice globs, struct slice stream);
/* Adds the names of a JSON array. Returns false if it is invalid, or there would be too many. */
must_check bool globs_add(struct buf *globs, const json_t *names);
json_t *globs_to_json(struct slice globs);
uint64_t region_tenure(void *catalogue, struct slice account); /* for struct stations */
void region_wipe_login(struct region_state *s);
/* Appends the name of an object of the server that belongs to a pair of names. */
void region_record_name_print(struct buf *b, struct slice first, struct slice second);

/* ---- sharing_records.c: which definitions, such as flows and alerts, the regions share ---- */

#define SHARING_RECORD_KIND "region_mark"
extern const char *const copied_kinds[]; /* each follows those that it names; ends with NULL */

enum definition_sharing { SHARING_NONE, SHARING_OWN, SHARING_SHARED };
struct sharing_record {
	enum definition_sharing sharing;
	uint64_t version;   /* SHARED: that of the origin's object which the copy has stored; 0: none */
	bool lacks_secrets; /* that version had secrets that could not be opened */
};
/* `o` needs only its kind, account and name. */
struct sharing_record sharing_record_get(const struct catalogue *catalogue, uint64_t side, const struct object *o);
/* The same, and the first revision for SHARING_OWN. */
void sharing_record_put(struct catalogue *catalogue, uint64_t side, const struct object *o,
	struct sharing_record record, struct object_req *r);
/* Returns true if a copy of these stations gets the definition, unless it is a region's own. */
bool definition_is_copied(const struct object *o, struct slice globs);
standby_fn definition_is_on_standby;
bool inbox_is_shared(
	const struct regions *all, struct slice account, struct slice stream, const struct region_state *s);

/* ---- describe.c: the answer to OBJECT ---- */

/* Returns the definition that the request names; NULL with *e set unless the description lists it. */
const struct object *region_offered_object(const struct region_request *q, uint64_t *side, struct js_error *e);
void region_object_print(struct buf *b, const struct regions *all, const struct object *o, uint64_t side);

/* ---- deletions.c ---- */

#define STREAM_ID_BIT ((uint64_t)1 << 52)                      /* in each id, and in no number of a group */
uint64_t region_stream_id(const struct catalogue_stream *row); /* no other history of the catalogue repeats it */
void deletions_describe(struct buf *b, const struct region_request *q);

/* ---- outdated.c ---- */

#define REGION_OUTDATED_TEXT "the other region " REGION_OUTDATED_CAUSE ": " REGION_OUTDATED_REMEDY
#define SILENT_ORIGIN_TEXT                                                                                             \
	"the old side does not answer, so this region stays read-only. `thebes region promote --force` gives up "      \
	"the messages that were not copied; `thebes region status` shows the lag"
#define SWITCH_REFUSAL_TEXT REGION_OUTDATED_TEXT ". Until then only `thebes region promote --force` switches"
bool chunk_is_outdated(const struct chunk_head *h, struct slice items);
void regions_note_outdated_copy(const struct regions *all, struct slice account);

/* ---- peers.c: the regions that call this one, in the memory of the catalogue's leader ---- */

void peers_note_call(struct regions *all, const struct region_request *q);
json_t *peers_of(const struct regions *all, struct slice account); /* borrowed; may be NULL */
bool peer_is_copy(const json_t *peer, const struct region_state *s);
/* Returns the time since this side, or with 0 any side, has called as a copy; UINT64_MAX: it has not. */
uint64_t peers_silence_ns(const struct regions *all, struct slice account, const struct region_state *s, uint64_t side);
/* Returns true if another writable region with the same epoch calls. */
bool peers_have_rival(const struct regions *all, struct slice account, const struct region_state *s);
void peers_status_print(struct buf *b, const struct regions *all, struct slice account);
struct slice region_own_name(const struct regions *all);

/* ---- local_groups.c ---- */

/* On the leader of a stream that was copied again: proposes the local groups of its predecessor. Returns true if it has
 * them all already. */
bool local_groups_restore(const struct regions *all, struct station *s);
/* The stream's part of a report. `request` is that of the controller. */
void local_groups_report(
	struct buf *b, const struct regions *all, struct station *s, struct slice request, uint64_t common);

/* ---- settings.c ---- */

static inline const struct stream_config *station_settings_now(const struct station *s)
{
	return stream_catalogue_config(station_stream(s));
}
static inline bool station_is_frozen(const struct station *s)
{
	return station_settings_now(s)->frozen_settings != NULL;
}
bool station_is_saved(const struct station *s); /* it has messages that a switch has left behind */
static inline bool station_is_copy(const struct station *s) { return station_is_frozen(s) && !station_is_saved(s); }
bool station_is_plain_inbox(const struct station *s); /* of a flow without an aggregate */
bool settings_are_of_plain_inbox(struct slice name, struct slice settings);
/* `state` gives the names of the stations, and the side. */
bool station_is_in_region(const struct regions *all, const struct station *s, const struct region_state *state);
bool settings_are_in_region(
	struct slice name, struct slice settings, struct slice globs); /* of a stream of the origin */
/* Appends the settings with which the stream is writable. */
void station_settings_print(struct buf *b, const struct station *s);
/* Parses the settings with which a frozen stream is writable. Returns false for any other stream. */
must_check bool settings_parse_frozen(struct stream_config *out, const struct stream *s);
/* Makes the configuration of a stream with these settings, or with `is_frozen` that of its read-only form. Replicas,
 * placement and tier are those of `local`. Returns false with *e set. */
must_check bool settings_to_config(struct stream_config *out, struct slice settings, const struct stream_config *local,
	bool is_frozen, struct js_error *e);

/* ---- link.c ---- */

struct region_link;
/* The caller's memory until `done` or region_call_cancel, zeroed except for `done`. */
struct region_call {
	void (*done)(struct region_call *q, struct slice answer); /* empty: there is none */
	struct region_link *link;                                 /* private; NULL: not in progress */
	uint64_t id, sent_ns;
	uint64_t bytes; /* in: how large the answer may be */
};
/* Returns this node's link for the account, shared with its other tasks; NULL until the node serves. */
struct region_link *region_link_ref(struct regions *all, struct slice account, const struct region_state *s);
void region_link_unref(struct region_link *k); /* NULL allowed */
void region_links_free(struct regions *all);
/* `request` follows `THEBES.REGION.LINK.`. Returns false if there is no connection; `done` is then not called. */
must_check bool region_call(struct region_link *k, struct region_call *q, struct slice request, struct slice body);
/* Returns how much further answers may have. Many copies that are behind must not fill the origin's memory. */
uint64_t region_link_spare_bytes(const struct region_link *k); /* NULL allowed */
uint64_t region_link_progress_ns(const struct region_link *k); /* when bytes of any answer last arrived */
bool region_link_is_open(const struct region_link *k);         /* NULL allowed */
bool region_link_is_outdated(const struct region_link *k);     /* the connected node is */
void region_call_cancel(struct region_call *q);
/* Replaces the text with the reason why a call has failed, and returns its kind. `answer` may be empty. */
enum redial_failure region_failure_print(struct buf *b, const struct region_link *k, struct slice answer);
extern const struct leaf_link_service region_link_service;

/* ---- history.c ---- */

/* Stored in the same entry as the copied messages. */
struct copy_position {
	uint64_t through;
	uint64_t writer; /* history.own of the origin; 0: nothing was copied */
	uint64_t order;  /* read_head.after_order */
	uint64_t origin_last;
	uint64_t origin_group; /* chunk_history.group; 0: not known */
	int64_t current_ns; /* the copy had everything that was stored before; 0: it has never reached the origin's end */
	bool is_whole;      /* the stream is known to have a state that this writer had */
	struct epochs epochs; /* of the origin; the stream takes them over for the sequences that an entry adds */
};
struct copy_position copy_position_get(const struct stream *s);
/* Ends an entry of stream_entry_begin, and skips the sequences up to the position. */
void copy_position_propose(struct stream *s, const struct copy_position *p, struct stream_req *r);
struct history history_get(const struct stream *s);
/* Returns the highest sequence up to which both have the messages of one writer. */
uint64_t history_common(const struct history *a, const struct history *b);

/* ---- sets.c ---- */

/* The members of a set, in a copy with those of its update. */
struct set_view {
	struct stream *stream;
	enum copy_set set;
	uint64_t last;                         /* bounds sequences */
	uint64_t first;                        /* of live messages; 0: no bound */
	const struct number_set *added, *gone; /* borrowed; both may be NULL */
};
uint64_t set_count(const struct set_view *v); /* `last` bounds only the live messages of the stream itself */
bool set_has(const struct set_view *v, uint64_t member);
/* The copy: appends an ITEM_WINDOW from this word on. Returns the word for the next one; 0: the set ends in it. */
uint64_t set_window_append(struct buf *b, const struct set_view *v, uint64_t from);
/* The origin: appends an ITEM_WORDS for each range of the window that differs. */
void set_differences_append(struct buf *b, const struct set_view *v, const struct item *window);
/* The copy: appends, as u64, its members that the words lack. Returns false if they have one that it lacks. */
bool set_surplus_append(struct buf *members, const struct set_view *v, const struct item *words);

/* ---- strays.c ---- */

/* On the leader of a writable stream. Returns true while it has consumers that may be strays. */
bool region_remove_strays(const struct regions *all, struct station *s);

/* ---- regions.c ---- */

static inline struct regions *regions_of(const struct task *t)
{
	size_t offset = t->stream.n ? offsetof(struct regions, copier_kind) : offsetof(struct regions, controller_kind);
	return (struct regions *)((uintptr_t)t->kind - offset);
}
/* Returns the state of the running controller (no stream) or copier; NULL if there is none on this node. */
void *region_task_state(const struct stations *t, struct slice account, struct slice stream);
/* Returns the stations of the account in order of name. The caller frees the array. */
struct station **region_stations(const struct stations *t, struct slice account, size_t *count);
json_t *region_json_load(struct slice text);                                        /* NULL unless it is an object */
static inline uint64_t region_json_digest(uint64_t hash) { return hash >> 11 | 1; } /* JavaScript keeps it exact */

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* controller — the task on the leader of the catalogue. It changes the role when the other side has answered, and makes
 * streams, schemas and users match the role and the origin's description. Each pass compares everything again, so a
 * new leader continues without a record of progress.
 *
 *   timer ──> a call to the other side, and one to each stream's leader ──> a pass ──> changes of the catalogue ──> a pass */
#ifndef THEBES_REGION_CONTROLLER_H
#define THEBES_REGION_CONTROLLER_H

#include "region_internal.h"
#include "thebes/catalogue_schemas.h"
#include "thebes/catalogue_users.h"

enum { CHANGES_MAX = 32 }; /* in flight, and missing streams in one request */

enum { FORMER_ORIGINS_MAX = 8 };

/* The last answer of a stream's leader. */
struct stream_report {
	struct controller *controller; /* borrowed */
	struct buf name;
	json_t *status; /* owned; NULL: no answer yet */
	uint64_t answered_ns;
	struct local_call call;
	const char *request; /* static: the body of the next call, for local groups; may be NULL */
	bool is_wanted;
};

/* A request to the catalogue, which may outlive its task. */
struct controller_change {
	struct list link;
	struct controller *controller; /* borrowed; NULL: the task has stopped */
	struct catalogue_req req;
	struct object_req object;
	struct buf event;                                                  /* for the log; may be empty */
	void (*refused)(struct controller *ctl, const struct js_error *e); /* of an object; may be NULL */
};

/* A region that this writable one has followed. */
struct former_origin {
	struct controller *controller; /* borrowed */
	struct region_state address;   /* with the login */
	struct region_link *link;      /* shared (ref); NULL while it is not called */
	struct region_call call;
	uint64_t side;   /* 0: not known */
	uint64_t digest; /* of its last description */
	uint64_t next_ns;
	enum region_role role; /* NONE: not known */
	struct buf problem;
};

struct controller {
	struct task *task; /* borrowed */
	struct regions *regions;
	struct region_state state;
	struct region_link *link; /* shared (ref); may be NULL */
	struct region_call call, schema_call;
	struct {
		struct region_call call;
		json_t *progress;   /* owned: controller_objects.c */
		struct buf putting; /* the key of the last put */
		uint64_t equal_index,
			equal_digest; /* of the catalogue and the description, when nothing was left to do */
	} objects;
	struct {
		uint64_t last_id;                        /* of the stream that this region has deleted last */
		uint64_t seen_index, confirmed_revision; /* when no record was left to remove */
		uint64_t confirmed_id;                   /* the origin's last_id when this copy last equalled it */
	} deletions;
	struct former_origin former[FORMER_ORIGINS_MAX];
	size_t former_count;
	bool has_rival; /* the old side has answered that it is writable, with the same epoch */
	struct io_timer timer, pass_timer;
	struct list changes; /* of struct controller_change (owned) */
	size_t change_count;
	bool awaits_flows; /* fenced for a planned switch: the streams stay writable while flows finish their batches */
	bool may_fence;    /* promoting: each copier has taken a chunk since the role has changed */
	bool is_ending;    /* the role is being changed, which restarts the task */
	struct map reports; /* name -> struct stream_report (owned) */
	json_t *origin;     /* owned: the last description; NULL: there is none that may be followed */
	json_t *missing;    /* owned: the origin's ids of the copies that this description lacks */
	uint64_t started_ns, contact_ns, stale_since_ns; /* contact_ns 0: none yet */
	uint64_t heard_ns;       /* the last contact, or progress of the link while an answer was awaited */
	bool is_refused;         /* the last answer was an error */
	bool is_origin_outdated; /* as the last answer shows */
	int64_t contact_wall_ns;
	struct buf link_problem, problem, logged; /* `problem`: the first of the last pass */
	enum redial_failure link_failure;         /* the kind of `link_problem` */
	bool is_equal;                            /* the last pass has found nothing to do */
	uint64_t equal_ns; /* the last time at which that was so, with the other side in contact */
};

/* controller.c */
void controller_start(struct task *t, const struct object *object);
void controller_stop(struct task *t);
/* Returns the request for a change, and logs the text when it is made. The pass has then found a difference. */
struct catalogue_req *controller_change(struct controller *ctl, const char *format, ...) printf_like(2, 3);
static inline struct object_req *controller_object_change(struct catalogue_req *req) /* for that result */
{
	return &CONTAINER_OF(req, struct controller_change, req)->object;
}
void controller_delete_object(struct controller *ctl, const struct object *o, struct catalogue_req *req);
/* Returns the body of DESCRIBE and FENCE. `names_streams`: the other side may have no role any more. */
json_t *controller_request_new(const struct controller *ctl, uint64_t digest, bool names_streams);
void controller_on_fence_answer(struct controller *ctl, enum region_role role, uint64_t epoch);
void controller_pass_soon(struct controller *ctl);
void controller_set_request(
	struct controller *ctl, const struct station *s, const char *request); /* stream_report.request */
/* Records that this pass has found a difference. Returns false if the change must wait, because many are in flight. */
bool controller_request_change(struct controller *ctl);
void controller_note_problem(struct controller *ctl, const char *format, ...) printf_like(2, 3);
json_t *controller_report(const struct controller *ctl, const struct station *s); /* borrowed; NULL: there is none */
/* Returns true while the stream's leader may still store an update, which must not be cut short. */
bool controller_awaits_copier(const struct controller *ctl, const struct station *s);

/* controller_streams.c */
void controller_adjust_streams(struct controller *ctl);

/* controller_definitions.c */
void controller_adjust_users(struct controller *ctl);
void controller_adjust_schemas(struct controller *ctl);
void controller_on_schema(struct region_call *q, struct slice answer);
/* Returns false with *e set if a first copy would replace something that the account has. */
must_check bool region_check_empty(const struct regions *all, struct slice account, const struct region_state *s,
	struct slice user, struct js_error *e);

/* controller_objects.c */
void controller_adjust_objects(struct controller *ctl);
void controller_on_object(struct region_call *q, struct slice text);
void controller_objects_print(struct buf *b, const struct controller *ctl);

/* outdated.c */
bool controller_finds_outdated(const struct controller *ctl, const json_t *description);
bool controller_has_outdated_origin(const struct controller *ctl); /* that still answers; `ctl` may be NULL */

/* deletions.c */
void controller_adjust_deletions(struct controller *ctl);
/* Removes the oldest objects of a kind: those up to a revision, and those beyond a number. */
void controller_remove_records(struct controller *ctl, const char *kind, uint64_t revision_max, size_t kept_max);

/* former_origins.c */
void controller_remember_origin(struct controller *ctl, uint64_t side); /* that has answered at the state's address */
void controller_forget_origins(struct controller *ctl);
void controller_load_former(struct controller *ctl);
void controller_watch_former(struct controller *ctl);
void controller_free_former(struct controller *ctl);
void controller_former_print(struct buf *b, const struct controller *ctl);

/* local_groups.c */
/* Returns true once the catalogue has the local groups of a stream that is to be copied again, at most at `common`. */
bool controller_has_kept_groups(struct controller *ctl, const struct station *s, json_t *report, uint64_t common);
/* Returns true once it has those of the first partition for a new one. */
bool controller_has_groups_for_partition(struct controller *ctl, const char *stream);
void controller_remind_of_partition(struct controller *ctl, const char *stream); /* after its creation is proposed */
void controller_adjust_kept_groups(struct controller *ctl);

/* status.c */
void controller_report_self(const struct controller *ctl, json_t *body); /* adds this copy's name and lag */
bool controller_has_heard_lately(const struct controller *ctl, uint64_t heard_ns);
bool controller_finds_origin_silent(const struct controller *ctl, uint64_t patience_ms); /* never with 0 */
bool controller_is_connected(const struct controller *ctl);
void stream_names_print(struct buf *b, const struct station *s); /* the fields stream, station and partition */

/* commands.c */
must_check bool region_check_id(const struct region_request *q, const struct region_state *s, struct js_error *e);
void region_take_over(struct region_state *s, bool is_unplanned, int64_t contact_ns);
void region_drop_address(struct region_state *s);

/* describe.c */
uint64_t schema_version_digest(const struct catalogue_schema_version *v);

#endif

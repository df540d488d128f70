/* SPDX-License-Identifier: Apache-2.0 */
/* alert_state — the conditions of one alert, and its unsent changes. No I/O.
 *
 *   observation ─> conditions ─begin, worsen, end─> changes ─alert_state_compose─> message ─alert_state_finish─> nothing */
#ifndef THEBES_ALERT_STATE_H
#define THEBES_ALERT_STATE_H

#include "definition.h"

enum {
	ALERT_STATE_CONDITIONS_MAX = 50, /* of one trigger; one more stands for the rest */
	ALERT_STATE_CHANGES_MAX = 20,    /* further ones are only counted */
	ALERT_STATE_SINGLES_MAX = 5,     /* more waiting changes become a summary */
};

/* ---- the findings of one check ---- */

struct observation {
	json_t *found;    /* id -> condition */
	json_t *ends;     /* id -> nanoseconds from now until an event's condition ends */
	json_t *hidden;   /* keys of the stations, nodes and checks that are not reported in full */
	unsigned covered; /* the triggers for which everything else was seen */
};
void observation_init(struct observation *o);
void observation_deinit(struct observation *o);

/* Texts may be NULL. They are cleaned and cut. */
struct condition {
	enum trigger trigger;
	const char *identity; /* tells it from other conditions with the same names and check */
	const char *account, *station, *group, *node;
	const char *check, *text, *remedy; /* check: of the doctor */
	const char *severity;              /* of the doctor's finding */
	json_int_t metric;                 /* whose growth is reported; 0: there is none */
};
void observation_add(struct observation *o, const struct condition *c);
/* The event happened, and its condition ends after so long; with 0 it is over. */
void observation_add_event(struct observation *o, const struct condition *c, uint64_t remaining_ns);
void observation_hide_station(struct observation *o, const char *account, const char *station);
void observation_hide_node(struct observation *o, const char *node);
void observation_hide_check(struct observation *o, const char *check);

/* ---- the state ---- */

struct alert_state {
	json_t *fields; /* owned: those of the object alert_state */
	bool is_dirty;  /* the state has changed since the owner cleared this */
	/* Owned, and lost with the leader. By id: when it was first found; when it ends unless it is found again. */
	json_t *first_found, *ends_at;
};
/* Continues a stored state, if it is that of this alert. `stored` may be empty. */
void alert_state_init(struct alert_state *state, const struct object *alert, struct slice stored);
/* Records the epoch of the account's regions. A shared alert has run in another region since an earlier one, and may have
 * resolved the stored conditions there: those that still hold are reported again. */
void alert_state_set_epoch(struct alert_state *state, uint64_t epoch, bool is_shared);
void alert_state_deinit(struct alert_state *state);

struct alert_state_clock {
	uint64_t now_ns;
	int64_t wall_ns;
};
struct alert_state_moves {
	unsigned begun, ended;
};
struct alert_state_moves alert_state_observe(struct alert_state *state, const struct alert_definition *d,
	const struct observation *o, struct alert_state_clock clock);

static inline json_t *alert_state_conditions(const struct alert_state *state)
{
	return json_object_get(state->fields, "conditions");
}
static inline json_t *alert_state_message(const struct alert_state *state)
{
	return json_object_get(state->fields, "message");
}
json_t *alert_state_condition_copy(json_t *condition); /* without the fields that only the state needs */
size_t alert_state_change_count(const struct alert_state *state);
/* Completes the message, which has "id" and "data", with the oldest change. If more changes wait than `allowed_count`
 * messages may be sent now, it becomes a summary of all. */
#define ALERT_STATE_NO_SUMMARY SIZE_MAX
void alert_state_compose(struct alert_state *state, json_t *message /* taken */, size_t allowed_count);
/* Keeps the message, if it resolves an incident and there is room, until the alert is replaced. Call before alert_state_finish. */
void alert_state_keep_refused(struct alert_state *state);
/* Drops the message. `failure` is "" if all went well. */
void alert_state_finish(struct alert_state *state, bool is_accepted, const char *failure, int64_t wall_ns);
/* A final failure replaces the present one, and stays until the next message. Any other counts only if there is none. */
void alert_state_note_failure(struct alert_state *state, const char *failure, bool is_final);
bool alert_state_clear_failure(struct alert_state *state); /* returns false if there is none, or it is final */

json_t *alert_time_new(int64_t wall_ns); /* RFC 3339, in whole seconds */
/* Returns valid UTF-8 without control characters, cut to about `bytes_max`. */
json_t *alert_text_new(const char *text, size_t bytes_max);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* station_loss — describes what a change removes or stops protecting (docs/operate/protection.md). Previews,
 * questions and refusals all use it. Part of the module stations; pure functions.
 *
 * A loss is a JSON object, the schema "Loss" of the REST API. It has a count for each kind of thing that the change
 * concerns, and null for a count that is not known. The losses of partitions add up. */
#ifndef THEBES_STATION_LOSS_H
#define THEBES_STATION_LOSS_H

#include "thebes/js_error.h"
#include "thebes/json.h"

struct stream_config;

#define JS_ACCEPT_LOSS "thebes_accept_loss" /* confirms a JetStream request about a protected stream */
#define LOSS_UNKNOWN (-1)
#define LOSS_BY_EXPIRY "lets a group expire, so that no messages are kept for it" /* an effect */

bool config_is_protected(json_t *config); /* of a stream; accepts NULL */

void loss_add(json_t *loss, const char *key, json_int_t count /* or LOSS_UNKNOWN */);
/* Adds a phrase that continues "the change …", unless the loss has it. */
void loss_add_effect(json_t *loss, const char *format, ...) printf_like(2, 3);
/* For these three, `info` is the information of a stream. Without its "state", the counts are not known. */
void loss_add_deletion(json_t *loss, json_t *info);
void loss_add_purge(json_t *loss, json_t *info);     /* with dead letters, the state needs "resent_messages" */
void loss_add_schedules(json_t *loss, json_t *info); /* with the delayed messages and recurring jobs */
/* Compares only the settings, so the result is the same on every node, and whatever the stream stores. */
void loss_add_settings(json_t *loss, const struct stream_config *now, const struct stream_config *next);

json_int_t info_finished_count(json_t *info);
int64_t config_finished_age_ns(const struct stream_config *c); /* how long it keeps finished jobs; 0: not at all */

/* `flow` is an entry of THEBES.FLOW.LIST. The name of a plain stream is case-sensitive. */
bool flow_report_reads(json_t *flow, const char *station, bool is_station);
bool flow_report_writes(json_t *flow, const char *station, bool is_station);
void loss_add_flows(json_t *loss, json_t *flows, const char *station, bool is_station);      /* that stop without it */
#define LOSS_OF_AGGREGATE "discards the flow's open windows, totals and undelivered results" /* an effect */
#define LOSS_OF_BACKLOG "drops the messages that a source with retention ack keeps only for the flow" /* an effect */
/* Returns the effect of a new start on a flow that then has this definition; NULL if there is none. */
const char *flow_start_effect(json_t *definition, json_t *start /* may be NULL */);

struct filter_setting { /* what decides the fate of the messages that a group skips, with retention ack */
	bool is_queue, has_other_group;
	bool discards_letters; /* dead letters are on, and expire or give way to newer ones */
};
struct filter_setting filter_setting_of(const struct stream_config *config, bool has_other_group);
void loss_add_filter(json_t *loss, struct filter_setting setting); /* for a group that gets a new filter */

/* Sets "is_protected", and "text": such as "removes 7 messages; releases the name", or empty if nothing is lost. */
void loss_describe(json_t *loss, bool is_protected);
static inline bool loss_is_empty(json_t *loss) { return !*json_get_text(loss, "text"); }
/* Emptying or removing an empty station needs one only if the station is protected. */
bool loss_needs_confirmation(json_t *loss);
/* Sets the error that refuses a described loss. `label` is such as "station jobs". */
void loss_set_refusal(struct js_error *e, const char *label, json_t *loss);
/* Appends the kinds of the loss as one token. Traffic changes it only between nothing and something of a kind. */
void loss_print_kinds(struct buf *to, json_t *loss /* may be NULL */);
/* Returns true if the loss has nothing beyond the kinds of that token. */
bool loss_is_within_kinds(json_t *loss, struct slice kinds);
/* Appends a hash of what a preview was based on, by which its confirmation names it. */
void plan_print_revision(struct buf *to, json_t *basis);
/* Returns the answer that refuses an unconfirmed change of `name`, with its described loss. Takes over `loss`. */
json_t *loss_refusal_new(const char *name, json_t *loss);
struct operation;
/* Returns the answer to a call that the user may not make, else NULL. `subject` begins with `$JS.API.`. */
typedef json_t *denial_fn(void *arg, struct slice subject);
/* For a station request that has ended: if it asks for a confirmation of a change that the user may not make, replaces its
 * result by that denial. */
void station_operation_prefer_denial(struct operation *op, denial_fn *deny, void *arg);
struct auth_session;
/* Adds the missing permission on a station, if there is one, to the error for a subject that the user may not send. */
void denial_add_right(json_t *error, const struct auth_session *session, struct slice subject);
/* Appends the description of an error. Its `(missing right: "…")`, which programs parse, becomes a sentence. */
void denial_print_for_user(struct buf *to, struct slice description);
/* Returns true if a station request was refused before any of its calls was, so that nobody has counted that. */
bool station_result_is_own_refusal(json_t *result);

#endif

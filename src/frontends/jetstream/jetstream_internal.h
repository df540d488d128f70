/* SPDX-License-Identifier: Apache-2.0 */
/* jetstream_internal — shared by the handlers of JetStream's requests. */
#ifndef THEBES_JETSTREAM_INTERNAL_H
#define THEBES_JETSTREAM_INTERNAL_H

#include "thebes/api_request.h"
#include "thebes/consumer_pull.h"
#include "thebes/jetstream_api.h"
#include "thebes/frontend_handlers.h"

/* The work that outlasts its request. It exists from api_init to api_deinit. */
struct jetstream_work {
	struct list snapshots;   /* struct snapshot: backups in progress */
	struct list holds;       /* struct hold: streams whose tasks wait for a backup */
	struct list scan_views;  /* struct scan_view: of queries in progress */
	struct list restores;    /* struct restore: backups that are being restored */
	struct list dispatchers; /* struct dispatcher (owned) */
	struct map dispatchers_by_key;
};
struct jetstream_work *jetstream_work_of_api(const struct api *a);

/* Appends `,"lost":…` and the other fields about accepted loss. next_seq: sequence of the next message; 0: left out. */
void api_survey_print(struct buf *b, const struct stream_survey *v, uint64_t next_seq);
/* Starts the empty `header` with that of the message, and adds its stream, subject, sequence and time. */
void api_direct_header(struct buf *header, const struct api_request *r, const struct stream_msg *m);
/* direct/batch.c: a direct get with `batch` or `multi_last`. The second function takes over `body`. */
bool api_direct_is_batch(const struct json_t *body);
void api_direct_batch(struct api_request *r, struct station *s, struct json_t *body);
/* job_counts.c: answer CONSUMER.LIST, and STREAM.INFO after its sync, if they have ONLY_JOBS_KEY. */
void api_count_jobs_of_groups(struct api_request *r, struct station *s);
void api_count_jobs_of_stream(struct api_request *r);
/* scan.c: answers a get that has the member `thebes_scan`, whose value is `body`. */
void api_scan(struct api_request *r, struct station *s, struct json_t *body);
/* Returns the reason if `request`, the subject after `$JS.API.`, is one that only API level 5 has. The `nats` command
 * sends these whatever the level is. */
const char *api_level_5_refusal(struct slice request);
/* Returns true if the request is answered, because its header asks for a higher API level. */
bool api_refuse_level(struct api_account *a, const struct api_row *row, const struct msg *m);
must_check bool api_members_are_known(struct api_request *r); /* false: r->error is set */
bool api_ack_is_denied_pull(const struct msg *m);             /* `+NXT` of a user who is denied pull requests */
/* Like api_body, but ignores a body that is no object or array, as nats-server does where all members are optional. */
must_check bool api_optional_body(
	struct api_request *r, const struct js_param *params, size_t count, struct json_t **root);
/* Returns false, with r->error set, if the sender of a get may not see the messages of this subject. */
bool api_may_get(struct api_request *r, struct slice subject);
void api_snapshots_check_owners(struct api *a);
void api_snapshots_end(struct api *a, const struct account *account); /* ends the backups of the account */
void api_restores_end(struct api *a, const struct account *account);  /* the same for restores */
void api_restores_free(struct api *a);
/* Like api_station, but also finds a hidden stream that is kept because the end of its restore may be lost. */
struct station *api_station_or_kept(struct api_request *r);
/* Returns true if `from` may publish to all subjects to which the stream in a request to restore republishes. */
bool api_may_restore(const struct api_account *a, struct slice body, struct sink *from);
/* Parses r->body, the configuration of a new stream, into r->config. Returns false if the request is answered, because
 * the stream exists or may not be created. */
must_check bool api_check_new_stream(struct api_request *r);
/* Appends a StreamInfo, without its braces. */
void api_stream_info_print(struct buf *b, struct station *s, const struct stations *stations);
/* creators.c */
struct slice api_sender_as_creator(const struct api_request *r); /* borrowed from r; empty: it is not recorded */
void api_choose_stream_creator(struct api_request *r);           /* sets that of r->config, for a new stream */
void api_choose_group_creator(const struct api_request *r, struct buf *creator);
/* Returns true if `from` may publish to all subjects to which a stream with this configuration republishes. */
bool api_may_republish(const struct api_account *a, struct slice config, struct sink *from);
/* protection.c. These two return true if they have refused the request, because its stream is protected. */
/* Returns true after refusing a reader's request that would reset or remove a group (group_rights.c). */
must_check bool api_group_rights_refuse(struct api_request *r);
must_check bool api_protection_refuses(struct api_request *r);
must_check bool api_protection_refuses_update(struct api_request *r, const struct station *s); /* to r->config */
bool api_body_only_confirms(const struct api_request *r); /* of a deletion, which takes no other body */
bool api_stream_ready(struct api_request *r);
void api_stream_answer(struct api_request *r);
/* Handle a message that has reached its leader, or relay it again. They return false for "no responders". */
bool api_handle_request(struct api_account *a, size_t prefix_n, const struct msg *m);
/* Hands a pull to the consumer of a stream that this node leads. Returns false if there is none. `by_name` is the
 * parsed body of a pull that names the station, and NULL for any other. */
bool api_pull_from(struct station *s, struct slice consumer, const struct msg *m, const struct pull_request *by_name);
/* pulls/: returns false unless the pull is for all partitions of a station. */
bool api_dispatch_pull(const struct api_arrival *q, const struct api_rights *rights, bool *has_responder);
void pull_answer(struct account *account, const struct msg *pull, const char *status);
void api_dispatchers_init(struct api *a);
void api_dispatchers_check_owners(struct api *a);
void api_dispatchers_end(struct api *a, const struct account *account); /* without statuses */
bool api_handle_ack(struct api_account *a, const struct msg *m);
bool api_handle_relayed_ack(struct api_account *a, const struct msg *m, uint64_t sent_path); /* enum ack_path */
bool api_handle_flow_control(struct api_account *a, const struct msg *m);
/* Delivers a named ack (thebes/auth_by_name.h) to the sink again, with its partition. */
bool api_deliver_named_ack(struct sink *sink, const struct msg *m);
void api_choose_replicas(struct api_request *r); /* of a new stream that has `auto` */
/* Chooses the members for the replicas of the stream in r->config, for r->catalogue_req. Returns false if the request
 * is answered. */
must_check bool api_place(struct api_request *r);
uint16_t api_own_member(const struct api *a); /* as a bit; 0 on a single node */

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* api_cluster — carries requests to their leaders, and asks the leaders of streams. */
#ifndef THEBES_API_CLUSTER_H
#define THEBES_API_CLUSTER_H

#include "thebes/api_request.h"
#include "thebes/station_index.h"

enum api_relayed {           /* relay_msg.what */
	API_RELAYED_REQUEST, /* number: the length of `$JS.API.` or `$JS.DOMAIN.API.` */
	API_RELAYED_READ,    /* the same for a pull or a direct get, which have statuses instead of errors */
	API_RELAYED_ACK,
	API_RELAYED_FLOW_CONTROL,
	API_RELAYED_CHANGE, /* a stream was created or updated, and its leader answers; number: the catalogue's index */
	API_RELAYED_QUESTION, /* gather.c; number: of the question */
	API_RELAYED_ANSWER,
	API_RELAYED_GET_OFFER,  /* replica_get.c: like API_RELAYED_READ; header: the sender's applied index */
	API_RELAYED_GET_RETURN, /* the same on its way back: the replica answers */
};
static_assert(API_RELAYED_ACK + 1 == RELAY_API_FORWARDED_COUNT, "the first three have rights and a sender");
/* Returns false unless the relay delivers the message; then *rights is what the node of its client has found. */
bool api_relayed_rights(const struct api *a, const struct msg *m, struct api_rights *rights);
struct api_route {
	enum api_relayed what;
	union { /* relay_msg.number */
		size_t prefix_n;
		size_t ack_path; /* enum ack_path */
	};
	struct slice stream; /* empty: for the leader of the catalogue */
	struct api_rights rights;
	bool may_use_replica;
};
/* Returns false if this node handles the message; else it is on its way to the leader. */
bool api_relay(struct api_account *a, const struct api_route *route, const struct msg *m);
/* Returns the group of a stream that is placed on several nodes; else 0. */
uint64_t api_replicated_group(const struct api_account *a, struct slice stream);
/* Lets another node run a request about a stream from its beginning, and ends it here. */
void api_pass_to_node(struct api_request *r, uint64_t node);
struct msg api_relayed_as_msg(struct api_account *a, const struct relay_msg *m);
/* Implements relay_handler.refuse; `arg` is the struct api. */
void api_on_refused(void *arg, const struct relay_msg *m, enum relay_refusal why);
void api_change_on_relayed(struct api_account *a, const struct relay_msg *m);
/* replica_get.c: offers to answer `get` here, if this node has a replica. Returns false if it sent nothing. */
bool api_replica_get_offer(struct api *a, const struct station *s, const struct relay_msg *get);
/* Handle the two relayed messages. They return false if the request is left to the leader. */
bool api_replica_get_on_offer(struct api_account *a, const struct relay_msg *m);
bool api_replica_get_on_return(
	struct api_account *a, const struct relay_msg *m, const struct msg *get, api_handler *answer);
/* Returns true if the failed request of a follower was passed on to the leader, and is freed. */
bool api_replica_get_pass_on(struct api_request *r);
/* Calls `then` when all nodes that are up have applied the catalogue as far as this one, or after a second. */
void api_after_spread(struct api_request *r, api_handler *then);
bool api_has_spread(const struct api_request *r);
/* Lets the leader of the created or updated stream answer. */
void api_answer_change(struct api_request *r);
must_check bool api_is_clustered(struct api_request *r); /* false: the request is answered */

/* What the leaders of streams reported. */
struct gathered {
	/* Of all streams of the account, then of each station_config_tier. No reserved bytes, no number of streams. */
	const struct station_usage *usage;
	struct slice names;      /* as passed to api_gather */
	const struct buf *infos; /* a StreamInfo without braces for each name; empty: its leader did not answer */
};
/* Asks all nodes about the streams of the account that they lead, then calls `done`. `names` is copied; each name ends
 * with a newline. */
void api_gather(
	struct api_request *r, struct slice names, void (*done)(struct api_request *r, const struct gathered *g));
void api_gather_on_question(struct api *a, const struct relay_msg *m);
void api_gather_on_answer(struct api *a, const struct relay_msg *m);
/* Adds the answer of a node to `usage`, an array like that of struct gathered, and to the `count` infos, as far as it
 * is well-formed. */
void api_gathered_parse(struct slice answer, struct station_usage *usage, struct buf *infos, size_t count);
void api_gatherings_end(struct api *a); /* without answers */

/* Returns false if cluster.permissions stops a client's request. Those of local clients always pass. */
bool api_may_cross(const struct api_account *a, enum cluster_way way, struct slice subject, struct slice reply);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* stan — serves the clients of NATS Streaming (docs/internals/stan.md). A channel is a station, a subscription or a queue
 * group is a consumer, and clients and subscriptions are objects of the catalogue.
 *
 *   client ──_STAN.pub──> its node: rights ──────────────────────────────────> station ──> PubAck
 *   client ──other requests, acks──> its node: rights ──> catalogue's leader ──> consumer
 *   client <──deliveries, heartbeats─────────────────────────────┘
 *
 * Loop thread only. */
#ifndef THEBES_STAN_H
#define THEBES_STAN_H

#include "thebes/conf.h"
#include "thebes/objects.h"
#include "thebes/station.h"

struct json_t; /* jansson's */
struct membership;
struct api;
struct stan;
struct stan_listing;

enum {
	STAN_CLIENTS_MAX = 65536,        /* of an account */
	STAN_SUBSCRIPTIONS_MAX = 262144, /* of an account */
	STAN_CHANNEL_BYTES_MAX = 255,
	STAN_NAME_BYTES_MAX = 1024, /* of an inbox, a durable name, a queue group, a guid or a connection id */
	STAN_IN_FLIGHT_MAX = 1048576,
	STAN_LISTED_MAX = 1000,
};

/* All borrowed until stan_free. */
struct stan_parts {
	const struct conf *conf; /* read again after a reload */
	struct stations *stations;
	struct catalogue *catalogue;
	const struct membership *membership; /* NULL on a single node */
};
struct stan *stan_new(const struct stan_parts *parts);
/* For the handlers of requests (api_attach). The second returns NULL while nothing is attached. */
void stan_attach(struct stan *stan, struct api *api);
struct stan *stan_of_api(const struct api *api);
/* Serves the accounts that have appeared since. Accepts NULL. */
void stan_open_accounts(struct stan *s);
/* Ends the work in progress without replies; clients and subscriptions stay stored. Accepts NULL. */
void stan_free(struct stan *s);

struct stan_counts {
	uint64_t clients, subscriptions; /* of the whole cluster */
};
struct stan_counts stan_count(const struct stan *s); /* zeros for NULL */

struct stan_list_request {
	const struct auth_session *user; /* sees its own clients and the channels on which it has a right */
	struct slice channel;            /* only this one; empty: all */
	uint64_t offset, limit;          /* of each list */
	void (*done)(void *arg, struct json_t *result /* taken */); /* never inside stan_list */
	void *arg;
};
/* Lists clients, channels and subscriptions. `s` may be NULL: the lists are then empty, and so is `cluster_id`. The
 * caller frees the listing, in `done` or before it. */
struct stan_listing *stan_list(struct stan *s, struct stations *stations, const struct stan_list_request *request);
void stan_listing_free(struct stan_listing *l);

object_check_fn stan_object_check;

#endif

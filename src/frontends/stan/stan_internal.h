/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of the stan module that every node runs. Those of the leader are in leader.h. */
#ifndef THEBES_STAN_INTERNAL_H
#define THEBES_STAN_INTERNAL_H

#include <jansson.h>

#include "protocol.h"
#include "thebes/auth_channels.h"
#include "thebes/js_reply.h"
#include "thebes/local.h"
#include "thebes/stan.h"
#include "thebes/wire.h"

#define STAN_LEADER_SUBJECT SLICE("_GR_.stan.leader") /* clients neither publish nor receive under `_GR_.` */
#define STAN_CLIENT_KIND "stan_client"
#define STAN_SUBSCRIPTION_KIND "stan_subscription"
#define STAN_CHANNEL_KEY "stan.channel" /* in the metadata of a stream that was made for a channel */
#define STAN_REPLY_HEADER SLICE("Stan-Reply")
#define STAN_POLL_NS MILLIS(2) /* while a request waits for a channel, or for this node's catalogue */

struct stan {
	struct stan_parts parts;
	struct io *io;     /* borrowed */
	struct diag *diag; /* borrowed */
	struct buf cluster_id;
	uint64_t seed, tick_count;
	struct map accounts; /* name -> struct stan_account (owned) */
	struct object_watch client_watch, subscription_watch;
	struct stan_counts counts;
	bool is_leading;
	bool has_followed; /* another leader has changed objects since the last check */
	struct io_timer timer;
	struct list listings;
};

/* The publishes that await their PubAck, by the number in their reply subject. */
struct sent_publishes {
	struct sink sink;
	struct sub sub;
	struct stan_publish **ring; /* owned, with its publishes; NULL for one that is answered */
	uint64_t capacity, first, next;
};

struct stan_account {
	struct stan *stan;       /* borrowed */
	struct account *account; /* borrowed */
	struct local_client server;
	struct sink sink;
	struct sub subs[STAN_ENVELOPE]; /* by verb */
	struct map registrations;       /* key -> struct registration (owned): two for each client */
	struct map channels;            /* name -> struct channel (owned): a cache */
	struct map publishers;          /* key of a registration -> struct publisher (owned) */
	struct buf key;                 /* scratch of publish_accept */
	struct sent_publishes sent;
	struct list forwards;
	size_t forward_count;
	struct stan_leader *leader; /* owned; NULL unless this node leads */
};

static inline struct io *stan_io(const struct stan_account *a) { return a->stan->io; }
static inline struct slice stan_json_text(json_t *object, const char *path)
{
	return slice_of_str(json_get_text(object, path));
}

/* ---- stan.c ---- */

/* Appends the subject of a verb, such as `_STAN.sub.test-cluster`. */
void stan_subject_print(struct buf *to, const struct stan *s, enum stan_verb verb);
/* Sends a message to a client. Returns false if nobody has received it. */
bool stan_send(struct stan_account *a, struct reply_to to, struct slice reply, struct slice body);
/* Returns where the PubAck for the publish `m` goes. */
struct reply_to stan_pub_ack_to(const struct msg *m);
/* Sends a request to the JetStream API as the server, again while there is no leader. */
void stan_call(struct local_client *server, struct local_call *call, struct slice body, const char *format, ...)
	printf_like(4, 5);
/* Returns the reply that a call has got; for a call without one, an error in the same form. */
json_t *stan_call_result(const struct local_msg *answer);
void stan_denial_print(struct buf *to, const struct auth_session *user, const char *action, struct slice channel);

/* ---- registry.c: the stored clients, as this node knows them ---- */

struct registration {
	struct buf key, client_id;
};
/* Appends the key of a user's client: by its connection id, or by its client id if that is empty. */
void registration_key_print(struct buf *to, struct slice user, struct slice client_id, struct slice conn_id);
void registry_open(struct stan *s);
void registry_load(struct stan_account *a);
void registry_clear(struct stan_account *a);
json_t *stan_object_fields(const struct object *o);

/* ---- channels.c ---- */

/* Valid until channels_sweep. */
struct channel {
	struct stan_account *account; /* borrowed */
	struct buf name, stream, final_subject;
	struct auth_channel rights;
	uint64_t group;     /* of the stream; 0: it does not exist */
	bool has_subject;   /* the stream stores the subject with the channel's name */
	struct buf problem; /* why the channel cannot be used or created; empty: none */
	uint64_t catalogue_index, expires_ns;
	struct local_call creation;
	uint64_t created_until_ns; /* another node has created it, and this one waits for its row */
};
/* Describes a valid channel, which need not exist. */
struct channel *channel_get(struct stan_account *a, struct slice name);
enum channel_state { CHANNEL_READY, CHANNEL_COMING, CHANNEL_REFUSED };
/* Begins to create the channel unless it exists. CHANNEL_REFUSED: see `problem`. */
enum channel_state channel_prepare(struct channel *c, bool shares_subject);
void channels_init(struct stan_account *a);
void channels_sweep(struct stan_account *a);
void channels_deinit(struct stan_account *a);
/* Appends the channel for which the stream was made. Returns false for any other stream. */
bool channel_of_station(const struct station *s, struct buf *name);

/* ---- publish.c ---- */

/* `q` is valid. `token` is the channel in the subject of `m`. */
void publish_accept(struct stan_account *a, const struct msg *m, const struct auth_session *user,
	const struct stan_request *q, struct slice token);
void publish_refuse(struct stan_account *a, struct reply_to to, struct slice guid, struct slice error);
void publishers_init(struct stan_account *a);
void publishers_sweep(struct stan_account *a);
void publishers_deinit(struct stan_account *a);

/* ---- leader.c ---- */

void leader_start(struct stan_account *a);
void leader_stop(struct stan_account *a); /* does nothing unless it runs */
void leader_tick(struct stan_account *a);
/* Handles an ack or the answer to a heartbeat that arrived at the leader's own node. */
void leader_on_notice(struct stan_account *a, const struct stan_request *envelope, const struct stan_request *q);

/* ---- listing.c ---- */

void listings_detach(struct stan *s); /* the module closes: they are never completed */

#endif

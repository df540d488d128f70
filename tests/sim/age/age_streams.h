/* SPDX-License-Identifier: Apache-2.0 */
/* age_streams — a client that gives two streams the shapes of old ones, and its model of the messages that they keep.
 *
 *   DENSE   keeps its newest messages, at a high sequence
 *   RARE    a bucket with one busy key, or a work queue whose jobs are acknowledged. One message in up to 100,000 survives:
 *           a key or a waiting job, a dead letter, or a delayed message. Some survivors are deleted later */
#ifndef THEBES_TESTS_SIM_AGE_STREAMS_H
#define THEBES_TESTS_SIM_AGE_STREAMS_H

#include "sim/age/age.h"
#include "sim/age/kept_watch.h"
#include "sim/node/node_peer.h"

enum { AGE_STREAMS = 2, AGE_MACHINES_MAX = 5 };

enum age_goal {
	AGE_PUBLISH,
	AGE_REST,
	AGE_READ,   /* reads each live message that the model keeps */
	AGE_DELETE, /* deletes the streams */
};

struct age_streams_options {
	struct age *age;   /* borrowed */
	struct peer *peer; /* borrowed; the simulator connects and polls it */
	unsigned replicas;
	uint64_t pace_ns; /* the average time between two bursts of a stream */
	unsigned machine_count;
	/* Returns the replica of a stream on the machine with this index; NULL: it has none, or does not serve. */
	struct stream *(*replica_of)(void *arg, unsigned machine, const char *name);
	void *arg;
};

struct age_streams *age_streams_new(const struct age_streams_options *options);
void age_streams_free(struct age_streams *as); /* close the peer first */
/* Sends the next requests, and checks the segments of all replicas. Returns a violation, borrowed; NULL: none. */
const char *age_streams_step(struct age_streams *as, enum age_goal goal);
/* Returns true if the streams have reached the goal of the last step, and no request is in flight. */
bool age_streams_are_done(const struct age_streams *as);
/* Returns true while AGE_HEAVY has messages left to publish and remove. */
bool age_streams_are_churning(const struct age_streams *as);
/* Returns the name of a stream; NULL if this seed lacks it. */
const char *age_stream_name(const struct age_streams *as, unsigned index);

#endif

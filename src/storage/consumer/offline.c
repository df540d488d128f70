/* SPDX-License-Identifier: Apache-2.0 */
/* A stream and its consumers without a group and an account. They apply entries as those of a follower do. */
#include "thebes/consumer_offline.h"

#include "thebes/consumer.h"
#include "thebes/stream/offline.h"

struct offline_stream {
	struct stream *stream; /* owned */
	struct consumers *consumers;
	struct fair_steps steps;
	struct step_share share; /* owned */
};

static void offline_stream_wake(void *arg) { (void)arg; }

static void offline_stream_close(void *owner)
{
	struct offline_stream *o = owner;
	consumers_free(o->consumers);
	stream_consumers_set(o->stream, NULL, NULL);
	stream_free(o->stream);
	fair_steps_deinit(&o->steps);
	mem_free(o);
}

static void *offline_stream_open(struct io *io, struct diag *diag, struct state *state, uint64_t group, uint64_t index)
{
	struct offline_stream *o = NEW(struct offline_stream);
	fair_steps_init(&o->steps, io);
	step_share_init(&o->share, &o->steps);
	const struct stream_options options = {
		.io = io, .diag = diag, .group = group, .replica = STREAM_REPLICA_NONE, .share = &o->share
	};
	const enum err e = stream_open(&options, &(struct stream_config) { 0 }, &o->stream);
	ASSERT(e == OK); /* only a group can fail */
	o->consumers = consumers_open(io, diag, o->stream, NULL, offline_stream_wake, NULL);
	if (stream_offline_load(o->stream, state, index) == OK) return o;
	offline_stream_close(o);
	return NULL;
}

static bool offline_stream_apply(void *owner, uint64_t index, struct slice body)
{
	const struct offline_stream *o = owner;
	return stream_offline_apply(o->stream, index, body);
}

static bool offline_stream_indexed_run(void *owner, uint64_t from, uint64_t to, struct group_seqs *run)
{
	const struct offline_stream *o = owner;
	return stream_offline_indexed_run(o->stream, from, to, run);
}

const struct log_index_reader offline_stream_reader = {
	.open = offline_stream_open,
	.apply = offline_stream_apply,
	.indexed_run = offline_stream_indexed_run,
	.close = offline_stream_close,
};

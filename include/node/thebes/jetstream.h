/* SPDX-License-Identifier: Apache-2.0 */
/* jetstream — opens and closes the modules of JetStream: log, raft, catalogue, stations and API, and in a cluster
 * peers, relay and membership. The node owns one by value.
 *
 *   jetstream_open (blocks) ──> groups elect leaders ──> jetstream_is_ready ──> clients are accepted
 *   ──> jetstream_close ──> closed */
#ifndef THEBES_JETSTREAM_H
#define THEBES_JETSTREAM_H

#include "thebes/jetstream_api.h"
#include "thebes/conf.h"
#include "thebes/log.h"
#include "thebes/catalogue.h"
#include "thebes/raft.h"
#include "thebes/put_back.h"
#include "thebes/station.h"

struct poison;
struct jetstream {
	struct io *io;         /* borrowed; NULL in JETSTREAM_OFF */
	struct diag *diag;     /* borrowed */
	struct log *log;       /* owned */
	struct poison *poison; /* owned */
	struct raft_groups groups;
	struct catalogue *catalogue; /* owned */
	struct stations stations;
	struct api api;
	struct upgrade upgrade;
	struct put_backs put_backs;
	/* in a cluster; else zeroed */
	struct peers peers;
	struct relay relay;
	struct membership *membership; /* owned */
	uint64_t opened_ns;
	enum { JETSTREAM_OFF, JETSTREAM_OPEN, JETSTREAM_CLOSING, JETSTREAM_CLOSED } state;
	bool is_ready, is_cleaned_up;
	bool serves_sdks, are_stations_purged; /* memory_stations.c */
	size_t resets_in_flight;               /* streams in memory that are being reset */
	struct io_timer timer;                 /* calls jetstream_is_ready again until it returns true */
	struct io_timer make_timer;            /* tries again to make groups that the journal had no space for */
	/* After a change: copies the catalogue from the journal to the state store. */
	struct io_timer store_timer;
	uint64_t stored_ns; /* the time of the last such copy */
};
void store_dir_print(struct buf *to, const struct conf *conf); /* appends the directory of the log */
/* Opens or creates the store in conf->jetstream.store_dir, and everything in it. Blocking: call it before the loop
 * runs. On failure `why` is one sentence for the log. Proposals in flight are charged to `memory`. `fatal` ends the
 * process (S17). state_ops: LMDB, or a simulated store. `cluster` is borrowed, and started later; NULL on a single
 * node. */
must_check enum err jetstream_open(struct jetstream *js, struct io *io, struct diag *diag, struct auth *auth,
	const struct conf *conf, struct cluster *cluster, const struct state_ops *state, struct mem_quota *memory,
	const struct memory_use *use, void (*fatal)(void *arg, const char *why), void *fatal_arg, char *why,
	size_t why_bytes);
/* Applies a reloaded configuration: which accounts have JetStream, and the limits of accounts and server. */
void jetstream_reload(struct jetstream *js, struct auth *auth, const struct conf *conf);
/* Returns true when every group that can have a leader has one, or after ten seconds: stored messages are served from
 * then on. In a cluster at once: requests wait for their leaders. */
bool jetstream_is_ready(struct jetstream *js);
void jetstream_turn_end(struct jetstream *js);
/* Moves the leaderships of this node to others, because it is about to stop. */
static inline void jetstream_hand_over(struct jetstream *js)
{
	if (js->state == JETSTREAM_OPEN && js->membership) membership_leave(js->membership);
}
static inline bool jetstream_has_handed_over(const struct jetstream *js)
{
	return js->state != JETSTREAM_OPEN || !js->membership || membership_has_left(js->membership);
}
/* Starts to close. jetstream_is_closed returns true when everything is closed. */
void jetstream_close(struct jetstream *js);
static inline bool jetstream_is_closed(const struct jetstream *js)
{
	return js->state == JETSTREAM_OFF || js->state == JETSTREAM_CLOSED;
}
/* Returns true if it cannot close because the disk is full. The waiting entries have not been acknowledged. */
static inline bool jetstream_is_stalled(const struct jetstream *js)
{
	return !jetstream_is_closed(js) && log_is_stalled(js->log);
}
/* Records the entry that is being applied, if any, when a fault on this thread ends the process (S11). A callback for
 * assert_note_set; async-signal-safe. */
void jetstream_crashed(void *jetstream);
void jetstream_deinit(struct jetstream *js);

extern const struct api_table node_requests;

#endif

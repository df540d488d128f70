/* SPDX-License-Identifier: Apache-2.0 */
/* sim — simulates src/base/io: a world of machines with virtual time, a faulty network, and disks that lose unsynced data.
 * It runs the same source as production, and a run is a function of its seed.
 *
 *   sim (time, random numbers, queue) ─┬─ sim_node "10.0.0.1": disk (survives) + process (struct io, workers as fibers; dies)
 *                                      ├─ sim_node "10.0.0.2" …
 *                                      └─ sim_client: scripted connections of a test
 *
 * A test creates a world and machines, boots software on them, runs the world until a time or a condition, crashes and
 * repairs machines, and boots again. One thread; nothing here is thread-safe, but two worlds share nothing.
 *
 * Rules for the software:
 * - It uses io.h only. A job of a worker is a fiber: every file call takes virtual time, in which the loop, other
 *   lanes and other machines continue. Between two file calls a job is not interrupted.
 * - It unwinds on ERR_CRASHED. When a process dies, every file call in progress or made later returns ERR_CRASHED at
 * once,
 *   so that straight-line code runs to its end and frees the memory on its stack. `done` of its job is never called,
 *   and no callback, timer, task or hook either. Then sim_program.teardown frees the software's memory. The world frees
 *   streams, listeners and files that are still open; closing them in teardown is harmless.
 * - Loop code between two callbacks takes no virtual time. Several events may share a turn, as in production. */
#ifndef THEBES_TESTS_SIM_SIM_H
#define THEBES_TESTS_SIM_SIM_H

#include <stdio.h>

#include "thebes/io.h"

struct sim;
struct sim_node;

/* Parts per million: the probability of an event. */
enum { PPM = 1000000 };

/* ---- the world ---- */

struct sim *sim_new(uint64_t seed);
/* Kills every process (teardown runs) and frees everything. */
void sim_free(struct sim *s);
uint64_t sim_seed(const struct sim *s);

/* The seeds of a test: `usual` of them from 0, unless the environment changes that. THEBES_SIM_TIMES=k: k times as
 * many. THEBES_SIM_SEED=n: only n; with THEBES_SIM_TRACE=1 it prints every event on stderr. */
struct sim_seeds {
	uint64_t first, end; /* [first, end) */
	bool is_single;      /* minimum counts do not apply */
	FILE *trace;         /* for sim_trace; or NULL */
};
struct sim_seeds sim_seeds(uint64_t usual);

uint64_t sim_now_ns(const struct sim *s); /* virtual time since the start of the world */
/* Returns a random number for tests, from the same seed. Never draw twice in one expression: the order depends on the
 * compiler. */
uint64_t sim_below(struct sim *s, uint64_t bound);
bool sim_chance(struct sim *s, uint64_t ppm);

/* Runs the next event. Returns false if there is none. */
bool sim_step(struct sim *s);
/* Runs all events of the next `ns`, and advances the time by `ns`. */
void sim_run_for(struct sim *s, uint64_t ns);
/* Runs until `is_done`, called after every event, returns true. Returns false after `limit_ns`, or if no event is
 * left. */
typedef bool sim_done_fn(void *arg);
must_check bool sim_run_until(struct sim *s, sim_done_fn *is_done, void *arg, uint64_t limit_ns);
/* Calls `act` after this time, outside of all machines, for a test's script (crash, repair). */
typedef void sim_act_fn(void *arg);
void sim_after(struct sim *s, uint64_t delay_ns, sim_act_fn *act, void *arg);

/* Returns a hash of everything observable so far: order and time of events, bytes on the network, file calls and their
 * results. The same program and seed give the same hash. sim_mix adds values that the test observes. */
uint64_t sim_hash(const struct sim *s);
void sim_mix(struct sim *s, const void *p, size_t n);
uint64_t sim_events(const struct sim *s);
/* From now on prints every event, one a line. NULL stops it. */
void sim_trace(struct sim *s, FILE *to);

/* Counts events of a run by name. A test requires minimum counts, so that a run without faults does not pass. The world
 * adds its own counts under "net …", "disk …", "node …" (sim_counts lists them). `name` is copied. */
void sim_count(struct sim *s, const char *name);
uint64_t sim_counted(const struct sim *s, const char *name);
typedef void sim_count_fn(void *arg, const char *name, uint64_t count);
void sim_counts(const struct sim *s, sim_count_fn *each, void *arg); /* sorted by name */

/* Adds a world's counts to a sum over many seeds; a zeroed tally is empty. */
struct sim_tally {
	struct sim_tally_row {
		char *name; /* owned */
		uint64_t count;
	} * rows; /* owned, sorted by name */
	size_t count;
};
void sim_tally_add(struct sim_tally *t, const struct sim *s);
uint64_t sim_tally_of(const struct sim_tally *t, const char *name);
void sim_tally_print(const struct sim_tally *t, FILE *to);
void sim_tally_deinit(struct sim_tally *t);

/* ---- machines ---- */

enum sim_state {
	SIM_OFF,     /* no power: peers get no reply */
	SIM_DOWN,    /* power, but no process: connections are rejected */
	SIM_BOOTING, /* sim_program.start is running */
	SIM_UP,
};
enum sim_crash {
	/* the process dies (kill -9, or its own exit); the kernel continues, with its page cache and its sockets */
	SIM_KILL,
	SIM_POWER, /* the machine dies: unsynced data is lost, in part or completely */
};

struct sim_program {
	/* Runs main() up to the loop, in a fiber: file calls block. OK: the loop runs from now on, and teardown gets
	 * *software. On an error it must free everything; the machine is then SIM_DOWN with this error. */
	enum err (*start)(void *arg, struct sim_node *n, struct io *io, void **software);
	/* The process is dead: frees its memory. See the top of this file. */
	void (*teardown)(void *software);
};

/* Adds a machine without a process. Its host is "10.0.0.<k>", k counted from 1; "127.0.0.1" and "::1" also reach it
 * from itself. Freed with the world. */
struct sim_node *sim_node_new(struct sim *s);
const char *sim_node_host(const struct sim_node *n);
unsigned sim_node_index(const struct sim_node *n);                 /* from 0 */
struct sim_node *sim_node_at(const struct sim *s, unsigned index); /* NULL after the last one */
struct sim *sim_node_sim(const struct sim_node *n);
enum sim_state sim_node_state(const struct sim_node *n);
/* Returns the result of the last start; OK before the first one and while it runs. */
enum err sim_node_start_result(const struct sim_node *n);

/* Starts a process on a machine that is off or down; `program` and `arg` are borrowed until it is dead. With a NULL
 * program the process is up at once, and the test itself is the software: it uses sim_node_io from outside. */
void sim_node_boot(struct sim_node *n, const struct sim_program *program, void *arg);
struct io *sim_node_io(struct sim_node *n);  /* NULL unless booting or up */
void *sim_node_software(struct sim_node *n); /* NULL unless up */
/* Ends the process; harmless if there is none (SIM_POWER then still clears the page cache). The software may call it
 * (fail-stop): its io stops at once, and the rest follows when the current event ends. */
void sim_node_crash(struct sim_node *n, enum sim_crash how);
/* Stops this machine's process for `ns`; its timers are late (SIGSTOP, a host that swaps). */
void sim_node_pause(struct sim_node *n, uint64_t ns);
/* Moves the wall clock, but not the monotonic one. A machine starts with a random offset of at most a second. */
void sim_node_wall_jump(struct sim_node *n, int64_t by_ns);
/* The loop handles its events with a random delay up to this (0: none). Default 20 us. */
void sim_node_turn_delay(struct sim_node *n, uint64_t max_ns);

/* ---- the network ----
 * In-order byte streams with delay, like TCP: a connection never loses or reorders bytes, it stalls or is reset. When a
 * process dies, the bytes that the kernel has taken are sent, followed by the end or a reset. A machine without power
 * sends nothing until it is back. */

struct sim_net {
	uint64_t delay_min_ns, delay_max_ns; /* of a segment, each way. 50 us .. 500 us */
	uint64_t spike_max_ns;               /* additional delay now and then, 0 .. this. 20 ms */
	uint32_t spike_ppm;                  /* 1000 */
	uint32_t reset_ppm;                  /* probability that a segment is answered with a reset. 0 */
	/* probability that a read gets only a random part of the available bytes. 200,000 */
	uint32_t split_ppm;
	size_t segment_bytes_max; /* a write is sent in random pieces up to this size. 64 KiB */
	/* bytes that the peer has not read, in each direction, before a writer has to wait. 128 KiB */
	size_t window_bytes;
	/* a smaller free window counts as closed, as in TCP. Without it, a long burst crumbles into tiny segments. 0 */
	size_t window_bytes_min;
	uint64_t bytes_per_s;        /* of a connection, each way; 0 = any. 0 */
	uint64_t node_bytes_per_s;   /* replaces that between two nodes, so that clients are faster. 0 */
	uint64_t connect_timeout_ns; /* no reply at all: ERR_TIMEOUT. 20 s */
	uint64_t stall_timeout_ns;   /* sent bytes are never acknowledged: ERR_TIMEOUT. 900 s */
};
/* Returns the world's settings. A change applies to everything sent later. */
struct sim_net *sim_net(struct sim *s);

/* One direction between two machines. */
struct sim_path {
	uint64_t bytes_per_s; /* of each connection; replaces those of sim_net if it is lower. 0: no limit */
	uint64_t sent_bytes;  /* so far */
};
struct sim_path *sim_path(const struct sim_node *from, const struct sim_node *to);

enum sim_cut {
	SIM_CUT_NONE,
	SIM_CUT_STALL, /* segments of this direction wait until it is repaired */
	SIM_CUT_RESET, /* every connection that sends in this direction is reset; new ones are rejected */
};
/* Cuts or repairs one direction between two machines. */
void sim_net_cut(struct sim *s, const struct sim_node *from, const struct sim_node *to, enum sim_cut cut);
/* Both directions between this machine and all others. */
void sim_net_isolate(struct sim *s, const struct sim_node *n, enum sim_cut cut);
void sim_net_heal(struct sim *s); /* repairs all cuts */
/* Resets every open connection between the two. */
void sim_net_reset(struct sim *s, const struct sim_node *a, const struct sim_node *b);
/* The next `count` accepts of this machine fail with `e`. */
void sim_net_fail_accept(struct sim_node *n, unsigned count, enum err e);

/* A scripted connection of a test, from a machine of its own without faults. Bytes to send are copied, and sending
 * never blocks. */
struct sim_client;
struct sim_client *sim_client_new(struct sim *s, const char *host, uint16_t port);
/* Closes it. The world closes the remaining ones when it is freed. */
void sim_client_free(struct sim_client *c);
void sim_client_send(struct sim_client *c, struct slice bytes);
/* Returns the received bytes that were not consumed; sim_client_consume removes the first n bytes. */
struct slice sim_client_received(const struct sim_client *c);
void sim_client_consume(struct sim_client *c, size_t n);
bool sim_client_is_sending(const struct sim_client *c); /* the kernel has not taken all bytes yet */
/* ERR_AGAIN while connecting, OK while open, else the reason for its end. */
enum err sim_client_status(const struct sim_client *c);
/* While stopped it reads nothing, like a slow consumer. */
void sim_client_read(struct sim_client *c, bool on);

/* ---- child processes ----
 * The test plays every child that io_spawn starts; without a program, io_spawn fails. A child dies with its parent. */

struct sim_child;
struct sim_child_program {
	void (*on_start)(void *arg, struct sim_child *c, const char *const *argv);
	/* Gets all bytes that the child has received, and removes those that it has handled. */
	void (*on_input)(void *arg, struct sim_child *c, struct buf *input);
	void *arg;
};
void sim_children_play(struct sim *s, struct sim_child_program program);
void sim_child_write(struct sim_child *c, struct slice bytes);
void sim_child_exit(struct sim_child *c, struct io_exit how); /* does nothing if it has ended */

/* ---- the disk ----
 * Page cache and device are separate. A write changes the cache. A sync copies the file's dirty pages to the device.
 * After a power failure each unit of a dirty page has some earlier state since the last sync: none of the writes, all,
 * a prefix, or any mixture; whole 4096-byte units that were being rewritten may be destroyed. Creations, renames and
 * unlinks become durable only by io_dir_sync, and survive independently of each other and of the data. After a failed
 * sync the dirty pages are clean, although only some are on the device: reads return them until io_file_drop_cache, as
 * on Linux.
 * Paths below are as the software uses them; "." and "/" are the same directory. */

struct sim_disk {
	/* duration of a call that does not need the device. 1 us .. 20 us */
	uint64_t delay_min_ns, delay_max_ns;
	uint64_t sync_delay_min_ns, sync_delay_max_ns; /* duration of a sync. 50 us .. 2 ms */
	uint64_t stall_max_ns;                         /* additional time of any call now and then, 0 .. this. 200 ms */
	uint32_t stall_ppm;                            /* 200 */
	uint64_t capacity_bytes;                       /* 1 GiB; in pages of 4096 */
	/* the unit that the device writes atomically: 512, 1024, 2048, 4096. 512 */
	uint32_t unit_bytes;
	uint32_t ruin_ppm;  /* probability that a power failure destroys a dirty 4096-byte page. 20,000 */
	uint32_t flip_ppm;  /* probability that a read finds a flipped bit in its range. 0 */
	uint32_t evict_ppm; /* probability that a read finds its clean pages evicted from the cache. 10,000 */
	uint32_t read_fail_ppm, write_fail_ppm, sync_fail_ppm; /* ERR_IO. 0 */
};
/* Returns the machine's settings. They may be changed at any time. */
struct sim_disk *sim_disk(struct sim_node *n);

enum sim_call {
	SIM_CALL_OPEN,
	SIM_CALL_WRITE,
	SIM_CALL_READ,
	SIM_CALL_SYNC,
	SIM_CALL_SIZE,
	SIM_CALL_TRUNCATE,
	SIM_CALL_ALLOCATE,
	SIM_CALL_DROP_CACHE,
	SIM_CALL_UNLINK,
	SIM_CALL_RENAME,
	SIM_CALL_DIR_MAKE,
	SIM_CALL_DIR_REMOVE,
	SIM_CALL_DIR_SYNC,
	SIM_CALL_DIR_LIST,
	SIM_CALL_SPACE,
	SIM_CALL_ANY,
};
/* After `skip` matching calls, the next `count` fail with `e`: calls of this kind whose path contains `path_part`
 * (NULL: any; the path of a rename is "from", that of a file the one it was opened with). A failing write has written a
 * random part, a failing sync has synced one, and other calls have no effect. Several rules may exist;
 * sim_disk_fail_clear removes all. Rules survive processes. */
void sim_disk_fail(
	struct sim_node *n, enum sim_call call, const char *path_part, unsigned skip, unsigned count, enum err e);
void sim_disk_fail_clear(struct sim_node *n);

/* Crashes the machine at the k-th file call from now (1: the next), so that a test can stop between any two steps. */
enum sim_when {
	SIM_BEFORE,   /* the call has no effect */
	SIM_DURING,   /* a write writes, a sync syncs a random part; others take effect or not */
	SIM_AFTER,    /* the call takes effect, but never returns */
	SIM_SOMETIME, /* one of the three at random */
};
void sim_disk_crash_at(struct sim_node *n, uint64_t k, enum sim_when when, enum sim_crash how);
void sim_disk_crash_clear(struct sim_node *n);
uint64_t sim_disk_calls(const struct sim_node *n); /* number of file calls since the machine was created */

/* Damages the device and clean cached pages, in any state of the machine. ERR_NOT_FOUND; ERR_INVALID after the end of
 * the file. */
must_check enum err sim_disk_flip(struct sim_node *n, const char *path, uint64_t at, unsigned bit /* 0..7 */);
must_check enum err sim_disk_overwrite(struct sim_node *n, const char *path, uint64_t at, struct slice bytes);
must_check enum err sim_disk_truncate(struct sim_node *n, const char *path, uint64_t bytes); /* shorter only */
must_check enum err sim_disk_remove(struct sim_node *n, const char *path); /* a directory is removed with its content */
void sim_disk_wipe(struct sim_node *n);

/* Copies everything on the device, and restores it, like a disk from an older backup. Only while the machine is off or
 * down. */
struct sim_image;
struct sim_image *sim_disk_save(struct sim_node *n); /* owned by the caller */
void sim_disk_restore(struct sim_node *n, const struct sim_image *image);
void sim_image_free(struct sim_image *image);

/* Reads without a process. With `from_device` it returns the data that a power failure cannot remove. ERR_NOT_FOUND. */
must_check enum err sim_disk_size(struct sim_node *n, const char *path, uint64_t *bytes);
must_check enum err sim_disk_read(
	struct sim_node *n, const char *path, uint64_t at, void *p, size_t size, bool from_device, size_t *got);
/* Calls `each` for every regular file below `path`, sorted, with its whole path and size. */
typedef void sim_disk_each_fn(void *arg, const char *path, uint64_t bytes);
void sim_disk_each(struct sim_node *n, const char *path, sim_disk_each_fn *each, void *arg);
uint64_t sim_disk_used_bytes(const struct sim_node *n);
uint64_t sim_disk_dirty_bytes(const struct sim_node *n); /* number of pages that a power failure may remove */

#endif

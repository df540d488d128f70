/* SPDX-License-Identifier: Apache-2.0 */
/* net — connections: input, output and back-pressure. This module does not interpret the bytes; their owner does. It
 * never closes a healthy connection on its own.
 *
 *   io ──on_read──> conn ──on_data──> owner (client, http, peer)          unread input stays in the conn
 *   io <──one write a turn── conn <──conn_reserve/conn_commit── anyone    output waits in chunks, on the dirty list
 *
 * Loop thread only. Every struct here is its owner's memory, and a conn may be freed from on_closed on, not before.
 * Callbacks come from the loop, never from inside a call on the same conn. All buffered bytes are charged to the
 * conn's mem_quota. While that quota is full (thebes/base/mem.h), the conn does not read. */
#ifndef THEBES_NET_H
#define THEBES_NET_H

#include "thebes/base.h"
#include "thebes/diag.h"
#include "thebes/io.h"
#include "thebes/lifo.h"

struct conn;
struct auto_threads;
struct conn_output_queue;
struct conn_wait;
struct chunk;
struct input_claim;
struct tls;
struct tls_context;
struct websocket;
struct websocket_deflater;

/* ---- net: state shared by the connections of one loop ---- */

/* Where users may make the server connect (net_is_allowed). Zeroed: nowhere. */
struct net_outbound {
	const char *const *allowed; /* borrowed: addresses and networks */
	size_t count;
	bool is_open_without_list; /* an empty list allows everything that needs no entry of its own */
};

/* The proxies of http_fetch. All borrowed. Zeroed: none. */
struct net_proxies {
	const char *https, *http, *bypassed; /* the values of HTTPS_PROXY, HTTP_PROXY and NO_PROXY; may be NULL */
	const char *const *allowed;          /* names that users may reach through a proxy, whatever their addresses */
	size_t allowed_count;
};

struct net {
	struct io *io;              /* borrowed */
	struct diag *diag;          /* borrowed */
	struct list conns;          /* all, by link_by_net */
	struct list dirty;          /* conns with output of this turn, by link_by_dirty */
	struct list blocked;        /* conns with a pending write, next sample first, by link_by_blocked */
	struct list memory_blocked; /* conns that wait for memory, oldest first, by link_by_memory_blocked */
	struct list congestions;    /* queues for which conns wait (congestion.h), by link_by_net */
	struct io_timer timer;      /* for the first deadline in memory_blocked */
	struct io_timer blocked_timer, congestion_timer;
	struct io_timer memory_timer; /* armed while memory_blocked is not empty: closes conns that hold much memory */
	uint64_t write_deadline_ns;   /* a conn whose peer accepts no byte for so long is closed */
	size_t flush_bytes_max;       /* see net_limit_writes */
	size_t flood_search_bytes; /* net_end_slowest found no conn in this turn: it waits for so much memory in use */
	uint8_t *scratch;     /* owned: buffer for input; the free space in front is for the rest of an earlier read */
	uint8_t *scratch_tls; /* owned: encrypted input of TLS conns; NULL until there is one */
	struct websocket_deflater *deflater;   /* owned; NULL until a frame is compressed */
	struct chunk *free_small, *free_large; /* owned: spare output chunks */
	unsigned free_small_count, free_large_count;
	unsigned free_large_low;        /* fewest spare large chunks since the last trim: that many were not needed */
	struct io_timer trim;           /* armed while there are more spare chunks than an idle server keeps */
	const struct mem_quota *memory; /* borrowed: the budget; NULL until net_limit_writes */
	struct auto_threads *auto_threads; /* owned; NULL: a conn stays where it was opened */
	struct {
		size_t saved_bytes, reserved_bytes; /* in buffers; granted beyond them */
		struct list accounts;               /* those with claims */
		unsigned waiting_count;             /* conns in CONN_PAUSE_ADMISSION */
		struct io_timer timer;              /* armed while there are any */
	} input;                                    /* unconsumed input of all conns that can be paused (admission.c) */
	uint64_t conn_count;
	uint64_t work;            /* cost of this turn's input so far, in units of about 100 ns; added by the owners */
	uint64_t input_ns;        /* measured time of this turn's input and HTTP handlers so far */
	unsigned yielding_count;  /* conns that wait for the next turn (conn_yield) */
	unsigned waiting_count;   /* conns that wait for a congested queue */
	unsigned busy_turns;      /* turns in a row that ended with yielding conns */
	unsigned throttled_count; /* open conns that have ever been throttled */
	struct list lingering;    /* streams of closed conns whose peers have not closed, oldest first (linger.c) */
	struct io_timer linger_timer; /* for the first deadline in lingering */
	unsigned lingering_count;     /* with those that are being closed */
	/* Returns how many descriptors can still be opened; NULL: no limit. Set by the owner, with files_kept: the
	 * descriptors that connections leave free. */
	unsigned (*files_left)(void *arg);
	void *files_arg; /* borrowed */
	unsigned files_kept;
	uint64_t files_logged_ns; /* last log line about refused connections */
	/* For dial.h; set by the owner. `resolve` blocks, on a worker; NULL: only numeric addresses work. */
	enum err (*resolve)(
		void *arg, const char *host, uint16_t port, struct io_addr *out, unsigned max, unsigned *count);
	void *resolve_arg; /* borrowed */
	struct net_outbound outbound;
	unsigned dial_count; /* lookups and dials that have not ended */
	struct net_proxies proxies;
	struct list idle_channels; /* private to http_fetch */
	struct list staples;       /* private to ocsp.h */
	struct {
		struct io_timer timer;
		uint64_t left_count; /* conns at the front of `conns` that may wait for their check */
	} recheck;                   /* see conn_recheck_peer */
	struct {
		struct io_timer timer; /* ends the period */
		uint64_t counts[2];    /* of peers without and with a certificate */
	} refusals;                    /* see conn_count_refusal */
	struct {
		struct lifo waiting;   /* of struct tls, by context */
		struct io_timer timer; /* armed while any wait */
		uint64_t arrival_count;
		uint64_t spent_ns; /* in this turn */
	} handshakes;              /* see tls_queue.c */
};
void net_init(struct net *n, struct io *io, struct diag *diag, uint64_t write_deadline_ns);
/* Derives the output that is collected for one write from the memory budget, and from the pending output at which
 * owners close a conn. The budget, which is borrowed, also limits unfinished input from then on. */
void net_limit_writes(struct net *n, uint64_t pending_bytes_max, const struct mem_quota *memory);
/* From now on conns open on the loop, and move to I/O threads and back with the load; unless there are too few cores.
 * `cores_max` is the container's CPU quota, or 0. The threads' memory is charged to `budget`, which is borrowed. */
void net_use_threads_on_demand(struct net *n, double cores_max, struct mem_quota *budget);
struct io_load;
/* Returns the number of I/O threads that this load calls for; 0 unless the loop is saturated and a core is idle. */
unsigned net_threads_wanted(const struct io_load *load, double cores_max);
/* Every conn must be closed, every dial must have ended, and no stream may linger. */
void net_deinit(struct net *n);
/* Writes the output of this turn, and resumes memory_blocked conns when there is memory. The node calls it last in
 * every turn. While conns yield, the turns are short, and most output is written only in some of them: one write for
 * many messages costs less than many writes. */
void net_turn_end(struct net *n);

/* Returns true when memory exceeds its limit by an eighth. One message may be copied to thousands of conns before
 * any sender can be slowed down. The caller then completes the current write and calls net_end_slowest, which closes
 * the conn with the most pending output in the account that holds the most memory (CONN_END_SLOW). */
static inline bool net_is_flooded(const struct mem_quota *memory)
{
	if (!memory || memory->limit_bytes == 0 || mem_quota_total_bytes(memory) <= memory->limit_bytes) return false;
	return memory->used_bytes - memory->used_bytes / 8 > mem_quota_used_bytes_max(memory);
}
void net_end_slowest(struct net *n, const struct mem_quota *memory);

/* Closes the conns that are still FLUSHING: the node does not wait for them any longer. */
void net_abort_flushing(struct net *n);
/* Closes the streams that linger. The net can be freed when lingering_count is 0. */
void net_abort_lingering(struct net *n);

/* ---- conn ---- */

enum conn_end {
	CONN_END_EOF,       /* the peer closed its side */
	CONN_END_READ,      /* the stream broke while reading (reset) */
	CONN_END_WRITE,     /* the stream broke while writing */
	CONN_END_DEADLINE,  /* the peer accepted no output for write_deadline_ns */
	CONN_END_TLS,       /* the handshake failed, or the input was not TLS: see conn_tls_error */
	CONN_END_UNTRUSTED, /* see conn_recheck_peer; it is logged already, and pending output is still written */
	CONN_END_MEMORY,    /* it held much unprocessed input while memory was short */
	CONN_END_SLOW,      /* it had the most pending output of its account while memory was short */
};
struct conn_ops {
	/* Gets all unconsumed bytes, at least one of them new. Returns how many it consumed. The rest is delivered
	 * again, in front of later input. The return value is ignored once the conn is closing. May write output,
	 * and may hold, stall or close the conn. */
	size_t (*on_data)(struct conn *c, const uint8_t *p, size_t n);
	/* The handshake that conn_secure began is complete. May be NULL. */
	void (*on_secure)(struct conn *c);
	/* The conn ends without a call of the owner: at most once, and not after conn_close or conn_close_flushed.
	 * The conn is closed when this returns; after EOF, pending output is written first. */
	void (*on_end)(struct conn *c, enum conn_end why);
	/* The peer of a throttled conn has closed it, and on_data still gets the waiting input. At most once, from
	 * conn_check_hangup. May be NULL. */
	void (*on_hangup)(struct conn *c);
	/* A pending write is complete, and the conn is not backed up; an I/O thread may have the next. May be NULL. */
	void (*on_drain)(struct conn *c);
	/* Returns true if progress is not enough now: the pending write has to complete within write_deadline_ns. May be
	 * NULL. */
	bool (*owes_whole_writes)(const struct conn *c);
	/* Returns true if the peer has a reason not to read now, so that write_deadline_ns does not apply. May be NULL. */
	bool (*is_excused)(const struct conn *c);
	/* Returns the peer's address for log lines, if that may differ from the socket's. May be NULL. */
	struct io_addr (*get_peer)(const struct conn *c);
	/* Last callback: the owner may free the memory. */
	void (*on_closed)(struct conn *c);
	/* The owner limits the output and detects a dead peer, so write_deadline_ns applies only after the close. */
	bool has_no_deadline;
	/* The conn reads also while memory is short, because it carries the traffic of all accounts, and heartbeats.
	 * Its socket keeps its buffers too. */
	bool is_always_read;
};
enum conn_state { CONN_NEW, CONN_OPEN, CONN_FLUSHING, CONN_CLOSING, CONN_CLOSED };
/* Reasons for a conn not to read; it reads while no bit is set. */
enum conn_pause {
	CONN_PAUSE_HELD = 1,
	CONN_PAUSE_STALL = 2,
	CONN_PAUSE_MEMORY = 4,
	CONN_PAUSE_THROTTLE = 8,
	CONN_PAUSE_CONGESTION = 16,
	CONN_PAUSE_ADMISSION = 32, /* its unfinished operation waits for space */
	CONN_PAUSE_HANDSHAKE = 64, /* its TLS handshake waits for CPU time */
};

struct conn {
	const struct conn_ops *ops;  /* borrowed, static */
	struct net *net;             /* borrowed */
	struct io_stream *stream;    /* owned until CONN_CLOSING */
	struct tls *tls;             /* owned; NULL: plain */
	struct websocket *websocket; /* owned; NULL: no frames */
	struct mem_quota mem_quota;  /* bytes of input and output held */
	uint8_t state, paused;
	bool writing;          /* io has borrowed `in_flight`; no sign of a slow peer, unlike conn_is_backed_up */
	bool delivering_input; /* on_data is running: its input must stay valid even if it closes the conn */
	bool use_large_chunks; /* the last write was larger than a small chunk: start with a large one */
	bool broken;           /* io reported an error: on_end will follow, and output is dropped */
	bool input_ended;      /* io reported the end of the input */
	bool yields;           /* counted in net.yielding_count */
	bool is_offloaded;     /* an I/O thread reads and writes the stream (io_threads.h) */
	bool was_throttled;    /* counted in net.throttled_count */
	bool has_hung_up;      /* conn_check_hangup has found the peer gone */
	bool ends_output;      /* conn_close_write waits for pending output */
	bool has_read;         /* since the last conn_check_life */
	uint8_t postponed_end; /* with input_ended while it is open: the enum conn_end that follows the saved input */
	bool is_due_to_move;   /* to an I/O thread or back, at the end of the turn (auto_threads.c) */
	uint32_t io_cost;      /* of its recent reads and writes (auto_threads.c) */
	uint8_t *in;           /* owned: input that on_data did not consume; NULL when empty */
	size_t in_cap, in_count;
	uint64_t read_bytes;       /* so far */
	size_t in_expected;        /* size of the unfinished operation if the owner gave it (conn_expect), else 0 */
	struct input_claim *claim; /* owned: space for that operation, granted or awaited; may be NULL */
	struct chunk *out_head, *out_tail; /* owned: output not yet passed to io */
	uint8_t *out_at, *out_end;         /* in out_tail: the next free byte, and the end of the chunk */
	struct chunk *in_flight;           /* owned: output passed to io and still borrowed by it */
	size_t in_flight_bytes;
	size_t out_bytes;       /* in the chunks from out_head on */
	size_t queued_bytes;    /* in the lanes of its owner (thebes/fair_queue.h) */
	size_t out_check_bytes; /* at this many bytes, conn_commit puts the conn on the dirty list or flushes it */
	struct list link_by_net, link_by_dirty, link_by_blocked, link_by_memory_blocked, link_by_auto_threads;
	struct {
		uint64_t started_ns, progress_ns, sample_due_ns;
		size_t sampled_bytes;
	} write; /* of the pending write (deadline.c) */
	uint64_t memory_deadline_ns;
	uint64_t written_bytes;                 /* of all completed writes */
	uint64_t accepted_bytes;                /* by the peer, at the last conn_check_progress */
	size_t congested_bytes;                 /* added to congested queues since its last wait */
	struct conn_wait *wait;                 /* owned; set during CONN_PAUSE_CONGESTION */
	struct conn_output_queue *output_queue; /* owned; NULL until conn_congestion */
	struct io_timer stall;                  /* ends CONN_PAUSE_STALL */
	struct io_task resume; /* delivers saved input again after a pause; at the end calls on_closed */
};

/* Takes over an accepted or connected stream and starts reading. Charges to `parent` (may be NULL). `c` must be
 * zeroed. */
void conn_open(
	struct conn *c, struct net *n, struct io_stream *s, const struct conn_ops *ops, struct mem_quota *parent);
/* Passes a held conn without saved input to another owner, outside of its callbacks. `to` must be zeroed, and is held.
 * `from` gets no further callback and may be freed. */
void conn_move(struct conn *to, struct conn *from, const struct conn_ops *ops, struct mem_quota *parent);
/* Charges the conn's memory to another parent from now on: that of its account, once it has logged in. */
static inline void conn_charge_to(struct conn *c, struct mem_quota *parent) { mem_quota_move(&c->mem_quota, parent); }
static inline bool conn_is_open(const struct conn *c) { return c->state == CONN_OPEN; }

/* Output: reserve n contiguous bytes (at most CONN_RESERVE_MAX), fill them, commit the number used. The conn must be
 * open, and nothing else may be written in between. */
enum { CONN_RESERVE_MAX = 60 * 1024 };
uint8_t *conn_reserve_slow(struct conn *c, size_t n) __attribute__((returns_nonnull));
void conn_commit_slow(struct conn *c);
/* Inline because it runs once per message and receiver. */
static inline uint8_t *conn_reserve(struct conn *c, size_t n)
{
	return (size_t)(c->out_end - c->out_at) >= n ? c->out_at : conn_reserve_slow(c, n);
}
static inline void conn_commit(struct conn *c, size_t n)
{
	c->out_at += n;
	c->out_bytes += n;
	if (c->out_bytes >= c->out_check_bytes) conn_commit_slow(c);
}
/* Copies any number of bytes. Does nothing when the conn is not open. */
void conn_write(struct conn *c, struct slice s);
/* Returns the number of bytes that the kernel has not accepted. conn_pending_bytes_max is a cheap upper bound. */
size_t conn_pending_bytes(const struct conn *c);
static inline size_t conn_pending_bytes_max(const struct conn *c)
{
	return c->queued_bytes + c->out_bytes + c->in_flight_bytes;
}

/* Returns true if the kernel has refused output. A write that only waits for an I/O thread does not count. */
bool conn_is_backed_up(const struct conn *c);
/* Returns how long the peer has accepted no byte of the pending write; 0 unless the conn is backed up. */
uint64_t conn_idle_ns(const struct conn *c);
/* Returns true if output is backed up and the peer is reading it. The peer is alive then, although a PING may wait
 * behind that output for a long time. */
bool conn_is_draining(const struct conn *c);
/* Returns true if the peer has accepted output since the previous call, and a backlog remains, here or in the kernel.
 * Less than a backlog proves nothing: the kernel of a frozen process accepts that too. */
bool conn_check_progress(struct conn *c);
enum { NET_BACKLOG_BYTES_MIN = 4096 };
/* For the timer that sends PINGs. Returns true if a missing PONG is no sign of a dead peer: since the previous call it
 * has sent a byte, or conn_check_progress holds; or this side does not read. */
bool conn_check_life(struct conn *c);

/* For on_data when it leaves an operation unfinished: the total size of that operation. Reads then append directly
 * to the saved input, and may wait until there is space for all of it. This is dropped when input is consumed. */
static inline void conn_expect(struct conn *c, size_t n) { c->in_expected = n; }
static inline bool conn_awaits_admission(const struct conn *c) { return c->paused & CONN_PAUSE_ADMISSION; }
/* Pauses reading and on_data until conn_resume, which delivers saved input later in the same turn. For a decision
 * that a worker makes. */
void conn_hold(struct conn *c);
void conn_resume(struct conn *c);
/* Stops reading for `ns`, to slow down a producer that is faster than its consumers. Saved input is delivered again
 * afterwards. */
void conn_stall(struct conn *c, uint64_t ns);
/* Like conn_hold and conn_resume, for long and repeated pauses. From the first one on, the conn reads in smaller pieces, and
 * delivers all input that has reached this machine before it ends, even if the peer has reset the connection. */
void conn_throttle(struct conn *c);
void conn_unthrottle(struct conn *c);
/* A throttled conn reads the end of its stream only after the waiting input. Looks for that end now, and calls on_hangup if
 * it has arrived. Not allowed inside a callback of the conn. */
void conn_check_hangup(struct conn *c);
/* Limits for the work on input, in units of net.work. A PING may wait for the rest of one turn and for the next. */
enum {
	NET_TURN_WORK_MAX = 100 * 1024, /* about 10 ms for all conns, then the loop looks for new input */
	NET_INPUT_WORK_MIN = 512,       /* in any case: a short request does not wait until others are served */
};
#define NET_TURN_INPUT_NS MILLIS(15) /* measured, because NET_INPUT_WORK_MIN for each of many conns has no bound */
/* Returns true if a conn has to leave all its input to the next turn. `has_yielded`: it used up its last turn. */
static inline bool net_turn_is_full(const struct net *n, bool has_yielded)
{
	return n->input_ns >= NET_TURN_INPUT_NS || (has_yielded && n->work >= NET_TURN_WORK_MAX);
}
/* For on_data when it leaves input because the turn has become long: the input is delivered again in the next turn,
 * first to the conns that were not served in this one. */
void conn_yield(struct conn *c, bool was_served);
/* Writes pending replies now if this turn may skip its flush. For on_data, when all input is answered. */
void conn_flush_replies(struct conn *c);

/* ---- TLS ---- */

struct tls_identity {
	struct slice cert, key;
};
struct tls_names {
	const char *const *at;
	size_t count;
};
/* Which certificates need an OCSP status (ocsp.h). */
enum tls_stapling { TLS_STAPLE_NONE, TLS_STAPLE_MARKED /* with Must-Staple */, TLS_STAPLE_ALL };
struct tls_options {
	/* PEM, borrowed for the call: the server's chain, its key, and the authorities for client certificates (may
	 * be empty). */
	struct slice cert, key, ca;
	struct slice crl;        /* revocation lists in PEM or DER, borrowed for the call; may be empty */
	bool verify;             /* require a certificate of the peer, signed by `ca` or, if empty, by the system */
	bool is_verify_optional; /* without `verify`: a client may have no certificate, but one that it has is verified */
	bool is_1_3_only;        /* else TLS 1.2 and later */
	bool is_client;          /* `cert` and `key` may be empty */
	/* Further certificates of a server. A client gets the first one that has the name it asks for, else `cert`. */
	const struct tls_identity *others;
	size_t other_count;
	/* As nats-server names them. Empty: OpenSSL's defaults. The cipher suites of TLS 1.3 cannot be chosen. */
	struct tls_names ciphers, curves;
	struct tls_names pins; /* the peer's public key must have one of these SHA-256 digests, in hex */
	enum tls_stapling stapling;
	int64_t ocsp_skew_s; /* by which a responder's clock may be ahead */
};
enum tls_part { TLS_CERT, TLS_KEY, TLS_CA, TLS_CRL, TLS_OTHERS, TLS_CIPHERS, TLS_CURVES, TLS_PINS, TLS_STAPLING };
/* The certificates of a server or client; shared by its conns. May be created on any thread; its references belong to the
 * loop. On an error, `part` names the wrong part and `why` has OpenSSL's message. ERR_INVALID, ERR_NO_MEMORY. */
must_check enum err tls_context_new(
	struct tls_context **out, const struct tls_options *o, enum tls_part *part, struct buf *why);
struct tls_context *tls_context_ref(struct tls_context *t);
void tls_context_unref(struct tls_context *t); /* NULL allowed */
/* Returns when the first certificate of its own chain expires, in seconds since 1970; INT64_MAX without one. */
int64_t tls_context_expiry_s(const struct tls_context *t);
/* The same for the first update that one of its revocation lists announces. */
int64_t tls_context_next_update_s(const struct tls_context *t);
/* Appends a line for each revocation list that is outdated, or not from a configured authority. */
void tls_context_warn_of_lists(const struct tls_context *t, struct buf *lines);
/* Names the settings that the context is made of, such as "mqtt.tls". `name` is static. */
void tls_context_set_name(struct tls_context *t, const char *name);
/* Starts TLS as the server. Pending output is still written in plain text. Input that the current on_data leaves
 * unconsumed is the start of the handshake. on_secure or on_end follows. Output written before on_secure waits for
 * it. */
void conn_secure(struct conn *c, struct tls_context *t);
/* The same as the client: inside on_data, or after conn_open for TLS from the first byte. If the context verifies, the server's certificate must be valid for one
 * of the names: host names, or a single numeric address. */
void conn_secure_as_client(struct conn *c, struct tls_context *t, const char *const *names, size_t count);
bool conn_is_secure(const struct conn *c);        /* true once the handshake is complete */
const char *conn_tls_error(const struct conn *c); /* reason of a failed handshake; borrowed */
/* Returns the level for the line about a failed handshake: DIAG_ERROR, or DIAG_DEBUG while there are too many. */
enum diag_level conn_count_refusal(struct conn *c);
/* Logs conn_tls_error at that level, for an owner without a prefix of its own for log lines. */
void conn_log_refusal(struct conn *c, const char *what);
/* Appends "; subject …, serial number …" if the peer has presented a certificate. */
void conn_describe_peer(const struct conn *c, struct buf *to);
/* Returns true if a handshake with `t` would accept the peer now: by authorities, dates, revocations and pins. The conn may
 * have another context, or no TLS. NULL accepts everybody. Else appends the reason and the subject to `why`, if not NULL. */
bool conn_peer_is_trusted_by(const struct conn *c, const struct tls_context *t, struct buf *why);
/* After a reload: checks the peer against the context that replaces that of the conn, in one of the next turns, and ends the
 * conn if it fails. A peer without a certificate fails only by pins. Does nothing without TLS, or for NULL. */
void conn_recheck_peer(struct conn *c, struct tls_context *fresh);
/* The same for all conns whose context has the name of `fresh`. */
void net_recheck_peers(struct net *n, struct tls_context *fresh);
/* Returns the names in the peer's verified certificate, each followed by a NUL: e-mail addresses, DNS names, URIs, and
 * last the subject (RFC 4514). Empty without such a certificate. Borrowed until on_closed. */
struct slice conn_peer_names(const struct conn *c);
/* Sets the version, such as "1.3", and the cipher suite: static texts, or NULL without TLS. */
void conn_tls_names(const struct conn *c, const char **version, const char **cipher);
/* Sets `pem` to a certificate of the verified chain; index 0 is the peer's own. Returns false after the last. */
bool conn_verified_certificate(const struct conn *c, int index, struct buf *pem);

/* ---- WebSocket ---- */

/* What the handshake has agreed on. */
struct websocket_options {
	bool is_client;
	bool is_unmasked;   /* the client need not mask its frames (Nats-No-Masking) */
	bool is_compressed; /* permessage-deflate, without context takeover on either side */
};
/* Treats further input and output as frames: inside on_data, from the input that it leaves unconsumed on; else no input may
 * be saved. A close frame or an invalid one ends the conn with CONN_END_EOF; conn_close_flushed sends a close frame. */
void conn_start_websocket(struct conn *c, struct websocket_options o);
/* Appends the Sec-WebSocket-Accept for a Sec-WebSocket-Key. */
void websocket_accept_print(struct buf *out, struct slice key);

/* ---- closing ---- */

/* Closes at once and drops pending output. on_closed follows. Idempotent. */
void conn_close(struct conn *c);
/* Drops further input, writes pending output (unless write_deadline_ns passes), then closes. The stream itself stays
 * open for a moment, so that a peer that is still sending receives the whole output. Idempotent. */
void conn_close_flushed(struct conn *c);
/* Closes only the sending side, after pending output. The owner must write nothing more. */
void conn_close_write(struct conn *c);

/* ---- listener ---- */

struct listener {
	struct net *net;           /* borrowed */
	struct io_listener *inner; /* owned until on_closed */
	bool is_closing;
	/* Gets a connection without an owner: call conn_open or io_stream_close. */
	void (*on_accept)(struct listener *l, struct io_stream *s);
	/* The same while few descriptors are left: the connection should be closed soon. NULL: it is closed at once. */
	void (*on_refuse)(struct listener *l, struct io_stream *s);
	void (*on_closed)(struct listener *l); /* may be NULL */
	const char *what;                      /* for log lines: "client" */
	/* It serves probes or operators: on_refuse gets every connection, and may keep net_operator_conns_max of them open. */
	bool is_for_operators;
};
/* Returns how many of the reserved descriptors one port for operators may use. */
static inline unsigned net_operator_conns_max(const struct net *n) { return (n->files_kept + 7) / 8; }
/* Listens on a numeric address; port 0 = any. `l` must be zeroed except for its callbacks, `what` and is_for_operators. Errors of
 * io_listen. */
must_check enum err listener_open(struct listener *l, struct net *n, const char *host, uint16_t port);
void listener_addr(const struct listener *l, struct io_addr *out); /* the address that was bound */
static inline bool listener_is_open(const struct listener *l) { return l->inner && !l->is_closing; }
void listener_close(struct listener *l); /* idempotent; on_closed follows if it was open */

#endif

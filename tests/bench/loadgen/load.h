/* SPDX-License-Identifier: Apache-2.0 */
/* The load generator: one program that puts the same load on any server with the NATS protocol. It shares no code with Thebes. It uses one thread,
 * plain sockets and poll, so its own CPU usage is small and the same for every server.
 *
 *   main.c      options, one row per mode
 *   link.c      a connection: handshake, bytes out, lines in, one JetStream request at a time
 *   core.c      messages from one connection to another; request and reply
 *   stream.c    publish with acknowledgement; fetch with explicit acks
 *   payload.c   the payloads of these publishes
 *   deliver.c   messages of a push consumer; single messages by subject or sequence
 *   process.c   memory of the server, idle connections, time to start
 *   disk.c      writes and syncs without a server
 *   frames.c    the same connection over WebSocket
 *   hist.c      latencies
 *
 * Every load prints one line of JSON on standard output and exits 0, or prints an error on standard error and exits 1. */
#ifndef LOADGEN_LOAD_H
#define LOADGEN_LOAD_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

struct options {
	const char *host;
	const char *user; /* without a password; NULL: no login */
	int port;
	int receiver_port; /* of another server, behind a leaf connection; 0: `port` */
	bool websocket;    /* `port` is one for WebSocket */
	double seconds;    /* how long to measure */
	double warmup;     /* how long to run before measuring */
	uint64_t count;    /* messages or connections; 0: as many as fit `seconds` */
	unsigned size;     /* payload bytes */
	bool is_random;    /* publish: random bytes instead of JSON */
	bool is_signalled; /* publish: a first SIGUSR1 ends the warm-up, and a second one the load */
	unsigned streams; /* publish: the clients are spread over the existing streams load0, load1, ...; 0: `stream` */
	unsigned clients; /* publishers or fetching connections */
	unsigned window;  /* publishes that wait for their ack, per publisher */
	unsigned rate;    /* publish: messages per second of all publishers together; 0: as many as the windows allow */
	unsigned burst;   /* with `rate`: so many messages of a publisher are due at the same time */
	unsigned batch;   /* messages per fetch */
	unsigned keys;    /* publish, get: the stream is a key-value bucket with so many keys; 0: it is not */
	unsigned
		repeats; /* publish: payloads are numbered, and so many percent repeat any earlier one; 0: not numbered */
	int pid;         /* the server's process id, to measure its memory */
	const char *stream;
	const char *file;    /* disk: the path of a new file */
	bool last;           /* push: only the last message of each subject */
	const char *subject; /* publish with --keep: instead of the stream's own subjects; may be NULL */
	bool keep;           /* publish: use the existing stream; start: leave the server running */
	char **argv;         /* start: the server's command line, NULL-terminated */
};

__attribute__((noreturn, format(printf, 1, 2))) void die(const char *format, ...);
uint64_t now_ns(void);

/* ---- latencies: buckets of about 1.5 % width, in nanoseconds ---- */

#define HIST_SUB 64
struct hist {
	uint64_t count, max;
	uint64_t bucket[40 * HIST_SUB];
};
void hist_add(struct hist *h, uint64_t ns);
/* Returns the value below which `share` (0..1) of the latencies are, in microseconds. */
double hist_us(const struct hist *h, double share);

/* The percentiles of each period of five seconds. Their medians leave out rare stalls of the machine. */
#define PERIODS_MAX 720
struct periods {
	struct hist current;
	uint64_t ends_ns;
	unsigned count;
	double p99_us[PERIODS_MAX], p999_us[PERIODS_MAX];
};
void periods_add(struct periods *p, uint64_t at_ns, uint64_t ns);
/* Prints the medians as members of a JSON object, each followed by a comma. Leaves out an incomplete last period. */
void periods_print(struct periods *p, const char *prefix);

/* ---- a connection ---- */

struct link {
	int fd;
	char *out; /* owned: queued bytes are out[out_at..out_n) */
	size_t out_n, out_at, out_cap;
	char *in; /* owned: unread bytes are in[in_at..in_n) */
	size_t in_n, in_at, in_cap;
	bool jetstream; /* from the server's INFO */
	bool is_websocket;
	struct frame {
		unsigned char head[14];
		size_t head_at, head_n;
		uint64_t left; /* bytes of its payload */
	} sent, received;      /* the current frames of a WebSocket */
};

/* One message in the link's input; valid until the next read. `headers` is 0 for MSG. */
struct msg {
	const char *subject, *reply;
	char *payload;
	size_t subject_n, reply_n, payload_n, headers_n;
};

/* Makes a blocking connection a WebSocket. */
void frames_open(struct link *l);
/* Like send(2), in frames if the link is a WebSocket. */
ssize_t frames_send(struct link *l, const char *bytes, size_t n);
/* Removes the heads of frames from received bytes. Returns how many bytes are left. */
size_t frames_strip(struct link *l, char *bytes, size_t n);

/* Connects and does the handshake, blocking; then makes the socket non-blocking. Exits if the server does not reply. */
void link_open(struct link *l, const struct options *o);
/* Tries once to connect and read INFO, within timeout_ms. Returns false if the port is not open yet. */
bool link_try(struct link *l, const struct options *o, int timeout_ms);
void link_close(struct link *l);
/* Sends a PING and waits for the PONG, so that the server has handled all earlier output. Drops lines that arrive before. */
void link_sync(struct link *l);
/* Appends to the output queue, which grows. link_flush sends as much as the kernel accepts, and returns whether the queue is empty. */
void link_put(struct link *l, const void *bytes, size_t n);
__attribute__((format(printf, 2, 3))) void link_putf(struct link *l, const char *format, ...);
bool link_flush(struct link *l);
/* Reads available bytes and returns their number, 0 if there are none. Exits if the server has closed the connection. */
size_t link_read(struct link *l);
/* Gets the next complete message. Replies to a PING, exits on -ERR. Returns false if more bytes are needed. */
bool link_next(struct link *l, struct msg *m);
/* Waits until one of the links can be read, or written where it has output. */
void links_wait(struct link *links, unsigned count, int timeout_ms);
void links_wait_ns(struct link *links, unsigned count, uint64_t timeout_ns);
/* Sends a request and waits for its reply. The reply is NUL-terminated and valid until the link's next read. Call it only while nothing else
 * is in flight on the link. Returns NULL if there is no reply in time. */
const char *link_request(struct link *l, const char *subject, const char *payload, int timeout_ms);
/* Returns the unsigned number after "key": in a JSON text, which is not parsed otherwise; `missing` if there is none. */
uint64_t json_number(const char *json, const char *key, uint64_t missing);

/* ---- payloads ---- */

struct payloads {
	char *bytes; /* owned */
	size_t count, size;
};

void payloads_init(struct payloads *payloads, const struct options *o);
void payloads_deinit(struct payloads *payloads);
/* Returns `size` bytes. Numbers that are `count` apart have the same payload. */
const char *payloads_at(const struct payloads *payloads, uint64_t number);
uint64_t random_next(uint64_t *state);

/* ---- JetStream (stream.c) ---- */

/* Returns the number of digits in the name of each of so many keys. */
unsigned key_digits(unsigned key_count);
void require_ok(const char *answer, const char *what); /* exits if the answer is an error */
uint64_t stream_messages(struct link *l, const char *name);

/* ---- modes ---- */

void run_core(const struct options *o);
void run_request(const struct options *o);
void run_requesters(const struct options *o);
void run_publish(const struct options *o);
void run_payloads(const struct options *o);
void run_fetch(const struct options *o);
void run_push(const struct options *o);
void run_get(const struct options *o);
void run_idle(const struct options *o);
void run_memory(const struct options *o);
void run_disk(const struct options *o);
void run_start(const struct options *o);

#endif

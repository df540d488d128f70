/* SPDX-License-Identifier: Apache-2.0 */
/* tls — encryption between a conn and io: encrypted input becomes plain input for conn_input, plain chunks become
 * encrypted chunks. Only this module uses OpenSSL for connections. */
#ifndef THEBES_NET_TLS_H
#define THEBES_NET_TLS_H

#include "thebes/net.h"

struct tls;

enum {
	TLS_SCRATCH_BYTES = 64 * 1024,     /* encrypted bytes of one read */
	TLS_ENCRYPT_BYTES = 512 * 1024,    /* plain bytes encrypted for one write */
	TLS_ENCRYPT_CHUNKS = 24,           /* plain chunks encrypted for one write: each becomes two or three slices */
	TLS_HANDSHAKE_BYTES = 48 * 1024,   /* approximate memory of OpenSSL for a connection during the handshake */
	TLS_CONN_BYTES = 20 * 1024,        /* and after it */
	TLS_REPLIES_BYTES_MAX = 64 * 1024, /* limit of unread TLS replies after the handshake */
	TLS_BIO_BYTES_KEPT = 1024,         /* larger BIO buffers are freed when empty */
};

void tls_free(struct tls *t);
/* The bytes charged to the conn's mem_quota. */
size_t tls_charged_bytes(const struct tls *t);
/* Returns true once the conn's I/O thread encrypts and decrypts: the conn then reads and writes plain bytes. */
bool tls_is_lent(const struct tls *t);
/* Moves the conn's stream to an I/O thread, with the session. Returns false before the end of the handshake, or if
 * io_stream_offload does. */
must_check bool tls_offload(struct conn *c);
/* Continues the session on the loop. */
void tls_on_return(struct conn *c);
/* Copies encrypted input. Call tls_process afterwards. */
void tls_feed_input(struct conn *c, const uint8_t *p, size_t n);
/* Decrypts and delivers input until the conn pauses. With an I/O thread: lends the session to it. */
void tls_process(struct conn *c);
/* Returns true if there is output that can be written. */
bool tls_has_output(const struct conn *c);
/* Encrypts the conn's pending output and adds that of the handshake. Returns a chain, charged to the conn. */
struct chunk *tls_encrypt(struct conn *c);
/* Sends close_notify, once, when no output is pending. Returns true if there is output to write. */
bool tls_shutdown(struct conn *c);

/* tls_queue.c. Returns true if the handshake may continue now. Otherwise the conn is paused until its turn. */
must_check bool tls_queue_admits(struct conn *c);
void tls_queue_charge(struct conn *c, uint64_t began_ns); /* after that step */
void tls_queue_leave(struct conn *c);

/* The timers of net.handshakes, net.recheck and net.refusals. */
void tls_queue_timer_fired(struct io_timer *timer);
void tls_recheck_timer_fired(struct io_timer *timer);
void tls_refusals_timer_fired(struct io_timer *timer);

#endif

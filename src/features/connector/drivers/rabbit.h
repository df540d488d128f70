/* SPDX-License-Identifier: Apache-2.0 */
/* rabbit — the driver for AMQP 0-9-1, on librabbitmq, whose own names begin with amqp. rabbit.c connects, rabbit_frames.c
 * receives, rabbit_source.c consumes a queue, and rabbit_sink.c publishes to an exchange. */
#ifndef THEBES_CONNECTOR_RABBIT_H
#define THEBES_CONNECTOR_RABBIT_H

#if __has_include(<rabbitmq-c/amqp.h>)
#include <rabbitmq-c/amqp.h>
#include <rabbitmq-c/ssl_socket.h>
#include <rabbitmq-c/tcp_socket.h>
#else
#include <amqp.h>
#include <amqp_ssl_socket.h>
#include <amqp_tcp_socket.h>
#endif
#include <sys/time.h>

#include "publisher.h"

/* clang-format off */
#define RABBITMQ_FUNCTIONS(X)                                                                                          \
	X(amqp_new_connection) X(amqp_tcp_socket_new) X(amqp_ssl_socket_new) X(amqp_ssl_socket_get_context)            \
	X(amqp_ssl_socket_set_verify_hostname) X(amqp_socket_open_noblock) X(amqp_set_rpc_timeout)                     \
	X(amqp_login_with_properties) X(amqp_get_server_properties) X(amqp_get_rpc_reply) X(amqp_error_string2)        \
	X(amqp_channel_open) X(amqp_confirm_select) X(amqp_basic_qos) X(amqp_basic_consume) X(amqp_basic_ack)          \
	X(amqp_basic_publish) X(amqp_queue_declare) X(amqp_exchange_declare) X(amqp_simple_wait_frame_noblock)         \
	X(amqp_maybe_release_buffers) X(amqp_send_frame) X(amqp_send_method) X(amqp_get_sockfd) X(amqp_get_frame_max)  \
	X(amqp_destroy_connection)
/* clang-format on */
struct librabbitmq {
	RABBITMQ_FUNCTIONS(LIBRARY_POINTER)
};

/* The second channel asks for the length of the queue, which the broker may refuse by closing it. */
enum { RABBIT_CHANNEL = 1, RABBIT_LENGTH_CHANNEL = 2, RABBIT_NAME_BYTES_MAX = 255 };
/* The exchange without a name, as RabbitMQ calls it in permissions. */
#define RABBIT_DEFAULT_EXCHANGE "amq.default"

enum rabbit_asking { RABBIT_UNOPENED, RABBIT_ASKED, RABBIT_ANSWERED, RABBIT_REFUSED };
struct rabbit_length {
	enum rabbit_asking state;
	uint64_t asked_ms;
	bool is_new;    /* the source has not used the count */
	uint32_t count; /* of the messages that are ready */
};

struct rabbit {
	struct librabbitmq lib;
	amqp_connection_state_t connection;
	struct tls_peer peer;
	int status; /* of the library's last call that was checked */
	struct rabbit_length length;
	struct rabbit_source *source; /* owned */
	struct rabbit_sink *sink;     /* owned */
};

static inline amqp_bytes_t rabbit_bytes(struct slice s) { return (amqp_bytes_t) { s.n, (void *)(uintptr_t)s.p }; }
static inline struct slice rabbit_slice(amqp_bytes_t b) { return slice_of(b.bytes, b.len); }

/* All functions that return a bool return false after driver_fail. */

/* rabbit.c */
/* Closes the connection, which gives its unacknowledged messages back, and opens another. */
must_check bool rabbit_reconnect(struct driver *d);
must_check bool rabbit_reopen_channel(struct driver *d); /* after the broker has closed it */
struct slice rabbit_server_property(const struct rabbit *r, const char *name);

/* rabbit_frames.c */
must_check bool rabbit_check_status(struct driver *d, const char *what, int status);
must_check bool rabbit_check_reply(struct driver *d, const char *what, amqp_rpc_reply_t reply);
/* Returns the code with which the method closes a channel or the connection, or 0. */
unsigned rabbit_closing_code(const amqp_method_t *method, struct slice *text);
must_check bool rabbit_send(struct driver *d, amqp_channel_t channel, amqp_method_number_t id, void *fields);
/* Waits up to `wait_ms` for a method; its id is 0 if none came. Sends and checks heartbeats. The results of these three are
 * valid until the next call of one of them. */
must_check bool rabbit_receive(struct driver *d, int wait_ms, amqp_method_t *method);
must_check bool rabbit_receive_properties(struct driver *d, const amqp_basic_properties_t **all, uint64_t *body_bytes);
/* Receives the whole body, and appends up to `kept_bytes` of it. */
must_check bool rabbit_receive_body(struct driver *d, uint64_t body_bytes, struct buf *to, size_t kept_bytes);
/* Asks for the length of the source's queue, if that is due. The answer arrives in a later rabbit_receive. */
must_check bool rabbit_ask_length(struct driver *d);

/* rabbit_message.c */
void rabbit_describe_delivery(struct buf *block, const amqp_basic_deliver_t *delivery);
void rabbit_describe_properties(struct buf *block, const amqp_basic_properties_t *all);
/* Properties, and the memory that they point to. */
struct rabbit_properties {
	amqp_basic_properties_t all;
	size_t frame_bytes; /* at least that of their frame */
	bool is_unusual;    /* a text is not UTF-8, or a header has a name that the broker may interpret */
	ARRAY(amqp_table_entry_t) entries;
	struct arena texts;
};
/* Returns false, without driver_fail, if a name or the whole is too long. Deinit the result in any case. */
must_check bool rabbit_properties_init(struct rabbit_properties *p, const struct flow_msg *msg);
void rabbit_properties_deinit(struct rabbit_properties *p);

/* rabbit_source.c */
bool rabbit_seek(struct driver *d, struct slice position);
bool rabbit_read(struct driver *d);
bool rabbit_synced(struct driver *d, struct slice position);
bool rabbit_source_idle(struct driver *d);
bool rabbit_measure(struct driver *d, struct slice position);

/* rabbit_sink.c */
bool rabbit_sink_open(struct driver *d);
bool rabbit_write(struct driver *d, const struct flow_msg *msgs, size_t count);
bool rabbit_sink_idle(struct driver *d);

#endif

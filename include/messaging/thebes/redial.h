/* SPDX-License-Identifier: Apache-2.0 */
/* redial — the attempts to connect to another server: the pause before the next one, and why the last one failed. Part
 * of the module leaf; gateways use it too. Loop thread only.
 *
 *   timer ──> the owner sets host and port ──redial_connect──> on_stream ──the attempt ends──redial_wait──> timer */
#ifndef THEBES_REDIAL_H
#define THEBES_REDIAL_H

#include "thebes/dial.h"

enum redial_failure : uint8_t {
	REDIAL_UNREACHABLE,  /* another attempt, or another address, may succeed */
	REDIAL_REFUSED,      /* the settings of one side have to change */
	REDIAL_LOGIN_REFUSED /* the other server does not accept the credentials */
};

struct redial;
/* `stream` is NULL if the attempt has failed; `error` then has the reason. */
typedef void redial_stream_fn(struct redial *d, struct io_stream *stream);

struct redial {
	struct net *net;       /* borrowed */
	struct net_dial *dial; /* borrowed; NULL: none */
	redial_stream_fn *on_stream;
	struct io_timer timer; /* the next attempt */
	struct buf host;       /* of this attempt */
	uint16_t port;
	uint64_t down_since_ns;
	struct buf error;            /* "host:port: reason" of the last attempt that failed */
	enum redial_failure failure; /* the kind of `error` */
	bool has_error;              /* this attempt has */
	/* private */
	struct buf logged; /* the last reasons in the log, one for each address */
	uint64_t error_logged_ns;
};

void redial_init(struct redial *d, struct net *net, void (*on_timer)(struct io_timer *t), redial_stream_fn *on_stream);
void redial_deinit(struct redial *d); /* without a callback */
/* Starts an attempt. The arguments are those of struct net_target. */
void redial_connect(struct redial *d, bool is_trusted, uint64_t attempt_ns);
/* Starts the timer, with up to a tenth more: the peers of a restarted server do not all come at once. */
void redial_wait(struct redial *d, uint64_t ns);
/* Records why the attempt fails; the first reason of an attempt counts. */
void redial_note_error(struct redial *d, enum redial_failure failure, const char *format, ...) printf_like(3, 4);
void redial_note_success(struct redial *d);
/* Returns DIAG_ERROR for the line about `error`, or DIAG_DEBUG if the last lines have that reason. */
enum diag_level redial_log_level(struct redial *d);
/* Splits "host:port" or "[host]:port", as another server has named it. */
must_check bool redial_address_split(struct slice text, struct slice *host, uint16_t *port);

#endif

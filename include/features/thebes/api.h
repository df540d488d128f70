/* SPDX-License-Identifier: Apache-2.0 */
/* api — the state that all requests to $JS.API share. Each request is a message, becomes one call of its feature, and is
 * answered with JSON on its reply subject. Requests see only their own account. The rows of the requests are in
 * thebes/operations (api_table.h); types, codes and texts are those of nats-server. In a cluster a request is relayed to the
 * leader of its stream or of the catalogue, and handled there.
 *
 * A handler gets only its request, but needs the state of its feature, and this module must not depend on the features.
 * So a feature attaches its state under a key that is private to it, and offers a typed function that finds it again. */
#ifndef THEBES_API_H
#define THEBES_API_H

#include "thebes/base.h"
#include "thebes/diag.h"
#include "thebes/io.h"
#include "thebes/catalogue.h"
#include "thebes/membership.h"
#include "thebes/permits.h"
#include "thebes/station.h"
#include "thebes/upgrade.h"

struct api_account;
struct api_request;
struct api_table;

/* Identifies an attachment by its address. */
struct api_key {
	const char *name; /* for a debugger */
};
struct api_attachment {
	const struct api_key *key; /* static */
	void *state;               /* borrowed; may be NULL */
};
enum { API_ATTACHMENTS_MAX = 16 };

struct api {
	const struct api_table *table; /* static; set after api_init */
	struct io *io;                 /* borrowed */
	struct diag *diag;             /* borrowed */
	struct stations *stations;     /* borrowed */
	struct catalogue *catalogue;   /* borrowed */
	const char *server_name;       /* borrowed; set after api_init, for advisories */
	const struct conf *conf;       /* borrowed; set after api_init. NULL: secrets stay out of backups */
	struct membership *membership; /* borrowed; NULL on a single node */
	struct upgrade *upgrade;       /* borrowed; set after api_init */
	struct list accounts;          /* struct api_account */
	struct map by_account;         /* struct api_account by name */
	struct list waiting;           /* struct api_request: answered when their stream is ready */
	struct list requests;          /* all requests in progress */
	struct pool spare_requests;
	struct list changes;         /* the requests that create, update or delete a stream, by arrival */
	struct list postponed;       /* requests that wait until one of `changes` is finished */
	struct list awaiting_memory; /* requests that wait for memory for their answers */
	struct list gatherings;      /* struct gathering: requests that wait for the answers of other nodes */
	/* Appends a StreamInfo without its braces, for api_gather. */
	void (*print_stream)(struct buf *b, struct station *s, const struct stations *stations);
	/* Observes the requests that have changed something (api_change_record); may be NULL. */
	void (*record_change)(struct api_request *r, struct slice answer, bool is_outcome_unknown);
	struct api_attachment attachments[API_ATTACHMENTS_MAX];
	size_t attachment_count;
	struct permit_pool report_permits; /* for requests that hold megabytes between their steps */
	uint64_t arrivals;
	uint8_t hops; /* of the relayed request that is being handled */
	struct io_timer timer;
	uint64_t total, errors;
	bool is_strict; /* requests with unknown members are refused; set after api_init */
	bool closing;
};

/* Sets or replaces the state under `key`. Call it after api_init. */
void api_attach(struct api *a, const struct api_key *key, void *state);
/* Returns NULL if nothing is attached under `key`, or `a` is NULL. */
void *api_attached(const struct api *a, const struct api_key *key);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* api — the state that all requests to $JS.API share. Each request is a message, becomes one call of its feature, and is
 * answered with JSON on its reply subject. Requests see only their own account. Each feature has its rows in
 * thebes/requests (api_table.h); types, codes and texts are those of spec §5.
 *
 * In a cluster a request is relayed to the leader of its stream or of the catalogue, and handled there. */
#ifndef THEBES_API_H
#define THEBES_API_H

#include "thebes/base.h"
#include "thebes/diag.h"
#include "thebes/io.h"
#include "thebes/catalogue.h"
#include "thebes/membership.h"
#include "thebes/station.h"
#include "thebes/upgrade.h"

struct alerts;
struct regions;
struct flows;
struct mqtt_server;
struct stan;
struct api_account;
struct api_request;
struct api_table;
struct audit;
struct connectors;
struct tiers;
struct functions;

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
	struct audit *audit;           /* borrowed; set after api_init. NULL: no change is recorded */
	struct stan *stan;             /* owned by the node; NULL unless NATS Streaming is on */
	struct mqtt_server *mqtt;      /* owned by the node; NULL until it serves */
	struct flows *flows;           /* owned by the node's tasks; NULL while they are closed */
	struct regions *regions;       /* borrowed; NULL until the tasks are open */
	struct alerts *alerts;         /* borrowed; NULL until the tasks are open */
	struct functions *functions;   /* the same */
	struct connectors *connectors; /* the same */
	struct tiers *tiers;           /* the same */
	struct list accounts;          /* struct api_account */
	struct map by_account;         /* struct api_account by name */
	struct list waiting;           /* struct api_request: answered when their stream is ready */
	struct list requests;          /* all requests in progress */
	struct list snapshots;         /* struct snapshot: backups in progress */
	struct list holds;             /* struct hold: streams whose tasks wait for a backup */
	struct list scan_views;        /* struct scan_view: of queries in progress */
	struct list restores;          /* struct restore: backups that are being restored */
	struct list changes;           /* the requests that create, update or delete a stream, by arrival */
	struct list postponed;         /* requests that wait until one of `changes` is finished */
	struct list gatherings;        /* struct gathering: requests that wait for the answers of other nodes */
	/* Appends a StreamInfo without its braces, for api_gather. */
	void (*print_stream)(struct buf *b, struct station *s, const struct stations *stations);
	void (*record_change)(
		struct api_request *r, struct slice answer, bool is_outcome_unknown); /* set with `audit` */
	bool (*copy_is_stale)(const struct stations *t, const struct station *s);     /* set with `regions` */
	uint64_t arrivals;
	uint8_t hops; /* of the relayed request that is being handled */
	struct io_timer timer;
	uint64_t total, errors;
	bool is_strict; /* requests with unknown members are refused; set after api_init */
	bool closing;
};

struct api_usage {
	uint64_t memory, storage, streams, consumers, reserved_memory, reserved_storage; /* bytes and counts */
};

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* stations — finds the station that a command names, and sends requests about it and its groups. */
#ifndef THEBES_CLI_STATIONS_H
#define THEBES_CLI_STATIONS_H

#include "command.h"
#include "thebes/station_dead_letters.h"
#include "thebes/station_requests.h"
#include "thebes/station_settings.h"

/* ---- find.c: which streams NAME means ---- */

struct station_found {
	char **streams; /* owned, also each string */
	json_t *infos;  /* owned: an array with the information of each stream */
	json_t *lack;   /* owned: marked with the partitions that are left out (partial_mark) */
	unsigned count;
	unsigned missing;   /* the first partition that is missing before an existing one; 0: none */
	bool is_station;    /* else a single stream, created through the JetStream API */
	const char *noun;   /* of the commands that hints name: "station" or "queue" */
	char *name;         /* owned: the name of the station or stream on the server */
	char *label, *word; /* owned: "station orders" or "stream ORDERS"; the name as a word of a shell command */
};
enum station_find_to {
	STATION_FIND_TO_READ_PART, /* leaves partitions without a leader out: their information has only "no_leader" */
	STATION_FIND_TO_READ,
	STATION_FIND_TO_WRITE,
	/* The following refuse a name that is both a station and a stream. A refusal names the permission for the change. */
	STATION_FIND_TO_CHANGE, /* what a reader may: its groups and their dead letters */
	STATION_FIND_TO_CHANGE_AS_WRITER,
	STATION_FIND_TO_MANAGE,
	STATION_FIND_TO_ADMINISTER, /* no permission on a station allows it */
	/* These two also find streams without a leader, with the member "no_leader". */
	STATION_FIND_TO_REMOVE,
	STATION_FIND_TO_RECOVER,
};
/* Finds the station or stream of the first argument. Returns false after an error message. Call station_found_deinit
 * in both cases. */
must_check bool station_find(
	struct station_found *f, struct nats_conn *conn, const struct options *o, enum station_find_to to);
/* The same from the result (taken) of a STATION.INFO. */
must_check bool station_found_init(
	struct station_found *f, const struct options *o, json_t *result, const struct api_failure *failure);
void station_find_fail(const struct options *o, json_t *result, const struct api_failure *failure);
void station_found_describe(
	struct station_found *f, const struct options *o, enum command_family family); /* sets its words */
void station_found_deinit(struct station_found *f);
/* Appends "station orders (stream orders$1)" or "stream ORDERS". */
void station_found_print(struct buf *to, const struct station_found *f, const char *stream);

/* ---- request.c: requests about stations and groups (station_requests.h) ---- */

json_t *station_body(const struct options *o); /* returns a body that names the station of the first argument */
/* Returns the settings of a station or group that the options give. The caller calls settings_deinit. */
struct settings settings_of_options(const struct options *o);
bool config_keeps_for_ever(json_t *config); /* of a stream: no limit removes its messages */
void origins_show(json_t *info);            /* the mirror and the sources of a stream */
/* Returns the result, owned by the caller, also after a failure. Sets *failure in both cases, and prints nothing. */
json_t *station_request(struct nats_conn *conn, const struct options *o, enum station_request request,
	json_t *body /* taken */, struct api_failure *failure);
/* The same for a list in pages. `take` borrows each entry. The result has none, but names what any page has lacked. */
typedef void list_entry_fn(void *arg, json_t *entry);
json_t *station_request_pages(struct nats_conn *conn, const struct options *o, enum station_request request,
	json_t *body /* taken */, list_entry_fn *take, void *arg, struct api_failure *failure);
/* The same as station_request without asking the server to run it. */
json_t *station_request_here(struct nats_conn *conn, const struct options *o, enum station_request request,
	json_t *body /* taken */, struct api_failure *failure);
/* Sees each step of an operation, with the answer to its call if it had one. Returns false to leave it unfinished. */
typedef bool operation_watch_fn(void *arg, json_t *answer /* borrowed, and may be changed */);
/* Sends the calls, one at a time. Returns the result, borrowed from the operation; NULL if `watch` has stopped it. */
json_t *operation_run(struct nats_conn *conn, const struct options *o, struct operation *op,
	operation_watch_fn *watch /* may be NULL */, void *arg);
/* Sets *f from the member "error" of a result, or of a part of it. */
void station_failure_of(struct nats_conn *conn, json_t *result, struct api_failure *f);

/* ---- station_settings.c ---- */

/* Sends STATION.CREATE or GROW, and prints its warnings and errors. Sets *answer (owned) unless that is NULL. Returns an exit
 * code. */
int station_provide(struct nats_conn *conn, const struct options *o, enum station_request request,
	json_t *body /* taken */, json_t **answer);
json_t *station_add_body(struct settings *s, const struct options *o); /* NULL with s->problem set */
int station_fail_existing(const struct options *o);                    /* it has other settings */

#endif

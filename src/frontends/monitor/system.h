/* SPDX-License-Identifier: Apache-2.0 */
/* system — the monitor's side of NATS: requests below $SYS.REQ and those of report_gather, and events below $SYS.
 *
 *   router ──> system_requests.c ──> report_run ──> reply        client_watch ──> system_events.c ──queue──> router */
#ifndef THEBES_MONITOR_SYSTEM_H
#define THEBES_MONITOR_SYSTEM_H

#include "report.h"

struct account_traffic {
	uint64_t in_msgs, in_bytes, out_msgs, out_bytes, slow_consumers;
};

enum { SERVED_SUBS_MAX = 5 };

/* Exists for each account that is or was configured, and for that of report_gather. */
struct served_account {
	struct system *system;   /* borrowed */
	struct account *account; /* borrowed */
	struct sink sink;
	struct sub subs[SERVED_SUBS_MAX];
	const struct endpoint *endpoints; /* static: one for each of `subs`; NULL: it is not served */
	unsigned request_count;           /* in progress */
	struct account_traffic closed_traffic;
	struct account_traffic traffic; /* with the open connections, as of accounts_sum_traffic */
	bool has_changed;               /* its connections, since the last event about them */
};

struct system {
	struct monitor *monitor; /* borrowed */
	struct map accounts;     /* name -> struct served_account (owned) */
	struct list requests;    /* system_requests.c (owned) */
	uint64_t sequence;       /* of the last message that names this server */
	struct client_watch watch;
	struct list events; /* system_events.c (owned): not published yet */
	size_t event_bytes;
	struct io_timer event_timer, count_timer, beat_timer;
	uint64_t beat_count;
	bool is_closed;
};

/* ---- system_requests.c ---- */

struct served_account *served_account_find(const struct system *s, const struct account *a); /* NULL, also for NULL */
json_t *system_server_info(struct system *s);

/* ---- system_events.c ---- */

void system_events_open(struct system *s);
void system_events_close(struct system *s); /* publishes the rest, and the event of the shutdown */
/* Returns the event about the number of connections; call accounts_sum_traffic first. */
json_t *system_connections_event(struct served_account *a);

/* ---- accountz.c ---- */

void traffic_add(struct account_traffic *t, const struct client_facts *f);
void accounts_sum_traffic(const struct monitor *m);
json_t *account_stats(const struct served_account *served);
/* Returns the name in the JWT of the account, or else its own. */
struct slice account_title(const struct account *a);

/* account_rules.c: adds to the account's object of accountz. */
void account_put_definition(json_t *o, const struct monitor *m, const struct account *a);

#endif

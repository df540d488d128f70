/* SPDX-License-Identifier: Apache-2.0 */
/* audit — the log of changes and failed logins of each account (docs/operate/audit.md).
 *
 *   audit_record ─> queue of this node ─one batch at a time, until it is confirmed─> the catalogue's leader ─> page
 *
 * A page is an object that no request can name. An account has a ring of pages for each section, so one kind of event
 * cannot push out another. No change waits for its entry: a crash loses those of the last moment. Loop thread only. */
#ifndef THEBES_AUDIT_H
#define THEBES_AUDIT_H

#include "thebes/auth.h"
#include "thebes/objects.h"

struct api;
struct audit;
struct relay;

enum audit_section {
	AUDIT_SETUP,  /* streams, schemas, users, objects, the cluster */
	AUDIT_USE,    /* what applications do all the time: groups, single messages, dead letters */
	AUDIT_LOGINS, /* that failed */
	/* The first two for users without management rights, who thus cannot push out the entries of managers. */
	AUDIT_OTHERS_SETUP,
	AUDIT_OTHERS_USE,
	AUDIT_SECTION_COUNT
};

enum {
	AUDIT_PAGE_BYTES = 8 * 1024,
	AUDIT_SETUP_PAGES = 512,
	AUDIT_USE_PAGES = 256,
	AUDIT_LOGIN_PAGES = 64,
	AUDIT_QUEUE_MAX = 8192, /* entries that wait on a node */
	AUDIT_DETAILS_BYTES_MAX = 1024,
	AUDIT_ANSWER_ENTRIES_MAX = 1000,
};

/* ---- recording ---- */

/* Everything is borrowed for the call, and must contain no secret. */
struct audit_event {
	struct slice account;
	enum audit_section section;
	const char *action, *kind; /* such as "purge" and "station" */
	struct slice name, group, details;
	unsigned partition;
	struct slice actor; /* encoded as in thebes/lineage.h; empty: the server itself */
	uint64_t count;     /* of the events that the entry stands for; 0: it is not counted */
	bool is_outcome_unknown;
};
/* Does nothing if `a` is NULL. */
void audit_record(struct audit *a, const struct audit_event *event);
/* Sends what is held back to be combined. Returns true if nothing waits on this node. */
bool audit_flush(struct audit *a);

/* ---- reading this node's replica ---- */

struct audit_query {
	struct slice account;
	struct slice user, action, kind, name; /* empty: any */
	int64_t since_ns, until_ns;            /* 0: no bound */
	uint64_t before;                       /* an id; 0: from the newest entry on */
	uint64_t limit;                        /* 1 to AUDIT_ANSWER_ENTRIES_MAX */
};
/* Appends the members `entries`, the newest first, and `next` if there may be more. Examines a limited number. */
void audit_print(struct buf *b, const struct catalogue *catalogue, const struct audit_query *query);

/* The texts are borrowed for the call, and keep the escapes of JSON. */
struct audit_earlier_entry {
	struct slice user, action, kind, name;
	bool is_of_partition;
};
typedef void audit_earlier_fn(void *arg, const struct audit_earlier_entry *entry);
/* Visits the entries of users without management rights that a version up to 0.6.0 has stored since that time. */
void audit_each_earlier(
	const struct catalogue *catalogue, struct slice account, int64_t since_ns, audit_earlier_fn *each, void *arg);

/* ---- life ---- */

struct audit_parts { /* borrowed */
	struct io *io;
	struct diag *diag;
	struct auth *auth;
	struct catalogue *catalogue;
	struct relay *relay; /* NULL on a single node */
	const char *server_name;
};
struct audit *audit_new(const struct audit_parts *parts);
/* For the handlers of requests (api_attach). The second returns NULL while nothing is attached. */
void audit_attach(struct audit *audit, struct api *api);
struct audit *audit_of_api(const struct api *api);
/* Stores the entries that wait, for at most a second. The catalogue may close when audit_is_closed returns true. */
void audit_close(struct audit *a);
bool audit_is_closed(const struct audit *a);
void audit_free(struct audit *a); /* after the catalogue; NULL is allowed */

object_check_fn audit_page_check;

#endif

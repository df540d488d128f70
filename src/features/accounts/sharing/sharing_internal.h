/* SPDX-License-Identifier: Apache-2.0 */
/* sharing_internal — declarations shared by the files of sharing. */
#ifndef THEBES_SHARING_INTERNAL_H
#define THEBES_SHARING_INTERNAL_H

#include "thebes/auth_accounts.h"
#include "thebes/msg_trace.h"
#include "thebes/share.h"
#include "thebes/sharing.h"

#define RESPONSE_PREFIX SLICE("_R_.")

struct sharing {
	struct sharing_parts parts;
	struct io *io;
	struct prng prng;
	struct auth_watch watch;
	struct map parties;    /* account name -> struct party (owned) */
	struct list changed;   /* of struct party.link_by_change: their JWTs must be read again */
	struct io_timer timer; /* reads them if they changed during a delivery */
	bool is_updating;
	bool is_asking;     /* whether the importer of a stream has interest, which further imports do not add to */
	unsigned depth;     /* links that the current message is crossing */
	unsigned crossings; /* of services, since the depth was 0 */
	struct sink idle;   /* of subs that only show interest */
};

struct mapper;

/* An account that has rules, or from which another one imports. Lives as long as struct sharing. */
struct party {
	struct sharing *sharing;
	struct account *account; /* NULL while it is not known */
	struct slice name;       /* into text */
	struct share_rules rules;
	struct arena arena; /* owns the rules of a JWT; those of the file are borrowed */
	struct list link_by_change;
	struct map links;      /* its imports: key -> struct link (owned) */
	struct list streams;   /* of struct link.link_by_importer: its granted imports of streams */
	struct list importers; /* of struct link.link_by_exporter */
	struct interest_watch watch;
	struct map guests;     /* exporter's name -> struct guest_rights (owned) */
	struct mapper *mapper; /* owned; NULL without mappings */
	/* Responses that may be published in this account. */
	struct sink response_sink;
	struct sub response_sub;
	struct map responses; /* token -> struct response (owned by its link) */
	struct responders {
		struct sink response_sink, description_sink;
		struct sub responses, descriptions;
	} responders;
	/* Responses that its imports wait for, oldest first. */
	struct list awaited;
	size_t awaited_bytes;
	uint8_t text[];
};

/* One import. */
struct link {
	struct party *importer, *exporter;
	struct buf key;
	const struct share_import *rule; /* borrowed from importer->rules */
	/* Borrowed from exporter->rules; NULL while the import is not granted. */
	const struct share_export *export;
	struct share_names names;
	enum share_kind kind;
	bool is_open;
	bool is_refused; /* and this is logged */
	bool is_crossed; /* by the current request */
	struct list link_by_exporter, link_by_importer;
	struct sink sink;
	struct sub sub;
	struct {
		struct sub sub; /* active for a service whose subject may name a station */
		size_t name_at; /* the number of that token in the importer's subject, from 0 */
	} partitions;
	struct io_timer token_timer; /* the activation token begins or ends */
	struct map shadows;          /* of a stream: "subject queue" -> struct shadow (owned) */
	size_t receiver_count;       /* of a stream without wildcards: the importer's subs that match it */
	struct list responses;       /* of a service: struct response, the first to expire first */
	struct io_timer response_timer;
};

/* ---- link.c ---- */

/* Makes the links of the party those of its rules, and checks the links of its importers again. */
void party_update_links(struct party *p);
/* The two steps of it. The first leaves no pointer into the earlier rules in the party's own links. */
void party_replace_links(struct party *p);
void party_check_links(struct party *p);
void party_free_links(struct party *p);
struct slice link_key(const void *item);

/* ---- sharing.c ---- */

struct party *party_get(struct sharing *s, struct slice name);

/* ---- mapping.c ---- */

/* Replaces the party's mapper by one for its rules. */
void party_update_mapper(struct party *p);
void party_free_mapper(struct party *p);

/* ---- cross.c: what all kinds of crossings have in common ---- */

static inline struct slice msg_target(const struct msg *m) { return m->to.n ? m->to : m->subject; }
/* Returns false for subjects that belong to the server, and never leave or enter an account. */
bool subject_may_cross(struct slice subject);
/* Returns a copy of m for another account and target. Without `keeps_trace` its header may be built in `header`. */
struct msg msg_crossed(
	const struct msg *m, struct account *to, struct slice target, bool keeps_trace, struct buf *header);
/* Publishes a crossed message. Returns true if it had a receiver. */
bool crossing_publish(struct sharing *s, struct account *from, const struct msg *m);
/* The same for a message that is no request: it has no rights, and the server's endpoints do not get it. `origin` is the
 * publisher in the account `from`, or NULL. */
bool crossing_forward(struct sharing *s, struct account *from, struct sink *origin, struct msg *m);
bool crossing_has_interest(struct sharing *s, struct account *in, const struct msg *m, struct slice target);
extern const struct sink_ops idle_sink_ops;

/* ---- stream.c ---- */

extern const struct sink_ops stream_sink_ops;
void stream_link_open(struct link *l);
void stream_link_close(struct link *l);

/* ---- service.c ---- */

extern const struct sink_ops service_sink_ops;
void service_link_open(struct link *l);
void service_link_close(struct link *l);

/* ---- partitions.c ---- */

void link_partitions_open(struct link *l);
/* Returns the exporter's subject, in the empty `target`, for a message of l->partitions.sub; empty if it does not cross. */
struct slice link_partitions_translate(struct link *l, const struct msg *m, struct buf *target);

/* ---- guest.c ---- */

/* The publisher of a request in the exporter's account. Lives on the stack. */
struct guest {
	struct sink sink;
	struct link *link;
	struct sink *origin;   /* the first publisher, also in a chain of imports; may be NULL */
	struct account *home;  /* of that publisher */
	struct slice reply;    /* in the exporter's account */
	bool shares, is_chain; /* shares: the first import has `share` */
	struct slice subject;  /* borrowed: as `origin` has published it */
};
void guest_init(struct guest *g, struct link *l, const struct msg *m);
/* Returns true if the request may cross the link, and be served as `target`. */
bool guest_may_delegate(struct link *l, const struct msg *m, struct slice target);
/* Appends the JSON object of Nats-Request-Info. */
void guest_describe(const struct guest *g, struct buf *to);
void client_describe_shared(struct sharing *s, struct sink *sink, const struct account *account, struct buf *to);
uint64_t sink_rtt_ns(struct sink *sink); /* 0 unless it is a client of this node */
struct slice guest_rights_key(const void *item);
/* Must follow each change of the party's imports. */
void party_forget_guests(struct party *p);

/* ---- responses.c ---- */

/* The parts of `_R_.NODE.TOKEN`. The mark follows it if the latency is measured. */
enum {
	RESPONSE_NODE_AT = sizeof "_R_." - 1,
	RESPONSE_NODE_BYTES = 12,
	RESPONSE_TOKEN_AT = RESPONSE_NODE_AT + RESPONSE_NODE_BYTES + 1,
	RESPONSE_TOKEN_BYTES = 22,
	RESPONSE_SUBJECT_BYTES = RESPONSE_TOKEN_AT + RESPONSE_TOKEN_BYTES,
};
#define RESPONSE_MEASURED_MARK SLICE(".T")
static inline struct slice response_node(struct slice subject)
{
	return slice_first(slice_from(subject, RESPONSE_NODE_AT), RESPONSE_NODE_BYTES);
}
struct latency;

/* The way back for the responses to one request. */
struct response {
	struct link *link;
	struct party *home, *target; /* where responses are published, and where they go */
	struct list link_by_expiry, link_by_age;
	uint64_t active_ns;
	struct latency *latency; /* owned; NULL if it is not measured */
	enum msg_audience audience;
	uint8_t token[RESPONSE_TOKEN_BYTES];
	size_t reply_bytes, cost_bytes;
	uint8_t reply[];
};
extern const struct sink_ops response_sink_ops;
struct slice response_key(const void *item);
void party_listen_for_responses(struct party *p);
/* Appends the reply subject that leads from `home` back to m->reply. Takes over `latency`. */
void response_add(struct link *l, struct party *home, const struct msg *m, struct latency *latency, struct buf *reply);
/* Ends the response of that reply subject, if it is still pending, because the request had no receiver. */
void response_cancel(struct party *home, struct slice reply);
void link_drop_responses(struct link *l);

/* ---- responders.c ---- */

void party_update_responders(struct party *p); /* after a change of its exports */
void party_close_responders(struct party *p);

/* ---- latency.c ---- */

enum latency_status {
	LATENCY_OK = 200,
	LATENCY_NO_REPLY = 400,
	LATENCY_REQUESTER_GONE = 408,
	LATENCY_NO_RESPONDER = 503,
	LATENCY_TIMEOUT = 504,
};
/* Returns NULL unless the export measures this request. */
struct latency *latency_begin(const struct guest *g, const struct msg *m);
size_t latency_bytes(const struct latency *l); /* 0 for NULL */
/* Keeps a copy of the description of a responder on another node, unless it has one. */
void latency_set_responder(struct latency *l, struct slice json, uint64_t rtt_ns);
/* Publishes the metric and frees it; does nothing for NULL. `responder` may be NULL. */
void latency_end(struct latency *l, struct link *link, enum latency_status status, struct sink *responder);
void latency_free(struct latency *l); /* NULL is allowed */

#endif

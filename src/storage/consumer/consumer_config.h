/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_config — the configuration of a consumer (config.c). */
#ifndef THEBES_CONSUMER_CONFIG_H
#define THEBES_CONSUMER_CONFIG_H

#include "thebes/consumer.h"
#include "thebes/declared_time.h"
#include "thebes/js_json.h"

enum deliver_policy {
	DELIVER_ALL,
	DELIVER_LAST,
	DELIVER_NEW,
	DELIVER_BY_START_SEQ,
	DELIVER_BY_START_TIME,
	DELIVER_LAST_PER_SUBJECT
};
enum ack_policy { ACK_NONE, ACK_ALL, ACK_EXPLICIT, ACK_FLOW_CONTROL /* like ACK_ALL, by answers to flow control */ };
enum priority_policy { PRIORITY_NONE, PRIORITY_OVERFLOW, PRIORITY_PINNED, PRIORITY_ORDERED };

#define COVERAGE_KEY "thebes_coverage" /* in a stored configuration, and in a backup */
#define LOCAL_KEY "thebes_local"       /* the same */
#define CHECKED_KEY "thebes_checked"   /* the same */
#define OWNED_COPY_ANNOTATION "copied" /* replaces the annotation, which has meaning only in its own region */
enum { COVERAGE_BYTES_MAX = 16 * 1024 };

struct consumer_config {
	char *name, *durable, *description, *sample_freq, *metadata; /* owned, NULL when absent */
	char *deliver_subject, *deliver_group;                       /* owned; a push consumer has a deliver subject */
	char *owner;      /* owned: the user of a push consumer, or NULL. Stored, but neither shown nor compared */
	char *creator;    /* owned, or NULL (thebes/auth_creator.h). Stored like the owner */
	char *annotation; /* owned: that of a pump (owned.c), or NULL. Stored in the same way */
	char *coverage;   /* owned: JSON (coverage.c), or NULL. Stored in the same way, and not copied */
	char **filters;   /* owned */
	size_t filter_count;
	bool filters_is_list; /* written as filter_subjects */
	enum deliver_policy deliver_policy;
	enum ack_policy ack_policy;
	int replay_policy; /* 0 instant, 1 original */
	uint64_t opt_start_seq;
	int64_t opt_start_time_ns;           /* 0: none */
	struct declared_time opt_start_time; /* stored and shown, but not compared */
	int64_t pause_until_ns;              /* 0: not paused */
	int64_t ack_wait_ns, inactive_threshold_ns, max_expires_ns;
	int64_t max_deliver, max_waiting, max_ack_pending, max_batch, max_bytes;
	int64_t *backoff_ns; /* owned */
	size_t backoff_count;
	int64_t idle_heartbeat_ns;
	char **priority_groups; /* owned */
	size_t priority_group_count;
	enum priority_policy priority_policy;
	int64_t priority_timeout_ns;
	uint64_t rate_limit_bps; /* bits in a second; 0: no limit */
	int num_replicas;
	bool headers_only, mem_storage, flow_control;
	bool direct;     /* requested by a server for a mirror or source: ephemeral, and neither listed nor counted */
	bool sourcing;   /* the same, and durable where messages need acks (sourcing.c) */
	bool is_local;   /* local.c. Stored like the owner */
	bool is_checked; /* its filter has EXPR_DIALECT_CHECKED. Stored like the owner */
};
enum consumer_action { ACTION_ANY, ACTION_CREATE, ACTION_UPDATE };
struct create_request { /* a request to create or update a consumer */
	struct consumer_config config;
	char *stream_name; /* owned */
	enum consumer_action action;
	bool is_pedantic;    /* refuses values that the server would adjust */
	bool is_conditional; /* it has the member JS_EXPECTED_CONFIG */
	bool is_create_only;
};
char *consumer_text(struct slice s);                    /* returns a copy with a NUL, owned by the caller */
void consumer_config_deinit(struct consumer_config *c); /* leaves an empty configuration */
void consumer_config_copy(struct consumer_config *to, const struct consumer_config *from);
/* Returns false with *e set if the request is invalid; nothing has to be freed then. */
must_check bool create_request_parse(struct create_request *w, struct slice json, struct js_error *e);
/* Returns false with *e set unless the conditional request `json` expects this configuration. */
must_check bool create_request_expects(struct slice json, const struct consumer_config *now, struct js_error *e);
/* Returns false with *e set if consumer_config_check would adjust a value of the request. */
must_check bool consumer_config_check_pedantic(
	const struct consumer_config *c, const struct stream_config *s, struct js_error *e);
void consumer_config_print_stored(struct buf *b, const struct consumer_config *c); /* with its owner */
/* Parses the output of that function: no request around it, no defaults. Returns false if it is invalid. */
must_check bool consumer_config_parse_stored(struct consumer_config *c, struct slice json);
/* Sets defaults and checks everything that does not depend on other consumers. */
must_check bool consumer_config_check(struct consumer_config *c, const struct stream_config *s, struct js_error *e);
/* Returns true if `now` can be updated to `next`, else false with *e set. The group of a station by name mostly exists
 * before its workers, so they may change its max_waiting. */
must_check bool consumer_config_can_update(const struct consumer_config *now, const struct consumer_config *next,
	bool may_change_waiting, struct js_error *e);
unsigned consumer_config_sampled(const struct consumer_config *c); /* sample_freq as a percentage; 0: none */
bool consumer_config_equal(const struct consumer_config *a, const struct consumer_config *b);
void consumer_config_print(struct buf *b, const struct consumer_config *c);
/* Returns the configuration with no more replicas than the stream has now. Its pointers are borrowed. */
struct consumer_config consumer_config_in_effect(const struct consumer *c);

static inline bool consumer_serves_source(const struct consumer_config *c) { return c->direct || c->sourcing; }

/* Returns true for the consumers that a region copies. Readers create the others again. */
static inline bool consumer_config_is_copied(const struct consumer_config *c)
{
	if (c->is_local) return false;
	return consumer_serves_source(c) ? c->sourcing && c->durable : c->durable || c->ack_policy != ACK_NONE;
}

/* config_priority.c */
extern const struct js_field_ops priority_groups_ops;
void priority_config_deinit(struct consumer_config *c);
void priority_config_copy(struct consumer_config *to, const struct consumer_config *from);
must_check bool priority_config_check(struct consumer_config *c, struct js_error *e); /* sets a default, too */
bool priority_config_has_group(const struct consumer_config *c, struct slice group);

#endif

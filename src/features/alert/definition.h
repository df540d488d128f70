/* SPDX-License-Identifier: Apache-2.0 */
/* definition — the fields of an alert, checked and with their defaults. */
#ifndef THEBES_ALERT_DEFINITION_H
#define THEBES_ALERT_DEFINITION_H

#include "thebes/http_fetch.h"
#include "thebes/js_reply.h"
#include "thebes/objects.h"

enum trigger {
#define TRIGGER(name, word, sources, kind, seconds) TRIGGER_##name,
#include "triggers.def"
#undef TRIGGER
	TRIGGER_COUNT
};
#define TRIGGER_BIT(name) (1U << TRIGGER_##name)

enum source {
	SOURCE_DOCTOR,
	SOURCE_CLUSTER,
	SOURCE_CLIENTS,
	SOURCE_MEMBERS,
	SOURCE_FLOWS,
	SOURCE_BACKUP,
	SOURCE_BALANCE,
	SOURCE_REGION,
	SOURCE_COUNT
};

struct trigger_row {
	const char *word;
	unsigned sources; /* bits of enum source */
	bool is_event;
	uint64_t lasts_ns_min;
};
extern const struct trigger_row trigger_rows[TRIGGER_COUNT];
enum trigger trigger_of_word(const char *word); /* TRIGGER_COUNT: there is none */

enum alert_target { TARGET_SLACK, TARGET_WEBHOOK, TARGET_EMAIL, TARGET_TEAMS, TARGET_PAGERDUTY, TARGET_COUNT };
enum smtp_security { SMTP_STARTTLS, SMTP_TLS_FIRST, SMTP_PLAIN };
enum { ALERT_RECIPIENTS_MAX = 20 };

/* Texts are borrowed from `fields`, and are "" if they are absent. */
struct alert_definition {
	json_t *fields; /* owned; with the secrets */
	unsigned triggers;
	const char *station, *group;
	uint64_t lag, lag_bytes, disk_percent, memory_percent;
	bool is_critical_only;
	uint64_t for_ns, quiet_ns, interval_ns, backup_age_ns, region_lag_ns;
	enum alert_target target;
	struct http_origin origin; /* of the URL or the mail server; is_secure: it needs TLS */
	const char *url;
	struct buf signing_key;
	const char *routing_key;
	enum smtp_security security;
	const char *from, *login, *password;
	json_t *to;
	struct {
		const char *token_url, *client_id, *client_secret, *refresh_token, *scope;
		struct http_origin origin;
		struct buf access_token; /* set by the delivery that owns this definition */
	} oauth;
};
/* Returns true if the target opens an incident for each condition, and so needs each change by itself. */
static inline bool alert_tracks_incidents(const struct alert_definition *d) { return d->target == TARGET_PAGERDUTY; }
bool alert_field_is_of_target(const char *key);
json_t *alert_fields_load(const struct object *alert); /* owned; with the secrets */
/* Returns false with *e set. Call alert_definition_deinit in both cases. */
must_check bool alert_definition_parse(struct alert_definition *d, json_t *fields /* taken */, struct js_error *e);
must_check bool alert_definition_load(struct alert_definition *d, const struct object *alert, struct js_error *e);
void alert_definition_deinit(struct alert_definition *d);
/* Appends a text of the target, with stars in the place of the definition's secrets. */
void alert_definition_hide(struct buf *to, const struct alert_definition *d, struct slice text);

object_check_fn alert_state_check;

#endif

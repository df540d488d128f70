/* SPDX-License-Identifier: Apache-2.0 */
/* alert — tells a chat, a pager, a webhook or a mailbox when a condition begins and when it ends (docs/internals/alerts.md).
 *
 *   object "alert" ─> task on the catalogue's leader ─requests as the owner─> conditions ─> object "alert_state" ─> target
 *                  └> every node, while the catalogue has no leader ────────> conditions ──────────────────────────> target
 *
 * A node without alerts runs no timer. Loop thread only. */
#ifndef THEBES_ALERT_H
#define THEBES_ALERT_H

#include "thebes/conf.h"
#include "thebes/net.h"
#include "thebes/task.h"

#define ALERT_KIND "alert"
#define ALERT_STATE_KIND "alert_state"

object_check_fn alert_check;
/* Returns the fields for a put that changes only the members of `changes`, where null or "" removes a field. `status` is the
 * alert's. Another kind of target keeps nothing of the former one. The caller releases the result. */
struct json_t *alert_fields_patch(struct json_t *status, struct json_t *changes);

struct alerts;
struct api;
struct alert_delivery;

/* All borrowed. */
struct alerts_parts {
	const struct conf *conf;
	const char *server_name;
	struct net *net;
	struct stations *stations;
	struct catalogue *catalogue;
	const struct membership *membership; /* NULL on a single node */
	struct tasks *tasks;
};
struct alerts *alerts_new(const struct alerts_parts *parts);
/* For the handlers of requests (api_attach). The second returns NULL while nothing is attached. */
void alerts_attach(struct alerts *alerts, struct api *api);
struct alerts *alerts_of_api(const struct api *api);
/* Call it after tasks_free, and before the catalogue closes. Idempotent. These three accept NULL. */
void alerts_close(struct alerts *all);
bool alerts_are_closed(const struct alerts *all);
void alerts_free(struct alerts *all); /* after the catalogue and the API */

/* Returns an alert's settings without secrets, its conditions and its problem. The caller releases it. It is current only on
 * the catalogue's leader. */
struct json_t *alert_status(const struct alerts *all, const struct object *alert);

/* Of the alerts that run on this node. */
struct alert_totals {
	uint64_t running, conditions, with_problem;
	uint64_t states_unsaved; /* since the start */
};
struct alert_totals alerts_totals(const struct alerts *all); /* accepts NULL */

/* The caller's memory until `done` or alert_test_cancel. */
struct alert_test {
	void (*done)(struct alert_test *t, const char *failure); /* NULL: the target has accepted the message */
	/* private */
	struct alerts *alerts;
	struct alert_delivery *delivery;
};
/* Makes one attempt to send a test message. Returns false with *e set if it does not start. */
must_check bool alert_test_start(
	struct alerts *all, const struct object *alert, struct alert_test *t, struct js_error *e);
void alert_test_cancel(struct alert_test *t); /* does nothing if it is not in progress */

#endif

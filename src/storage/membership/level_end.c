/* SPDX-License-Identifier: Apache-2.0 */
/* The end of format level 5. Each node raises its level by itself, so one of them must choose the moment for all.
 *
 *   kind `level_end`, name `5`      {"next_group":17}; the time is that of the change */
#include "thebes/upgrade.h"

#include <jansson.h>

#include "thebes/js_reply.h"
#include "thebes/log_past.h"

#define END_KIND SLICE("level_end")
#define END_ACCOUNT SLICE("$SYS")
#define END_NAME SLICE("5")
#define END_CHECK_INTERVAL_NS MILLIS(20) /* sinks wait for the end */

object_check_fn level_end_check;
bool level_end_check(struct slice name, const json_t *fields, struct js_error *e)
{
	(void)name;
	return json_is_integer(json_object_get(fields, "next_group")) ||
	       js_error_set(e, JS_OBJECT_INVALID, "the end of a level has next_group");
}

bool level_end_find(const struct catalogue *catalogue, struct level_end *out)
{
	const struct object *o = object_find(catalogue, END_KIND, END_ACCOUNT, END_NAME);
	if (!o) return false;
	json_t *fields = json_loadb((const char *)o->json.p, o->json.n, 0, NULL);
	*out = (struct level_end) { o->changed_ns, (uint64_t)json_get_number(fields, "next_group") };
	json_decref(fields);
	return true;
}

bool level_end_is_due(const struct log *log, const struct catalogue *catalogue)
{
	return log_has_left_level_5(log) && !object_find(catalogue, END_KIND, END_ACCOUNT, END_NAME);
}

/* After a failure the next check proposes it again. */
static void level_end_on_stored(struct object_req *r)
{
	CONTAINER_OF(r, struct upgrade, end_req)->is_storing_end = false;
}

static void level_end_propose(struct upgrade *u)
{
	struct buf json = { 0 };
	buf_printf(&json, "{\"next_group\":%llu}", (unsigned long long)catalogue_next_group(u->catalogue));
	const struct object_change change = {
		.kind = END_KIND, .account = END_ACCOUNT, .name = END_NAME, .json = buf_slice(&json)
	};
	u->is_storing_end = true;
	u->end_req.done = level_end_on_stored;
	object_put(u->catalogue, &change, &u->end_req);
	buf_deinit(&json);
}

static void level_end_poll(struct io_timer *t)
{
	struct upgrade *u = CONTAINER_OF(t, struct upgrade, end_timer);
	if (!level_end_is_due(u->log, u->catalogue)) return;
	if (!u->is_storing_end && catalogue_is_leader(u->catalogue)) level_end_propose(u);
	io_timer_start(u->io, t, END_CHECK_INTERVAL_NS);
}

void level_end_start(struct upgrade *u)
{
	u->end_timer.fire = level_end_poll;
	if (level_end_is_due(u->log, u->catalogue)) io_timer_start(u->io, &u->end_timer, 0);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Paused consumers: no message is delivered until pause_until, and heartbeats continue. The time is part of
 * the configuration, but only PAUSE records change it after the creation, so that an update does not end a pause. */
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "state/records.h"

#include "thebes/advisory.h"

enum { TIMER_MAX_S = 60 }; /* the wall clock may be set while the timer runs */

static uint64_t pause_left_ns(const struct consumer *c)
{
	int64_t now = io_wall_ns(c->set->io);
	return c->config.pause_until_ns > now ? (uint64_t)(c->config.pause_until_ns - now) : 0;
}

bool consumer_is_paused(const struct consumer *c) { return c->config.pause_until_ns && pause_left_ns(c) > 0; }

void consumer_advise_pause(const struct consumer *c)
{
	struct advisory a;
	const char *stream = stream_config(c->set->stream)->name;
	if (!advisory_begin(&a, c->set->io, c->set->account, "advisory.v1.consumer_pause",
		    "ADVISORY.CONSUMER.PAUSE.%s.%s", stream, c->config.name))
		return;
	advisory_text(&a, "stream", slice_of_str(stream));
	advisory_text(&a, "consumer", c->name);
	json_put_bool(&a.body, "paused", consumer_is_paused(c));
	json_key(&a.body, "pause_until");
	js_json_time_print(&a.body, c->config.pause_until_ns ? c->config.pause_until_ns : INT64_MIN);
	advisory_send(&a);
}

static void pause_ended(struct io_timer *t)
{
	struct consumer *c = CONTAINER_OF(t, struct consumer, leader.pause_timer);
	consumer_resume_later(c);
	if (io_timer_is_armed(t)) return;
	consumer_advise_pause(c);
	consumer_mark_dirty(c);
	consumer_wake(c);
}

void consumer_resume_later(struct consumer *c)
{
	if (!c->set->leading || !consumer_is_paused(c)) {
		io_timer_stop(c->set->io, &c->leader.pause_timer);
		return;
	}
	c->leader.pause_timer.fire = pause_ended;
	io_timer_start(c->set->io, &c->leader.pause_timer, u64_min(pause_left_ns(c), SECONDS(TIMER_MAX_S)));
}

void consumer_apply_pause(struct consumer *c, int64_t until_ns)
{
	bool is_changed = c->config.pause_until_ns != until_ns;
	c->config.pause_until_ns = until_ns;
	consumer_mark_changed(c);
	if (!c->set->leading) return;
	consumer_stop_reading(c); /* the messages would be delivered */
	consumer_resume_later(c);
	if (is_changed) consumer_advise_pause(c);
	consumer_mark_dirty(c);
	consumer_wake(c);
}

void consumer_pause_print(struct buf *b, const struct consumer *c)
{
	if (consumer_is_paused(c)) {
		json_put_bool(b, "paused", true);
		json_put_u64(b, "pause_remaining", pause_left_ns(c));
	}
}

/* ---- requests ---- */

void consumers_pause(struct consumers *consumers, struct slice name, int64_t until_ns, struct consumer_req *r)
{
	struct consumer *c = consumers_find(consumers, name);
	struct buf record = { 0 };
	r->error = (struct js_error) { 0 };
	if (c) record_pause(&record, c->id, until_ns);
	consumers_propose_change(consumers, c, buf_slice(&record), r);
	buf_deinit(&record);
}

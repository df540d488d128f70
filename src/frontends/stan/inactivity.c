/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes channels that have had neither a subscription nor a new message for max_inactivity. A new leader begins to count
 * anew. */
#include "leader.h"

struct idle_channel {
	struct stan_leader *leader; /* borrowed */
	struct buf name, stream;
	uint64_t since_ns, limit_ns;
	int64_t ahead_ns; /* the time of the last message, if that was ahead of the clock */
	bool is_seen;     /* by the current check */
	struct local_call call;
};

static struct slice idle_channel_key(const void *item) { return buf_slice(&((const struct idle_channel *)item)->name); }
static uint64_t idle_now_ns(const struct stan_leader *l) { return io_now_ns(stan_io(l->account)); }

static void idle_channel_free(struct idle_channel *c)
{
	local_call_cancel(&c->call);
	buf_deinit(&c->name);
	buf_deinit(&c->stream);
	mem_free(c);
}

void idle_channels_note_use(struct stan_leader *l, struct slice channel)
{
	struct idle_channel *c = map_get(&l->idle_channels, channel);
	if (c) c->since_ns = idle_now_ns(l);
}

static void idle_channels_note_feeds(struct stan_leader *l)
{
	LIST_EACH (at, &l->feeds)
		idle_channels_note_use(l, buf_slice(&CONTAINER_OF(at, struct stan_feed, link)->channel));
}

static void idle_channel_deleted(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct idle_channel *c = CONTAINER_OF(call, struct idle_channel, call);
	json_t *reply = stan_call_result(answer);
	(void)result;
	c->since_ns = idle_now_ns(c->leader);
	if (json_get_flag(reply, "success"))
		diag_line(c->leader->account->stan->diag, DIAG_INFO,
			"NATS Streaming channel %.*s is deleted, because it was unused for max_inactivity",
			SLICE_FMT(buf_slice(&c->name)));
	json_decref(reply);
}

static void idle_channel_on_info(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct idle_channel *c = CONTAINER_OF(call, struct idle_channel, call);
	struct stan_account *a = c->leader->account;
	json_t *reply = stan_call_result(answer);
	int64_t last_ns = json_get_time_ns(reply, "state.last_ts"), wall_ns = io_wall_ns(stan_io(a));
	uint64_t now_ns = idle_now_ns(c->leader), quiet_ns = last_ns < wall_ns ? (uint64_t)wall_ns : 0;
	(void)result;
	if (quiet_ns && last_ns > 0) quiet_ns -= (uint64_t)last_ns;
	if (last_ns == c->ahead_ns) quiet_ns = now_ns; /* no message since the previous answer */
	if (last_ns >= wall_ns) c->ahead_ns = last_ns;
	if (json_get_field(reply, "error")) quiet_ns = 0;
	json_decref(reply);
	idle_channels_note_feeds(c->leader);
	c->since_ns = u64_max(c->since_ns, now_ns - u64_min(quiet_ns, now_ns));
	if (now_ns - c->since_ns < c->limit_ns) return;
	/* One attempt: a later one could hit the channel when it is in use again. */
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.STREAM.DELETE.%.*s", SLICE_FMT(buf_slice(&c->stream)));
	*call = (struct local_call) { .done = idle_channel_deleted, .timeout_ns = SECONDS(5) };
	enum err e = local_request(&a->server, call, &(struct local_msg) { .subject = buf_slice(&subject) });
	ASSERT(e == OK);
	buf_deinit(&subject);
}

static bool idle_channels_see(void *arg, struct station *s)
{
	struct stan_leader *l = arg;
	const struct conf_streaming *conf = &l->account->stan->parts.conf->streaming;
	struct buf name = { 0 };
	uint64_t limit_ns =
		channel_of_station(s, &name) ? conf_channel_limits(conf, buf_slice(&name)).max_inactivity_ns : 0;
	struct idle_channel *c = limit_ns ? map_get(&l->idle_channels, buf_slice(&name)) : NULL;
	if (limit_ns && !c) {
		c = NEW(struct idle_channel);
		*c = (struct idle_channel) { .leader = l, .since_ns = idle_now_ns(l) };
		buf_append_slice(&c->name, buf_slice(&name));
		buf_append_slice(&c->stream, station_stream_name(s));
		map_put(&l->idle_channels, c);
	}
	if (c) c->limit_ns = limit_ns;
	if (c) c->is_seen = true;
	buf_deinit(&name);
	return true;
}

static bool conf_has_inactivity(const struct conf_streaming *conf)
{
	bool has = conf->limits.max_inactivity_ns > 0;
	for (size_t i = 0; i < conf->channel_count; i++) has |= conf->channels[i].max_inactivity_ns != UINT64_MAX;
	return has;
}

void idle_channels_check(struct stan_leader *l)
{
	struct stan_account *a = l->account;
	struct idle_channel *c;
	if (conf_has_inactivity(&a->stan->parts.conf->streaming))
		stations_each(a->stan->parts.stations, a->account->name, idle_channels_see, l);
	if (l->idle_channels.count == 0) return;
	idle_channels_note_feeds(l);
	struct map old = l->idle_channels;
	idle_channels_init(l);
	for (size_t i = 0; (c = map_next(&old, &i)) != NULL;) {
		if (!c->is_seen) {
			idle_channel_free(c);
			continue;
		}
		c->is_seen = false;
		map_put(&l->idle_channels, c);
		if (local_call_is_pending(&c->call) || idle_now_ns(l) - c->since_ns < c->limit_ns) continue;
		c->call.done = idle_channel_on_info;
		stan_call(&a->server, &c->call, SLICE_NULL, "STREAM.INFO.%.*s", SLICE_FMT(buf_slice(&c->stream)));
	}
	map_deinit(&old);
}

void idle_channels_init(struct stan_leader *l)
{
	map_init(&l->idle_channels, l->account->stan->seed, idle_channel_key);
}

void idle_channels_deinit(struct stan_leader *l)
{
	struct idle_channel *c;
	for (size_t i = 0; (c = map_next(&l->idle_channels, &i)) != NULL;) idle_channel_free(c);
	map_deinit(&l->idle_channels);
}

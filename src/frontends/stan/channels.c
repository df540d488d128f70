/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the station of a channel, and creates it at its first use. Any node does so for its own publishers. */
#include "stan_internal.h"

#include "thebes/json_writer.h"
#include "thebes/stream/replicas.h"

#define CACHED_NS MILLIS(500)
#define ROW_WAIT_NS SECONDS(5)

static struct slice channel_key(const void *item) { return buf_slice(&((const struct channel *)item)->name); }
static struct stations *channel_stations(const struct channel *c) { return c->account->stan->parts.stations; }

bool channel_of_station(const struct station *s, struct buf *name)
{
	const char *text = station_listed_config(s)->metadata;
	json_t *metadata = text && strstr(text, STAN_CHANNEL_KEY) ? json_loads(text, 0, NULL) : NULL;
	struct slice channel = slice_of_str(json_string_value(json_object_get(metadata, STAN_CHANNEL_KEY)));
	struct buf stream = { 0 };
	if (stan_channel_is_valid(channel)) stan_stream_name(&stream, channel);
	bool is_channel = slice_eq(buf_slice(&stream), station_stream_name(s)); /* a copy has the metadata too */
	if (is_channel) buf_append_slice(name, channel);
	buf_deinit(&stream);
	json_decref(metadata);
	return is_channel;
}

/* Sequences of several partitions would not be one order. */
static bool channel_has_partitions(const struct channel *c)
{
	struct buf second = { 0 };
	buf_append(&second, c->stream.p, c->stream.n - 1);
	buf_append_byte(&second, '2');
	bool has = stations_find(channel_stations(c), c->account->account->name, buf_slice(&second)) != NULL;
	buf_deinit(&second);
	return has;
}

static void channel_refresh(struct channel *c)
{
	const struct station *s = stations_find(channel_stations(c), c->account->account->name, buf_slice(&c->stream));
	struct buf owner = { 0 };
	c->catalogue_index = catalogue_index(c->account->stan->parts.catalogue);
	c->expires_ns = io_now_ns(stan_io(c->account)) + CACHED_NS;
	c->group = s ? station_group(s) : 0;
	c->has_subject = c->rights.is_foreign = false;
	buf_clear(&c->problem);
	if (!s) return;
	const struct stream_config *config = station_listed_config(s);
	bool is_channel = channel_of_station(s, &owner);
	c->created_until_ns = 0;
	c->rights.is_foreign = !slice_eq(buf_slice(&owner), buf_slice(&c->name));
	for (size_t i = 0; i < config->subject_count; i++)
		c->has_subject |= subject_match(slice_of_str(config->subjects[i]), buf_slice(&c->name));
	if (is_channel && c->rights.is_foreign)
		buf_append_str(&c->problem, "stan: the station of this channel belongs to another channel");
	else if (channel_has_partitions(c))
		buf_append_str(&c->problem, "stan: the station of this channel has several partitions");
	buf_deinit(&owner);
}

struct channel *channel_get(struct stan_account *a, struct slice name)
{
	struct channel *c = map_get(&a->channels, name);
	if (!c) {
		c = NEW(struct channel);
		c->account = a;
		buf_append_slice(&c->name, name);
		stan_stream_name(&c->stream, name);
		buf_printf(&c->final_subject, "%.*s.final", SLICE_FMT(buf_slice(&c->stream)));
		c->rights = (struct auth_channel) { .name = buf_slice(&c->name), .stream = buf_slice(&c->stream) };
		map_put(&a->channels, c);
	}
	/* A station opens a moment after its row is applied. */
	bool is_awaited = c->group == 0 && c->problem.n == 0;
	bool is_old = c->catalogue_index != catalogue_index(a->stan->parts.catalogue) && c->problem.n == 0;
	if (is_awaited || is_old || io_now_ns(stan_io(a)) >= c->expires_ns) channel_refresh(c);
	return c;
}

/* ---- creating ---- */

static bool channel_is_coming(const struct channel *c)
{
	return local_call_is_pending(&c->creation) || io_now_ns(stan_io(c->account)) < c->created_until_ns;
}

static bool channels_count_one(void *arg, struct station *s)
{
	struct buf name = { 0 };
	*(int64_t *)arg += channel_of_station(s, &name);
	buf_deinit(&name);
	return true;
}

static bool channels_are_full(struct stan_account *a)
{
	struct stations *stations = a->stan->parts.stations;
	int64_t count = 0, limit = a->stan->parts.conf->streaming.max_channels;
	const struct channel *c;
	if (limit == 0) return false;
	stations_each(stations, a->account->name, channels_count_one, &count);
	for (size_t i = 0; (c = map_next(&a->channels, &i)) != NULL;)
		count += channel_is_coming(c) && !stations_find(stations, a->account->name, buf_slice(&c->stream));
	return count >= limit;
}

/* Subjects that begin with `$` or `_` are those of the server and of inboxes. */
static bool channel_can_have_subject(const struct channel *c)
{
	struct slice name = buf_slice(&c->name);
	return c->account->stan->parts.conf->streaming.share_subjects && name.p[0] != '_' &&
	       slice_find(name, '$') < 0 &&
	       !stations_overlap(channel_stations(c), c->account->account->name, name, SLICE_NULL);
}

static void channel_config_print(struct buf *b, const struct channel *c, bool shares_subject)
{
	const struct stan *s = c->account->stan;
	const struct conf_channel limits = conf_channel_limits(&s->parts.conf->streaming, buf_slice(&c->name));
	json_begin(b);
	json_put_text(b, "name", buf_slice(&c->stream));
	json_begin_array(b, "subjects");
	json_put_format(b, NULL, "%.*s.>", SLICE_FMT(buf_slice(&c->stream)));
	if (shares_subject && channel_can_have_subject(c)) json_put_text(b, NULL, buf_slice(&c->name));
	json_end_array(b);
	json_put_i64(b, "num_replicas", s->parts.conf->streaming.replicas);
	json_put_i64(b, "max_msgs", limits.max_msgs ? limits.max_msgs : -1);
	json_put_i64(b, "max_bytes", limits.max_bytes ? limits.max_bytes : -1);
	json_put_u64(b, "max_age", limits.max_age_ns ? u64_max(limits.max_age_ns, MILLIS(100)) : 0);
	json_begin_object(b, "metadata");
	json_put_text(b, STAN_CHANNEL_KEY, buf_slice(&c->name));
	if (!s->parts.conf->streaming.replicas) json_put_str(b, AUTO_REPLICAS_KEY, AUTO_REPLICAS_ON);
	json_end_object(b);
	json_end_object(b);
}

static void channel_created(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct channel *c = CONTAINER_OF(call, struct channel, creation);
	json_t *reply = stan_call_result(answer);
	(void)result;
	channel_refresh(c);
	if (c->group == 0 && (!json_get_field(reply, "error") || reply_is_error(reply, JS_STREAM_NAME_EXISTS))) {
		c->created_until_ns = io_now_ns(stan_io(c->account)) + ROW_WAIT_NS;
	} else if (c->group == 0) {
		buf_printf(&c->problem, "stan: channel %.*s cannot be created: %s", SLICE_FMT(buf_slice(&c->name)),
			json_get_text(reply, "error.description"));
	}
	json_decref(reply);
}

enum channel_state channel_prepare(struct channel *c, bool shares_subject)
{
	struct buf config = { 0 };
	if (channel_is_coming(c)) return CHANNEL_COMING;
	if (c->problem.n) return CHANNEL_REFUSED;
	if (c->group) return CHANNEL_READY;
	if (channels_are_full(c->account)) {
		buf_append_str(&c->problem, "too many channels");
		return CHANNEL_REFUSED;
	}
	channel_config_print(&config, c, shares_subject);
	c->creation.done = channel_created;
	stan_call(&c->account->server, &c->creation, buf_slice(&config), "STREAM.CREATE.%.*s",
		SLICE_FMT(buf_slice(&c->stream)));
	buf_deinit(&config);
	return CHANNEL_COMING;
}

/* ---- the cache ---- */

static void channel_free(struct channel *c)
{
	local_call_cancel(&c->creation);
	buf_deinit(&c->name);
	buf_deinit(&c->stream);
	buf_deinit(&c->final_subject);
	buf_deinit(&c->problem);
	mem_free(c);
}

void channels_init(struct stan_account *a) { map_init(&a->channels, a->stan->seed, channel_key); }

void channels_sweep(struct stan_account *a)
{
	struct map old = a->channels;
	struct channel *c;
	channels_init(a);
	for (size_t i = 0; (c = map_next(&old, &i)) != NULL;) {
		if (channel_is_coming(c) || io_now_ns(stan_io(a)) < c->expires_ns)
			map_put(&a->channels, c);
		else
			channel_free(c);
	}
	map_deinit(&old);
}

void channels_deinit(struct stan_account *a)
{
	struct channel *c;
	for (size_t i = 0; (c = map_next(&a->channels, &i)) != NULL;) channel_free(c);
	map_deinit(&a->channels);
}

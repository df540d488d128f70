/* SPDX-License-Identifier: Apache-2.0 */
/* Lists clients, channels and subscriptions on any node: from the objects, and from the leaders of the channels, which are
 * asked one after the other. A channel without a leader is listed without its metrics. Inboxes are never listed. */
#include "stan_internal.h"

#include "thebes/auth_principal.h"
#include "thebes/json.h"
#include "thebes/stored_user.h"

#define ANSWER_WAIT_NS MILLIS(500)
#define LISTING_NS SECONDS(3) /* later channels get no metrics */

struct stan_listing {
	struct list link;
	struct io *io;                /* borrowed */
	struct stan_account *account; /* borrowed; NULL: there is nothing to ask */
	struct local_client user;
	struct stan_list_request request;
	struct buf only_channel;
	json_t *result;
	json_t *channels;      /* name -> row */
	json_t *subscriptions; /* channel -> consumer -> rows; only of channels that the user may read */
	void *channel_at;      /* jansson's iterator: the channel that is being asked about */
	uint64_t consumer_offset, until_ns;
	struct local_call call;
	struct io_timer timer;
};

static json_t *member_of_type(json_t *object, const char *key, json_t *(*make)(void))
{
	if (!json_object_get(object, key)) json_field_set(object, key, make());
	return json_object_get(object, key);
}

/* Adds the row, which it takes over, to a list of the result if it is on the requested page. */
static void listing_add_row(struct stan_listing *l, const char *list, json_t *row)
{
	json_t *totals = json_object_get(l->result, "total");
	uint64_t index = (uint64_t)json_get_number(totals, list);
	json_field_set(totals, list, json_integer((json_int_t)index + 1));
	if (index >= l->request.offset && index - l->request.offset < l->request.limit)
		(void)json_array_append(json_object_get(l->result, list), row);
	json_decref(row);
}

/* ---- what this node has ---- */

static void listing_add_channel(struct stan_listing *l, struct slice name)
{
	if (!stan_channel_is_valid(name) || (l->only_channel.n && !slice_eq(name, buf_slice(&l->only_channel)))) return;
	struct channel *c = channel_get(l->account, name);
	struct buf station = { 0 };
	bool may_read = auth_may_read_channel(&l->user.session, &c->rights);
	if (!c->group || (!may_read && !auth_may_write_channel(&l->user.session, &c->rights))) return;
	if (json_object_getn(l->channels, (const char *)name.p, name.n)) return;
	station_name_external(&station, buf_slice(&c->stream), NULL);
	json_t *row = json_pack("{s:o,s:s,s:o,s:o}", "name", json_text_new(name), "station", buf_str(&station),
		"stream", json_text_new(buf_slice(&c->stream)), "subject",
		json_text_new(buf_slice(c->has_subject ? &c->name : &c->final_subject)));
	json_field_set(l->channels, json_get_text(row, "name"), row);
	if (may_read) json_field_set(l->subscriptions, json_get_text(row, "name"), json_object());
	buf_deinit(&station);
}

static bool listing_on_station(void *arg, struct station *s)
{
	struct buf name = { 0 };
	if (channel_of_station(s, &name)) listing_add_channel(arg, buf_slice(&name));
	buf_deinit(&name);
	return true;
}

static json_t *subscription_row_new(const char *channel, const char *consumer, const char *client, const char *queue,
	const char *durable, bool is_offline)
{
	return json_pack("{s:s,s:s,s:s,s:s,s:s,s:b}", "channel", channel, "group", consumer, "client", client, "queue",
		queue, "durable", durable, "offline", is_offline);
}

/* `counts` gets the number of subscriptions of each client. */
static void listing_add_subscription(struct stan_listing *l, const struct object *o, json_t *counts)
{
	json_t *fields = stan_object_fields(o);
	const char *client = json_get_text(fields, "client"), *channel = json_get_text(fields, "channel");
	listing_add_channel(l, slice_of_str(channel)); /* a station that was not made for the channel */
	json_field_set(counts, client, json_integer(json_get_number(counts, client) + 1));
	json_t *consumers = json_object_get(l->subscriptions, channel);
	if (consumers) {
		const char *consumer = json_get_text(fields, "consumer");
		json_t *row = subscription_row_new(channel, consumer, client, json_get_text(fields, "queue"),
			json_get_text(fields, "durable"), false);
		json_field_set(row, "max_in_flight", json_integer(json_get_number(fields, "max_in_flight")));
		json_field_set(row, "ack_wait", json_integer(json_get_number(fields, "ack_wait")));
		(void)json_array_append_new(member_of_type(consumers, consumer, json_array), row);
	}
	json_decref(fields);
}

static void listing_read_objects(struct stan_listing *l)
{
	const struct catalogue *catalogue = l->account->stan->parts.catalogue;
	const struct auth_session *user = &l->user.session;
	struct slice account = l->account->account->name;
	json_t *counts = json_object();
	size_t count;
	const struct object **all = objects_list(catalogue, SLICE(STAN_SUBSCRIPTION_KIND), account, &count);
	for (size_t i = 0; i < count; i++) listing_add_subscription(l, all[i], counts);
	mem_free(all);
	all = objects_list(catalogue, SLICE(STAN_CLIENT_KIND), account, &count);
	for (size_t i = 0; i < count; i++) {
		const struct object *o = all[i];
		if (!auth_session_is_management(user) &&
			!principal_is_owner(auth_session_principal(user), o->changed_by))
			continue;
		json_t *subscriptions = json_object_getn(counts, (const char *)o->name.p, o->name.n);
		listing_add_row(l, "clients",
			json_pack("{s:o,s:o?,s:o,s:I}", "id", json_text_new(o->name), "user",
				json_text_new(principal_name(o->changed_by)), "connected", json_time_new(o->changed_ns),
				"subscriptions", json_integer_value(subscriptions)));
	}
	mem_free(all);
	json_decref(counts);
}

/* ---- the metrics of the leaders ---- */

static void listing_finish(struct stan_listing *l)
{
	for (void *at = json_object_iter(l->channels); at; at = json_object_iter_next(l->channels, at)) {
		json_t *channel = json_object_iter_value(at);
		json_t *consumers = json_object_get(l->subscriptions, json_object_iter_key(at));
		json_int_t count = 0;
		for (void *each = json_object_iter(consumers); each; each = json_object_iter_next(consumers, each)) {
			json_t *rows = json_object_iter_value(each);
			for (size_t i = 0; i < json_array_size(rows); i++, count++)
				listing_add_row(l, "subscriptions", json_incref(json_array_get(rows, i)));
		}
		if (consumers) json_field_set(channel, "subscriptions", json_integer(count));
		listing_add_row(l, "channels", json_incref(channel));
	}
	l->request.done(l->request.arg, json_incref(l->result));
}

static void listing_call(struct stan_listing *l, const char *request, struct slice body,
	void (*done)(struct local_call *, enum err, const struct local_msg *))
{
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.%s.%s", request, json_get_text(json_object_iter_value(l->channel_at), "stream"));
	l->call = (struct local_call) { .done = done, .timeout_ns = ANSWER_WAIT_NS };
	enum err e = local_request(
		&l->account->server, &l->call, &(struct local_msg) { .subject = buf_slice(&subject), .payload = body });
	ASSERT(e == OK);
	buf_deinit(&subject);
}

static void listing_skip_channel(struct stan_listing *l)
{
	l->channel_at = json_object_iter_next(l->channels, l->channel_at);
	l->consumer_offset = 0;
	io_timer_start(l->io, &l->timer, 0);
}

static const char *metadata_text(json_t *info, const char *key)
{
	const char *text = config_metadata(json_get_field(info, "config"), key);
	return text ? text : "";
}

static void listing_add_consumer(struct stan_listing *l, json_t *info)
{
	const char *channel = json_object_iter_key(l->channel_at), *name = json_get_text(info, "name");
	json_t *consumers = json_object_get(l->subscriptions, channel), *rows = json_object_get(consumers, name);
	if (!rows && *metadata_text(info, "stan.durable")) {
		rows = member_of_type(consumers, name, json_array);
		(void)json_array_append_new(
			rows, subscription_row_new(channel, name, metadata_text(info, "stan.client"),
				      metadata_text(info, "stan.queue"), metadata_text(info, "stan.durable"), true));
	}
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		json_field_set(row, "last_sent", json_integer(json_get_number(info, "delivered.stream_seq")));
		json_field_set(row, "unacknowledged", json_integer(json_get_number(info, "num_ack_pending")));
		json_field_set(row, "waiting", json_integer(json_get_number(info, "num_pending")));
	}
}

static void listing_ask_consumers(struct stan_listing *l);

static void listing_on_consumers(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct stan_listing *l = CONTAINER_OF(call, struct stan_listing, call);
	json_t *reply = stan_call_result(answer), *page = json_get_field(reply, "consumers");
	(void)result;
	for (size_t i = 0; i < json_array_size(page); i++) listing_add_consumer(l, json_array_get(page, i));
	l->consumer_offset += json_array_size(page);
	if (json_array_size(page) && l->consumer_offset < (uint64_t)json_get_number(reply, "total"))
		listing_ask_consumers(l);
	else
		listing_skip_channel(l);
	json_decref(reply);
}

static void listing_ask_consumers(struct stan_listing *l)
{
	struct buf body = { 0 };
	buf_printf(&body, "{\"offset\":%llu}", (unsigned long long)l->consumer_offset);
	listing_call(l, "CONSUMER.LIST", buf_slice(&body), listing_on_consumers);
	buf_deinit(&body);
}

static void listing_on_stream(struct local_call *call, enum err result, const struct local_msg *answer)
{
	static const char *const metrics[] = { "messages", "bytes", "first_seq", "last_seq" };
	struct stan_listing *l = CONTAINER_OF(call, struct stan_listing, call);
	json_t *reply = stan_call_result(answer), *state = json_get_field(reply, "state");
	(void)result;
	for (size_t i = 0; state && i < COUNT_OF(metrics); i++)
		json_field_set(json_object_iter_value(l->channel_at), metrics[i],
			json_integer(json_get_number(state, metrics[i])));
	if (json_get_number(state, "consumer_count") &&
		json_object_get(l->subscriptions, json_object_iter_key(l->channel_at)))
		listing_ask_consumers(l);
	else
		listing_skip_channel(l);
	json_decref(reply);
}

static void listing_step(struct io_timer *t)
{
	struct stan_listing *l = CONTAINER_OF(t, struct stan_listing, timer);
	if (l->channel_at && io_now_ns(l->io) < l->until_ns)
		listing_call(l, "STREAM.INFO", SLICE_NULL, listing_on_stream);
	else
		listing_finish(l);
}

/* ---- life ---- */

struct stan_listing *stan_list(struct stan *s, struct stations *stations, const struct stan_list_request *request)
{
	struct stan_listing *l = NEW(struct stan_listing);
	*l = (struct stan_listing) { .io = stations->io,
		.account = s ? map_get(&s->accounts, request->user->account->name) : NULL,
		.request = *request,
		.channels = json_object(),
		.subscriptions = json_object(),
		.until_ns = io_now_ns(stations->io) + LISTING_NS,
		.timer.fire = listing_step };
	l->result = json_pack("{s:o,s:[],s:[],s:[],s:{s:i,s:i,s:i}}", "cluster_id",
		json_text_new(s ? buf_slice(&s->cluster_id) : SLICE_NULL), "clients", "channels", "subscriptions",
		"total", "clients", 0, "channels", 0, "subscriptions", 0);
	io_timer_start(l->io, &l->timer, 0);
	if (!l->account) return l;
	list_push_back(&l->account->stan->listings, &l->link);
	buf_append_slice(&l->only_channel, request->channel);
	local_open(&l->user, stations->locals, request->user);
	stations_each(stations, l->account->account->name, listing_on_station, l);
	listing_read_objects(l);
	l->channel_at = json_object_iter(l->channels);
	return l;
}

static void listing_stop(struct stan_listing *l)
{
	list_remove_if_linked(&l->link);
	local_call_cancel(&l->call);
	io_timer_stop(l->io, &l->timer);
	local_close(&l->user);
}

void listings_detach(struct stan *s)
{
	LIST_EACH_SAFE (at, &s->listings) listing_stop(CONTAINER_OF(at, struct stan_listing, link));
}

void stan_listing_free(struct stan_listing *l)
{
	listing_stop(l);
	json_decref(l->result);
	json_decref(l->channels);
	json_decref(l->subscriptions);
	buf_deinit(&l->only_channel);
	mem_free(l);
}

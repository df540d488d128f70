/* SPDX-License-Identifier: Apache-2.0 */
/* A session whose client id the user has named outlasts its source, and keeps the filters of earlier ones. They deliver topics
 * that the flow no longer reads, and further copies of those that it does. MQTT cannot list a session's filters, and a clean
 * start would discard the messages that wait. So a message that shows an earlier filter makes the source unsubscribe from
 * every other filter that matches its topic. */
#include "mqtt.h"

enum {
	PLUS_LEVELS_MAX = 8, /* each level that may be a `+` doubles the number of filters */
	TOPIC_LEVELS_MAX = 32,
	CLEANED_TOPIC_BYTES_MAX = 1024,
	PACKET_FILTERS_MAX = 8, /* some brokers take no more */
	SUBSCRIPTION_ID_MAX = 0x0fffffff,
};

/* ---- topics and filters ---- */

/* Returns the first level, and leaves the further ones in *rest, which is SLICE_NULL after the last. */
static struct slice level_take(struct slice *rest, bool splits_at_dots)
{
	const struct slice all = *rest;
	size_t bytes = 0;
	while (bytes < all.n && all.p[bytes] != '/' && !(splits_at_dots && all.p[bytes] == '.')) bytes++;
	*rest = bytes < all.n ? slice_of(all.p + bytes + 1, all.n - bytes - 1) : SLICE_NULL;
	return slice_first(all, bytes);
}

/* Returns `$share/GROUP/`, or nothing. */
static struct slice filter_share_prefix(struct slice filter)
{
	const size_t word_bytes = strlen("$share/");
	const ptrdiff_t end =
		slice_has_prefix(filter, SLICE("$share/")) ? slice_find(slice_from(filter, word_bytes), '/') : -1;
	return slice_first(filter, end < 0 ? 0 : word_bytes + (size_t)end + 1);
}

static bool filter_matches_levels(struct slice filter, struct slice topic, bool splits_at_dots)
{
	while (filter.p) {
		const struct slice wanted = level_take(&filter, splits_at_dots);
		if (slice_eq(wanted, SLICE("#"))) return true;
		if (!topic.p) return false;
		const struct slice level = level_take(&topic, splits_at_dots);
		if (!slice_eq(wanted, SLICE("+")) && !slice_eq(wanted, level)) return false;
	}
	return !topic.p;
}

/* Brokers have prefixes of their own, such as `$queue/`. RabbitMQ delivers a dot as a slash. */
bool mqtt_filter_may_match(struct slice filter, struct slice topic)
{
	filter = slice_from(filter, filter_share_prefix(filter).n);
	if (filter.n == 0 || filter.p[0] == '$') return true;
	return filter_matches_levels(filter, topic, false) ||
	       (slice_find(filter, '.') >= 0 && filter_matches_levels(filter, topic, true));
}

/* ---- unsubscribing ---- */

struct filter_removal {
	struct mqtt *mqtt; /* borrowed */
	struct slice own;  /* the filter that stays */
	struct buf filter; /* the levels so far, each with its slash */
	struct buf packet; /* the filters of the next UNSUBSCRIBE */
	unsigned count;    /* of these */
};

static void removal_flush(struct filter_removal *r)
{
	struct mqtt_cleanup *c = &r->mqtt->source.cleanup;
	if (r->count == 0) return;
	c->last_id = c->last_id > MQTT_SUBSCRIBE_PACKET_ID && c->last_id < UINT16_MAX ? c->last_id + 1
										      : MQTT_SUBSCRIBE_PACKET_ID + 1;
	mqtt_unsubscribe_put(&r->mqtt->out, r->mqtt->is_v5, c->last_id, buf_slice(&r->packet));
	c->unanswered_count++;
	buf_clear(&r->packet);
	r->count = 0;
}

static void removal_add(struct filter_removal *r, struct slice filter)
{
	if (filter.n == 0 || slice_eq(filter, r->own)) return;
	mqtt_put_text(&r->packet, filter);
	r->count++;
	if (r->count == PACKET_FILTERS_MAX) removal_flush(r);
}

/* Adds each filter that begins with r->filter, and whose further levels match `rest`. */
static void removal_add_matches(struct filter_removal *r, struct slice rest, unsigned depth)
{
	const size_t start = r->filter.n;
	buf_append_byte(&r->filter, '#');
	removal_add(r, buf_slice(&r->filter));
	r->filter.n = start;
	if (!rest.p) removal_add(r, slice_first(buf_slice(&r->filter), start - 1));
	if (!rest.p || depth == TOPIC_LEVELS_MAX || slice_eq(rest, SLICE("#"))) return;

	const struct slice choices[] = { level_take(&rest, false), SLICE("+") };
	const size_t count = depth < PLUS_LEVELS_MAX && !slice_eq(choices[0], choices[1]) ? 2 : 1;
	for (size_t i = 0; i < count; i++) {
		buf_append_slice(&r->filter, choices[i]);
		buf_append_byte(&r->filter, '/');
		removal_add_matches(r, rest, depth + 1);
		r->filter.n = start;
	}
}

/* `topic` may be a filter too. A shared source also leaves the other filters of its group. */
static void source_remove_other_filters(struct driver *d, struct slice topic)
{
	struct filter_removal r = { .mqtt = d->state, .own = slice_of_str(d->definition->resource) };
	if (topic.n == 0 || topic.n > CLEANED_TOPIC_BYTES_MAX || !mqtt_text_is_printable(topic)) return;

	removal_add_matches(&r, topic, 0);
	buf_append_slice(&r.filter, filter_share_prefix(r.own));
	if (r.filter.n) removal_add_matches(&r, topic, 0);
	removal_flush(&r);

	buf_deinit(&r.filter);
	buf_deinit(&r.packet);
}

/* One removal runs at a time. A filter that it leaves shows itself with its next message. */
static void source_on_earlier_filter(struct driver *d, struct slice topic)
{
	struct mqtt_source *s = &((struct mqtt *)d->state)->source;
	struct mqtt_cleanup *c = &s->cleanup;
	const uint64_t hash = hash_bytes(topic.p, topic.n, 0);
	if (s->phase != PHASE_SUBSCRIBED || c->unanswered_count) return;
	for (size_t i = 0; i < size_min(c->topic_count, COUNT_OF(c->topic_hashes)); i++)
		if (c->topic_hashes[i] == hash) return;

	c->topic_hashes[c->topic_count++ % COUNT_OF(c->topic_hashes)] = hash;
	source_remove_other_filters(d, topic);
}

/* ---- the source's own filter ---- */

static bool session_is_named(const struct driver *d) { return connector_option(d->definition, "client_id") != NULL; }

/* Returns the identifier that marks the messages of the source's filter, or 0. */
static uint32_t source_subscription_id(const struct driver *d)
{
	const struct mqtt *m = d->state;
	const struct slice filter = slice_of_str(d->definition->resource);
	if (!m->is_v5 || !m->terms.has_subscription_ids || !session_is_named(d)) return 0;
	return (uint32_t)(hash_bytes(filter.p, filter.n, 0) % SUBSCRIPTION_ID_MAX) + 1;
}

/* A broker may send one copy for several filters, with the identifiers of all. */
static void delivery_find_ids(const struct mqtt_delivery *delivery, uint32_t own_id, bool *has_own, bool *has_other)
{
	struct mqtt_property property;
	for (struct mqtt_reader r = { .left = delivery->properties }; mqtt_take_property(&r, &property);)
		if (property.id == MQTT_PROPERTY_SUBSCRIPTION_ID)
			*(property.number == own_id ? has_own : has_other) = true;
}

/* The new filter comes first, so that no message finds the session without one. */
void mqtt_filters_subscribe(struct driver *d, bool is_new_source)
{
	struct mqtt *m = d->state;
	const struct slice filter = slice_of_str(d->definition->resource);
	mqtt_subscribe_put(&m->out, m->is_v5, filter, source_subscription_id(d));
	if (is_new_source && m->terms.has_session && session_is_named(d))
		source_remove_other_filters(d, slice_from(filter, filter_share_prefix(filter).n));
}

/* A message of an earlier filter that the own one matches is kept: it may be older than the own subscription. */
bool mqtt_filters_admit(struct driver *d, const struct mqtt_delivery *delivery)
{
	struct mqtt_cleanup *c = &((struct mqtt *)d->state)->source.cleanup;
	const uint32_t id = source_subscription_id(d);
	bool has_own_id = false, has_other_id = false;
	if (!session_is_named(d)) return true;

	if (id) delivery_find_ids(delivery, id, &has_own_id, &has_other_id);
	const bool is_wanted =
		has_own_id || mqtt_filter_may_match(slice_of_str(d->definition->resource), delivery->topic);
	if (!is_wanted || has_other_id || (id && !has_own_id)) source_on_earlier_filter(d, delivery->topic);
	if (is_wanted) return true;

	if (!c->has_logged)
		driver_log(d,
			"the session has messages of an earlier filter; those that %s does not match are discarded",
			d->definition->resource);
	c->has_logged = true;
	return false;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the partitions of a station among the streams of this node. */
#include "messages/partitions.h"

#include "thebes/auth_receive.h"
#include "thebes/partition_count.h"
#include "thebes/station_requests.h"
#include "thebes/auth_requests.h"

enum { GAP_MAX = 8 }; /* of partitions in a row that were removed by hand; a longer gap ends the station */

void partitions_deinit(struct partitions *p)
{
	buf_deinit(&p->name);
	buf_deinit(&p->stream);
}

const char *partitions_stream(struct partitions *p, unsigned index)
{
	buf_clear(&p->stream);
	buf_append_slice(&p->stream, buf_slice(&p->name));
	if (!p->is_plain) {
		buf_append_byte(&p->stream, '$');
		buf_append_u64(&p->stream, index + 1);
	}
	return buf_str(&p->stream);
}

static const struct station *stream_look_up(const struct web_call *c, struct slice name)
{
	const struct stations *stations = c->parts->monitor->store.stations;
	return stations ? stations_find(stations, c->client.account->name, name) : NULL;
}

const struct station *partitions_station(struct partitions *p, const struct web_call *c, unsigned index)
{
	(void)partitions_stream(p, index);
	return stream_look_up(c, buf_slice(&p->stream));
}

bool partitions_lack_leader(struct partitions *p, const struct web_call *c, unsigned index)
{
	const struct station *s = partitions_station(p, c, index);
	const struct relay *relay = s ? c->parts->monitor->store.stations->relay : NULL;
	return relay && !relay_leader(relay, station_group(s));
}

void partitions_print_lack(struct buf *to, json_t *lack)
{
	if (!json_get_flag(lack, "partial")) return;
	json_put_bool(to, "partial", true);
	json_key(to, "unavailable");
	web_json_append(to, json_incref(json_object_get(lack, "unavailable")));
}

void partitions_fail_lack(struct web_call *c, json_t *lack)
{
	struct buf text = { 0 };
	partial_print(&text, lack);
	web_fail(c, 503, "%s at the moment", buf_str(&text));
	buf_deinit(&text);
}

static void partitions_name(struct partitions *p, const char *name, bool is_plain)
{
	buf_clear(&p->name);
	p->is_plain = is_plain;
	p->count = is_plain;
	p->missing = 0;
	if (is_plain)
		buf_append_str(&p->name, name);
	else
		station_name_internal(&p->name, slice_of_str(name), 0);
}

bool partitions_look_up(struct partitions *p, const struct web_call *c, const char *name)
{
	partitions_name(p, name, false);
	unsigned end = station_name_problem(slice_of_str(name)) ? 0 : STATION_PARTITIONS_MAX;
	for (unsigned index = 0; index < end && index <= p->count + GAP_MAX; index++) {
		if (!partitions_station(p, c, index)) continue;
		if (index > p->count && !p->missing) p->missing = p->count + 1;
		p->count = index + 1;
	}
	const struct station *first = end ? partitions_station(p, c, 0) : NULL;
	if (first && !p->missing && p->count < partition_count_stored(station_listed_config(first)))
		p->missing = p->count + 1;
	bool is_named_exactly = p->count > 0 && !strpbrk(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ");
	if (!is_named_exactly && stream_look_up(c, slice_of_str(name))) partitions_name(p, name, true);
	return p->count > 0;
}

static bool stream_is_usable(struct web_call *c, const char *prefix, const char *stream, const char *suffix)
{
	struct buf subject = { 0 };
	buf_append_str(&subject, prefix);
	buf_append_str(&subject, stream);
	buf_append_str(&subject, suffix);
	bool is_usable = local_may_publish(&c->client, buf_slice(&subject));
	buf_deinit(&subject);
	return is_usable;
}

/* The subjects of a plain stream need not contain its name. */
static bool plain_stream_is_writable(struct partitions *p, struct web_call *c, struct slice named)
{
	const struct station *s = partitions_station(p, c, 0);
	const struct stream_config *config = s ? station_listed_config(s) : NULL;
	for (size_t i = 0; config && i < config->subject_count; i++) {
		struct slice stored = slice_of_str(config->subjects[i]);
		if (named.n ? subject_match(stored, named) && local_may_publish(&c->client, named)
			    : local_may_publish(&c->client, stored))
			return true;
	}
	return false;
}

static bool partitions_are_visible(struct partitions *p, struct web_call *c, struct partition_use use)
{
	for (unsigned i = 0; i < p->count || i == 0; i++) {
		const char *stream = partitions_stream(p, i);
		if (stream_is_usable(c, use.prefix, stream, use.suffix) ||
			stream_is_usable(c, "$JS.API.STREAM.INFO.", stream, ""))
			return true;
	}
	return p->is_plain && !*use.prefix && plain_stream_is_writable(p, c, use.subject);
}

/* The text does not show whether the station exists. */
void partitions_refuse(struct web_call *c, const char *name, struct partition_use use)
{
	struct buf subject = { 0 };
	const bool is_station_name = !station_name_problem(slice_of_str(name));
	buf_append_str(&subject, use.prefix);
	if (is_station_name) station_name_internal(&subject, slice_of_str(name), 1);
	buf_append_str(&subject, use.suffix);

	if (!is_station_name || local_may_publish(&c->client, buf_slice(&subject)) ||
		!web_fail_missing_right(c, buf_slice(&subject)))
		web_fail(c, 403, "the user is not allowed to %s station %s", use.verb, name);
	buf_deinit(&subject);
}

bool partitions_find(struct partitions *p, struct web_call *c, const char *name, struct partition_use use)
{
	bool exists = partitions_look_up(p, c, name);
	bool is_station_name = !station_name_problem(slice_of_str(name));
	bool is_visible = (exists || is_station_name) && partitions_are_visible(p, c, use);
	if (!exists && !is_visible) {
		partitions_name(p, name, true);
		is_visible = name_is_token(name) ? partitions_are_visible(p, c, use) : !is_station_name;
	}
	if (!is_visible && *use.prefix && auth_receives_nothing(&c->client.session)) {
		web_fail(c, 403, "the user " AUTH_RECEIVES_NOTHING);
	} else if (!is_visible) {
		partitions_refuse(c, name, use);
	} else if (!exists) {
		struct js_error e;
		(void)js_error_set(&e, JS_STATION_NOT_FOUND, "%.200s", name);
		web_fail_js(c, &e);
	}
	return exists && is_visible;
}

bool partitions_check_number(const struct partitions *p, struct web_call *c, uint64_t number)
{
	if (number <= (p->is_plain ? 0 : p->count)) return true;
	web_fail(c, 404, "there is no partition %llu: the station has %u", (unsigned long long)number,
		p->is_plain ? 0 : p->count);
	return false;
}

bool partitions_select(
	const struct partitions *p, struct web_call *c, uint64_t number, unsigned *first, unsigned *count)
{
	if (!partitions_check_number(p, c, number)) return false;
	*first = number ? (unsigned)number - 1 : 0;
	*count = number ? 1 : p->count;
	if (*count > PARTITIONS_MERGED_MAX)
		web_fail(c, 400, "the station has more than %d partitions, so the request must name one",
			PARTITIONS_MERGED_MAX);
	return *count <= PARTITIONS_MERGED_MAX;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Decides as which user a mirror or source runs after a change of its stream. */
#include <jansson.h>

#include "thebes/auth_principal.h"
#include "thebes/requests/mirror.h"
#include "thebes/stream/sources.h"

static bool user_may_copy(struct account *account, struct slice user, const struct stream_source *s)
{
	return auth_owner_may_create(account, user, &(struct auth_consumer) { .stream = slice_of_str(s->name) });
}

/* Returns true if the two streams are the same, or partitions of one station. */
static bool streams_share_station(const char *a, const char *b)
{
	struct buf first = { 0 }, second = { 0 };
	unsigned first_partition, second_partition;
	station_name_external(&first, slice_of_str(a), &first_partition);
	station_name_external(&second, slice_of_str(b), &second_partition);
	bool is_shared = slice_eq(buf_slice(&first), buf_slice(&second)) && !first_partition == !second_partition;
	buf_deinit(&first);
	buf_deinit(&second);
	return is_shared;
}

static bool sources_select_alike(const struct stream_source *a, const struct stream_source *b)
{
	bool are_alike =
		slice_eq(slice_of_str(a->filter), slice_of_str(b->filter)) && a->transform_count == b->transform_count;
	for (size_t i = 0; are_alike && i < a->transform_count; i++)
		are_alike = slice_eq(slice_of_str(a->transforms[i].src), slice_of_str(b->transforms[i].src)) &&
			    slice_eq(slice_of_str(a->transforms[i].dest), slice_of_str(b->transforms[i].dest));
	return are_alike;
}

/* Returns the owner of a source in `c` that `s` continues: the same selection from another partition of the origin, or
 * one that a user without restrictions replaces with `s`. NULL: there is none. */
static const char *source_find_owner_in(
	const struct api_request *r, const struct stream_config *c, const struct stream_source *s)
{
	bool may_replace = r->sender.n == 0 && strcmp(c->name, r->config.name) == 0;
	for (const struct stream_source *other = c->sources; other < c->sources + c->source_count; other++) {
		if (!other->owner || !streams_share_station(other->name, s->name)) continue;
		if (sources_select_alike(other, s) || other->id == s->id ||
			(may_replace && !stream_source_find(&r->config, other->id)))
			return other->owner;
	}
	return NULL;
}

/* Searches the partitions of the stream's station in order, until one does not exist. */
static const char *source_find_owner_in_station(const struct api_request *r, const struct stream_source *s)
{
	struct buf stream = { 0 };
	const char *owner = NULL, *dollar = strrchr(r->config.name, '$');
	for (unsigned number = 1; dollar && !owner && number <= STATION_PARTITIONS_MAX; number++, buf_clear(&stream)) {
		buf_printf(&stream, "%.*s$%u", (int)(dollar - r->config.name), r->config.name, number);
		const struct station *partition = stations_find(r->api->stations, r->account->name, buf_slice(&stream));
		if (!partition) break;
		owner = source_find_owner_in(r, stream_catalogue_config(station_stream(partition)), s);
	}
	buf_deinit(&stream);
	return owner;
}

/* Returns the owner that the source has unless the sender takes it over. It is empty if there is none. */
static struct slice source_find_owner(
	const struct api_request *r, const struct stream_config *old, const struct stream_source *s)
{
	if (stream_source_is_kept(old, s)) return slice_of_str(stream_source_find(old, s->id)->owner);
	if (s->is_external || s->has_consumer) return buf_slice(&r->sender);
	const char *owner = old ? source_find_owner_in(r, old, s) : NULL;
	if (!owner) owner = source_find_owner_in_station(r, s);
	return owner ? slice_of_str(owner) : buf_slice(&r->sender);
}

/* NATS clients cannot send the member, so they take a stopped source over with an update that changes nothing. The updates
 * of a station are conditional, and never do so by chance. */
void api_sources_set_owners(struct api_request *r, const struct stream_config *old)
{
	if (r->config.source_count == 0) return;
	json_t *root = js_json_load(buf_slice(&r->body), &(struct js_error) { 0 });
	bool takes_all = json_is_true(js_json_get(root, SOURCES_TAKE_OVER_KEY));
	bool takes_stopped = old && !js_json_get(root, JS_EXPECTED_CONFIG) && stream_config_equal(old, &r->config);
	json_decref(root);
	for (struct stream_source *s = r->config.sources; s < r->config.sources + r->config.source_count; s++) {
		struct slice owner = source_find_owner(r, old, s), sender = buf_slice(&r->sender);
		if (owner.n && (takes_all || (takes_stopped && !user_may_copy(r->account, owner, s))) &&
			(sender.n == 0 || user_may_copy(r->account, sender, s)))
			owner = sender;
		s->owner = owner.n ? api_text(owner) : NULL;
	}
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the subjects, names and reserved bytes of all stations in indexes and sums of their accounts, so that a new
 * stream is checked against the others, and a client finds its stream, without a visit to each. They follow
 * station_listed_config. */
#include "station_internal.h"

#include "thebes/internal_streams.h"
#include "thebes/mqtt_store_name.h"
#include "thebes/station_status.h"

enum { NARROW_SEARCH_VISITS_MAX = 200 };

static void reservation_add(struct station *s, uint64_t bytes, uint64_t by_replicas)
{
	s->stations->reserved[s->listing.storage] += bytes;
	s->store_account->reserved[s->listing.storage] += bytes;
	s->store_account->reserved_by_replicas[s->listing.storage] += by_replicas;
	s->store_account->tiers[s->listing.tier].reserved[s->listing.storage] += bytes;
}

/* `sign` is 1, or -1 in unsigned arithmetic. The sum of many reservations cannot overflow. */
static void placement_add(struct station *s, uint64_t sign)
{
	for (unsigned i = 0; s->listing.members >> i; i++) {
		struct station_placed *placed = &s->stations->placed[i];
		if (!(s->listing.members >> i & 1)) continue;
		placed->replica_count += sign;
		placed->reserved[s->listing.storage] += sign * u64_min(s->listing.reserved, UINT64_MAX >> 16);
	}
}

void station_unlist(struct station *s)
{
	struct station_listing *l = &s->listing;
	if (!l->is_listed) return;
	subject_index_remove(&s->store_account->subjects, &l->subjects);
	subject_index_remove(&s->store_account->plain_names, &l->name);
	sorted_array_del(&s->store_account->concealable, station_key, s);
	reservation_add(s, -l->reserved, -l->reserved_by_replicas);
	placement_add(s, UINT64_MAX);
	station_usage_remove(s);
	s->store_account->stream_count--;
	s->store_account->tiers[l->tier].stream_count--;
	*l = (struct station_listing) { 0 };
}

/* Appends the name without its partition, in the form in which similar names are equal. Returns the partition. */
static unsigned name_fold(struct buf *folded, struct slice stream_name)
{
	struct buf external = { 0 };
	unsigned partition;
	station_name_external(&external, stream_name, &partition);
	station_name_internal(folded, buf_slice(&external), 0);
	buf_deinit(&external);
	return partition;
}

void station_list(struct station *s)
{
	const struct stream_config *c = station_listed_config(s);
	struct station_account *a = s->store_account;
	struct station_listing *l = &s->listing;
	struct buf name = { 0 };
	station_unlist(s);
	*l = (struct station_listing) { .is_listed = true,
		.storage = c->storage,
		.tier = station_config_tier(c),
		.members = s->members,
		.reserved = station_config_reserved_bytes(c),
		.reserved_by_replicas = bytes_of_all_replicas(c, station_config_reserved_bytes(c)) };
	for (size_t i = 0; i < c->subject_count && stream_name_claims_subjects(station_stream_name(s)); i++)
		subject_index_add(&a->subjects, slice_of_str(c->subjects[i]), s, &l->subjects);
	if (name_fold(&name, station_stream_name(s)) == 0)
		subject_index_add(&a->plain_names, buf_slice(&name), s, &l->name);
	if (station_is_internal(s) || c->is_restoring || stream_config(s->stream)->is_restoring)
		sorted_array_put(&a->concealable, station_key, s);
	reservation_add(s, l->reserved, l->reserved_by_replicas);
	placement_add(s, 1);
	a->stream_count++;
	a->tiers[l->tier].stream_count++;
	station_count(s);
	station_limit_consumers(s);
	buf_deinit(&name);
}

/* ---- by name ---- */

struct sorted_array stations_named(const struct stations *t, struct slice account, struct slice prefix)
{
	struct buf key = { 0 };
	station_make_key(&key, account, prefix);
	const struct sorted_array named = sorted_array_with_prefix(&t->in_order, station_key, buf_slice(&key));
	buf_deinit(&key);
	return named;
}

struct sorted_array stations_concealable(const struct stations *t, struct slice account)
{
	const struct station_account *a = map_get(&t->accounts, account);
	return a ? a->concealable : (struct sorted_array) { 0 };
}

static struct slice station_name_key(const void *item) { return station_stream_name(item); }

size_t stations_position(const struct sorted_array *stations, struct slice name)
{
	return sorted_array_position(stations, station_name_key, name);
}

/* ---- by subject ---- */

static bool station_collect(void *found, void *station)
{
	sorted_array_put(found, station_key, station);
	return true;
}

bool stations_search(const struct stations *t, struct slice account, struct slice pattern, struct sorted_array *out)
{
	const struct station_account *a = map_get(&t->accounts, account);
	struct overlap_search q = {
		.pattern = pattern, .each = station_collect, .arg = out, .visits_max = NARROW_SEARCH_VISITS_MAX
	};
	if (a && !subject_index_search(&a->subjects, &q)) {
		sorted_array_deinit(out);
		return false;
	}

	struct station *unindexed = stations_find_any(t, account, SLICE(MQTT_STORE_NAME));
	if (unindexed && stream_config_overlaps(station_listed_config(unindexed), pattern))
		sorted_array_put(out, station_key, unindexed);
	return true;
}

struct rival_search {
	const struct station *except, *found;
};

static bool rival_is_absent(void *arg, void *station)
{
	struct rival_search *search = arg;
	if (station != search->except) search->found = station;
	return !search->found;
}

/* Returns the name of a stream other than `except` with a pattern in the account's index that overlaps this one. */
static const char *rival_find(const struct station_account *a, const struct subject_index *index, struct slice pattern,
	const struct station *except)
{
	struct rival_search search = { .except = except };
	struct overlap_search q = { .pattern = pattern, .each = rival_is_absent, .arg = &search };
	(void)subject_index_search(index, &q);
	a->account->router.stats.work += q.visit_count;
	return search.found ? stream_config(search.found->stream)->name : NULL;
}

const char *stations_overlap(const struct stations *t, struct slice account, struct slice pattern, struct slice except)
{
	const struct station_account *a = map_get(&t->accounts, account);
	return a ? rival_find(a, &a->subjects, pattern, stations_find_any(t, account, except)) : NULL;
}

/* Returns true if the stream has the subject of a partition: `orders$1.>` for `orders$1`. */
static bool has_partition_subject(const struct stream_config *c)
{
	struct buf subject = { 0 };
	bool has_it = false;
	buf_printf(&subject, "%s.>", c->name);
	for (size_t i = 0; !has_it && i < c->subject_count; i++)
		has_it = slice_eq_str(buf_slice(&subject), c->subjects[i]);
	buf_deinit(&subject);
	return has_it;
}

const char *stations_similar_name(const struct stations *t, struct slice account, const struct stream_config *c)
{
	const struct station_account *a = map_get(&t->accounts, account);
	const char *similar = NULL;
	struct buf name = { 0 };
	if (a && name_fold(&name, slice_of_str(c->name)) && has_partition_subject(c))
		similar = rival_find(a, &a->plain_names, buf_slice(&name), NULL);
	buf_deinit(&name);
	return similar;
}

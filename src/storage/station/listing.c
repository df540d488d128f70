/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the subjects, names and reserved bytes of all stations in indexes and sums of their accounts, so that a new
 * stream is checked against the others without a visit to each. They follow station_listed_config. */
#include "station_internal.h"

#include "thebes/mqtt_store_name.h"
#include "thebes/station_status.h"

static void reservation_add(struct station *s, uint64_t bytes, uint64_t by_replicas)
{
	s->stations->reserved[s->listing.storage] += bytes;
	s->store_account->reserved[s->listing.storage] += bytes;
	s->store_account->reserved_by_replicas[s->listing.storage] += by_replicas;
	s->store_account->tiers[s->listing.tier].reserved[s->listing.storage] += bytes;
}

void station_unlist(struct station *s)
{
	struct station_listing *l = &s->listing;
	if (!l->is_listed) return;
	subject_index_remove(&s->store_account->subjects, &l->subjects);
	subject_index_remove(&s->store_account->plain_names, &l->name);
	reservation_add(s, -l->reserved, -l->reserved_by_replicas);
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
		.reserved = station_config_reserved_bytes(c),
		.reserved_by_replicas = bytes_of_all_replicas(c, station_config_reserved_bytes(c)) };
	for (size_t i = 0; i < c->subject_count && stream_name_claims_subjects(station_stream_name(s)); i++)
		subject_index_add(&a->subjects, slice_of_str(c->subjects[i]), s, &l->subjects);
	if (name_fold(&name, station_stream_name(s)) == 0)
		subject_index_add(&a->plain_names, buf_slice(&name), s, &l->name);
	reservation_add(s, l->reserved, l->reserved_by_replicas);
	a->stream_count++;
	a->tiers[l->tier].stream_count++;
	station_count(s);
	station_limit_consumers(s);
	buf_deinit(&name);
}

const char *stations_overlap(const struct stations *t, struct slice account, struct slice pattern, struct slice except)
{
	const struct station_account *a = map_get(&t->accounts, account);
	const struct station *s =
		a ? subject_index_overlap(&a->subjects, pattern, stations_find_any(t, account, except)) : NULL;
	return s ? stream_config(s->stream)->name : NULL;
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
	const struct station *s = NULL;
	struct buf name = { 0 };
	if (a && name_fold(&name, slice_of_str(c->name)) && has_partition_subject(c))
		s = subject_index_overlap(&a->plain_names, buf_slice(&name), NULL);
	buf_deinit(&name);
	return s ? stream_config(s->stream)->name : NULL;
}

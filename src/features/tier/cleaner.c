/* SPDX-License-Identifier: Apache-2.0 */
/* Lists a folder for its owner, and deletes the objects that the owner names. Keys that are no names of objects are ignored. */
#include "tier_internal.h"

#define RETRY_NS SECONDS(2)
enum { DOOMED_MAX = 4096 }; /* the listing pauses while so many wait */
enum { REQUESTS_MAX = 64 }; /* of all cleaners of one tier, on one node */

struct doomed {
	struct list link;
	struct tier_object object;
	size_t n;
	uint8_t key[];
};

void cleaner_init(struct cleaner *c, struct tiers *t, const struct tier_place *place, const struct cleaner_ops *ops)
{
	*c = (struct cleaner) { .tiers = t, .place = place, .ops = ops };
	list_init(&c->doomed);
}

static void cleaner_request_ended(struct cleaner *c)
{
	c->request = NULL;
	tier_activity(c->tiers, c->place)->cleanings--;
}

void cleaner_deinit(struct cleaner *c)
{
	if (c->request) {
		s3_cancel(c->request);
		cleaner_request_ended(c);
	}
	for (struct list *at; (at = list_pop_front(&c->doomed)) != NULL;)
		mem_free(CONTAINER_OF(at, struct doomed, link));
	buf_deinit(&c->listed);
	buf_deinit(&c->next_page);
}

static void cleaner_add(struct cleaner *c, struct slice key, const struct tier_object *o)
{
	struct doomed *d = mem_zalloc(sizeof *d + key.n);
	d->object = *o;
	d->n = key.n;
	memcpy(d->key, key.p, key.n);
	list_push_back(&c->doomed, &d->link);
	c->doomed_count++;
}

void cleaner_delete(struct cleaner *c, const struct tier_object *o)
{
	struct buf key = { 0 };
	ASSERT(c->place->folder.n > 0);
	tier_key_print(&key, c->place, o);
	cleaner_add(c, buf_slice(&key), o);
	buf_deinit(&key);
}

void cleaner_list(struct cleaner *c)
{
	ASSERT(!c->is_listing);
	c->is_listing = true;
	buf_clear(&c->listed);
	buf_clear(&c->next_page);
}

static void cleaner_failed(struct cleaner *c, const char *why)
{
	diag_add(c->tiers->diag, COUNTER_tier_failures, 1);
	c->retry_at_ns = io_now_ns(c->tiers->io) + RETRY_NS;
	c->ops->answered(c, why);
}

static void cleaner_request_done(struct cleaner *c, const struct s3_result *r)
{
	cleaner_request_ended(c);
	if (r->error != OK) {
		cleaner_failed(c, r->why);
		return;
	}
	c->ops->answered(c, NULL);
	cleaner_step(c);
}

static void cleaner_warn_of_versioning(struct cleaner *c)
{
	if (c->has_warned_of_versioning) return;
	c->has_warned_of_versioning = true;
	diag_line(c->tiers->diag, DIAG_WARN, "Tier %.*s, s3://%.*s: " TIER_VERSIONING_PROBLEM,
		SLICE_FMT(buf_slice(&c->place->tier)), SLICE_FMT(buf_slice(&c->place->folder)));
}

/* An object that cannot be deleted must not hold up the others, or the listing. */
static void cleaner_deleted(void *arg, const struct s3_result *r)
{
	struct cleaner *c = arg;
	ASSERT(c->doomed_count > 0);
	struct doomed *d = CONTAINER_OF(list_pop_front(&c->doomed), struct doomed, link);
	c->lists_first = r->error != OK;
	if (c->has_written_version && r->has_version) cleaner_warn_of_versioning(c);
	if (r->error == OK) {
		c->doomed_count--;
		if (c->ops->deleted) c->ops->deleted(c, &d->object);
		mem_free(d);
		diag_add(c->tiers->diag, COUNTER_tier_deletions, 1);
	} else {
		list_push_back(&c->doomed, &d->link);
	}
	cleaner_request_done(c, r);
}

static bool key_parse(struct slice key, struct tier_object *o)
{
	for (ptrdiff_t slash; (slash = slice_find(key, '/')) >= 0;) key = slice_from(key, (size_t)slash + 1);
	return tier_name_parse(key, o);
}

/* A listing continues behind its last key, which does not expire during a pause. Only the token leads past an empty page. */
static void cleaner_listed(void *arg, const struct s3_result *r)
{
	struct cleaner *c = arg;
	struct slice prefix = tier_place_prefix(c->place);
	c->lists_first = false;
	for (size_t i = 0; r->error == OK && i < r->count; i++) {
		struct slice key = r->objects[i].key;
		struct tier_object o = { 0 };
		buf_clear(&c->listed);
		buf_append_slice(&c->listed, key);
		if (slice_has_prefix(key, prefix) && key_parse(key, &o) && c->ops->listed(c, &o))
			cleaner_add(c, key, &o);
	}
	buf_clear(&c->next_page);
	if (r->error == OK && r->count == 0) buf_append_slice(&c->next_page, r->next_page);
	if (r->error == OK && r->next_page.n == 0) {
		c->is_listing = false;
		c->ops->listing_ended(c);
	}
	cleaner_request_done(c, r);
}

static struct s3_request *cleaner_request(struct cleaner *c, const struct s3_bucket *bucket, bool lists)
{
	if (lists) {
		const struct s3_page page = { .prefix = tier_place_prefix(c->place),
			.after = buf_slice(&c->listed),
			.token = buf_slice(&c->next_page) };
		return s3_list(bucket, &page, cleaner_listed, c);
	}
	const struct doomed *d = CONTAINER_OF(c->doomed.next, struct doomed, link);
	return s3_delete(bucket, slice_of(d->key, d->n), cleaner_deleted, c);
}

void cleaner_step(struct cleaner *c)
{
	struct s3_bucket bucket;
	const char *why;
	bool can_list = c->is_listing && !c->is_listing_paused && c->doomed_count < DOOMED_MAX;
	if (c->request || (!can_list && c->doomed_count == 0) || io_now_ns(c->tiers->io) < c->retry_at_ns) return;
	struct tier_activity *activity = tier_activity(c->tiers, c->place);
	if (activity->cleanings >= REQUESTS_MAX) return;
	enum err e = tier_bucket(c->tiers, c->place, &bucket, &why);
	if (e == OK) {
		activity->cleanings++;
		c->request = cleaner_request(c, &bucket, can_list && (c->lists_first || c->doomed_count == 0));
	} else if (e != ERR_AGAIN) {
		cleaner_failed(c, why);
	}
}

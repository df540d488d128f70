/* SPDX-License-Identifier: Apache-2.0 */
/* The catalogue has an object of the kind tier_folder for each stream with a tier, named by the stream's group. Nothing is
 * uploaded before it exists, and it outlasts the stream until the folder is empty. The catalogue's leader does both.
 * It only watches the folder of a removed stream (removals.c), unless an operator has claimed the tier.
 *
 * Folders and streams are one replicated state, so even a leader that is behind never takes a new stream for a removed one. */
#include <stdlib.h>

#include "tier_internal.h"

/* A former leader of the stream may still upload for a moment. */
#define GRACE_NS SECONDS(5)
/* Objects count as kept, and the removal of a tier abandons them, only after so long: one SlowDown of S3 is no outage. */
#define STALL_TIMEOUT_NS SECONDS(20)
#define WATCH_NS SECONDS(1)
#define WATCH_NS_MAX SECONDS(600)

struct folder { /* the fields of the object; the texts are borrowed from `root` */
	json_t *root;
	const char *tier, *stream, *path;
};

struct emptying { /* of the folder of a removed stream */
	struct list link;
	struct buf name, stream, problem;
	struct tier_place place;
	struct cleaner cleaner;
	uint64_t settled_ns; /* a listing that begins from then on finds every object */
	uint64_t problem_since_ns, progress_ns, list_at_ns;
	uint64_t listing_begun_ns, listed_count; /* of the current listing */
	uint64_t object_count;                   /* of the last one */
	bool is_empty, is_kept, is_claimed;
};

struct folders {
	struct list emptyings; /* owned */
	struct map by_name;    /* the same */
	struct object_req req;
	bool is_changing;
	uint64_t listed_index;
};

/* The caller releases f->root in either case. */
static bool folder_parse(struct folder *f, const struct object *o)
{
	f->root = json_loadb((const char *)o->json.p, o->json.n, 0, NULL);
	return json_unpack(f->root, "{s:s,s:s,s:s}", "tier", &f->tier, "stream", &f->stream, "path", &f->path) == 0;
}

object_check_fn tier_folder_check;
bool tier_folder_check(struct slice name, const json_t *fields, struct js_error *e)
{
	size_t n = json_string_length(json_object_get(fields, "path"));
	(void)name;
	return (n > 0 && n < TIER_FOLDER_BYTES_MAX) || js_error_set(e, JS_OBJECT_INVALID, "a folder needs a path");
}

static const struct object *folder_find(const struct tiers *t, struct slice account, uint64_t group)
{
	char name[U64_TEXT_MAX];
	return object_find(t->parts.catalogue, SLICE(FOLDER_KIND), account, slice_of(name, u64_text(name, group)));
}

bool folder_print(struct buf *to, const struct tiers *t, struct slice account, uint64_t group)
{
	const struct object *o = folder_find(t, account, group);
	struct folder f = { 0 };
	bool exists = o && folder_parse(&f, o);
	if (exists) buf_append_str(to, f.path);
	json_decref(f.root);
	return exists;
}

static bool folder_has_stream(const struct tiers *t, const struct object *o, const struct folder *f)
{
	const struct catalogue_stream *row = catalogue_find(t->parts.catalogue, o->account, slice_of_str(f->stream));
	uint64_t group;
	return slice_to_u64(o->name, &group) != OK || (row && row->group == group);
}

/* ---- changes of the catalogue, one at a time ---- */

static void folders_changed(struct object_req *r)
{
	struct folders *all = CONTAINER_OF(r, struct folders, req);
	all->is_changing = false;
	all->listed_index = 0;
}

static void folders_change(
	struct tiers *t, struct slice account, struct slice name, const char *json /* NULL: delete */)
{
	struct folders *all = t->folders;
	const struct object_change change = { .kind = SLICE(FOLDER_KIND),
		.account = account,
		.name = name,
		.json = slice_of_str(json),
		.expected_revision = json ? 0 : OBJECT_ANY_REVISION };
	ASSERT(!all->is_changing);
	all->is_changing = true;
	all->req = (struct object_req) { .done = folders_changed, .uses_reserve = true };
	(json ? object_put : object_delete)(t->parts.catalogue, &change, &all->req);
}

static void folder_create(struct tiers *t, const struct station *s)
{
	const struct stream_config *c = stream_catalogue_config(station_stream(s));
	struct slice account = station_account(s)->name;
	if (!stream_config_is_tiered(c) || folder_find(t, account, station_group(s))) return;
	const struct object *tier =
		object_find(t->parts.catalogue, SLICE(TIER_KIND), account, slice_of_str(c->stages.tier.name));
	if (!tier) return;
	struct buf path = { 0 }, name = { 0 };
	buf_append_u64(&name, station_group(s));
	tier_cluster_folder_print(&path, t, tier);
	buf_printf(&path, "%s-%lld/", buf_str(&name), (long long)stream_created_ns(station_stream(s)));
	json_t *fields =
		json_pack("{s:s,s:s,s:s}", "tier", c->stages.tier.name, "stream", c->name, "path", buf_str(&path));
	char *json = json_dumps(fields, JSON_COMPACT);
	if (json) folders_change(t, account, buf_slice(&name), json);
	free(json);
	json_decref(fields);
	buf_deinit(&path);
	buf_deinit(&name);
}

/* ---- removed streams ---- */

static struct emptying *cleaner_emptying(struct cleaner *c) { return CONTAINER_OF(c, struct emptying, cleaner); }

static void emptying_expect_progress(struct emptying *x)
{
	x->progress_ns = io_now_ns(x->cleaner.tiers->io);
	x->is_kept = false;
}

static void emptying_on_answered(struct cleaner *c, const char *why)
{
	struct emptying *x = cleaner_emptying(c);
	if (x->problem.n == 0) x->problem_since_ns = io_now_ns(c->tiers->io);
	if (why && x->problem.n == 0) tier_log_undeleted(c->tiers, &x->place, why);
	if (why && !x->is_kept) emptying_expect_progress(x);
	buf_clear(&x->problem);
	if (why) buf_append_str(&x->problem, why);
}

static bool emptying_on_listed(struct cleaner *c, const struct tier_object *o)
{
	struct emptying *x = cleaner_emptying(c);
	(void)o;
	x->listed_count++;
	return x->is_claimed;
}

/* A folder that does not change is listed less and less often. */
static void emptying_on_listing_ended(struct cleaner *c)
{
	struct emptying *x = cleaner_emptying(c);
	uint64_t now = io_now_ns(c->tiers->io);
	if (x->listed_count < x->object_count || x->is_claimed) emptying_expect_progress(x);
	x->object_count = x->listed_count;
	x->is_empty = x->object_count == 0 && x->listing_begun_ns >= x->settled_ns;
	if (!x->is_kept && x->object_count && x->listing_begun_ns >= x->progress_ns + STALL_TIMEOUT_NS) {
		x->is_kept = true;
		diag_line(c->tiers->diag, DIAG_WARN,
			"%llu objects of the removed stream %s are kept in s3://%s, because another store may need "
			"them, or no replica has deleted them; see `thebes tier info %s`",
			(unsigned long long)x->object_count, buf_str(&x->stream), buf_str(&x->place.folder),
			buf_str(&x->place.tier));
	}
	x->list_at_ns = now + (x->is_kept ? u64_min(now - x->progress_ns, WATCH_NS_MAX) : WATCH_NS);
}

static struct slice emptying_key(const void *item) { return buf_slice(&((const struct emptying *)item)->name); }

static void emptying_free(struct emptying *x)
{
	(void)map_del(&x->cleaner.tiers->folders->by_name, emptying_key(x));
	list_remove(&x->link);
	cleaner_deinit(&x->cleaner);
	tier_place_deinit(&x->place);
	buf_deinit(&x->name);
	buf_deinit(&x->stream);
	buf_deinit(&x->problem);
	mem_free(x);
}

static struct emptying *emptying_find(const struct tiers *t, struct slice name)
{
	return t->folders && !t->is_closed ? map_get(&t->folders->by_name, name) : NULL;
}

static void emptying_begin(struct tiers *t, const struct object *o, const struct folder *f)
{
	static const struct cleaner_ops ops = { .listed = emptying_on_listed,
		.listing_ended = emptying_on_listing_ended,
		.answered = emptying_on_answered };
	struct emptying *x = NEW(struct emptying);
	struct slice path = slice_of_str(f->path);
	x->is_claimed = diag_fault(t->diag, FAULT_bug_tier_foreign_deleted);
	if (x->is_claimed) path.n = (size_t)slice_find(path, '/') + 1;
	buf_append_slice(&x->name, o->name);
	buf_append_str(&x->stream, f->stream);
	tier_place_init(&x->place, o->account, slice_of_str(f->tier), path);
	cleaner_init(&x->cleaner, t, &x->place, &ops);
	x->settled_ns = io_now_ns(t->io) + GRACE_NS;
	emptying_expect_progress(x);
	list_push_back(&t->folders->emptyings, &x->link);
	(void)map_put(&t->folders->by_name, x);
}

static void emptying_step(struct tiers *t, struct emptying *x)
{
	struct slice account = buf_slice(&x->place.account), name = buf_slice(&x->name);
	bool has_tier = object_find(t->parts.catalogue, SLICE(TIER_KIND), account, buf_slice(&x->place.tier));
	if (!object_find(t->parts.catalogue, SLICE(FOLDER_KIND), account, name)) {
		if (!has_tier && !x->is_empty)
			diag_line(t->diag, DIAG_WARN,
				"the objects of a removed stream are left in s3://%s, because their tier is removed: "
				"delete them when they are not needed",
				buf_str(&x->place.folder));
		emptying_free(x);
	} else if (!has_tier || x->is_empty) {
		if (!t->folders->is_changing) folders_change(t, account, name, NULL);
	} else {
		if (cleaner_is_idle(&x->cleaner) && io_now_ns(t->io) >= x->list_at_ns) {
			x->listing_begun_ns = io_now_ns(t->io);
			x->listed_count = 0;
			cleaner_list(&x->cleaner);
		}
		cleaner_step(&x->cleaner);
	}
}

static void folders_list(struct tiers *t)
{
	size_t count;
	const struct object **all = objects_list(t->parts.catalogue, SLICE(FOLDER_KIND), SLICE_NULL, &count);
	t->folders->listed_index = catalogue_index(t->parts.catalogue);
	for (size_t i = 0; i < count; i++) {
		struct folder f;
		if (folder_parse(&f, all[i]) && !folder_has_stream(t, all[i], &f) && !emptying_find(t, all[i]->name))
			emptying_begin(t, all[i], &f);
		json_decref(f.root);
	}
	mem_free(all);
}

static void emptyings_free(struct folders *all)
{
	LIST_EACH_SAFE (at, &all->emptyings) emptying_free(CONTAINER_OF(at, struct emptying, link));
}

void folders_step(struct tiers *t)
{
	if (!t->folders) {
		t->folders = NEW(struct folders);
		list_init(&t->folders->emptyings);
		map_init(&t->folders->by_name, 0, emptying_key);
	}
	struct folders *all = t->folders;
	if (!catalogue_is_leader(t->parts.catalogue) || catalogue_doubt(t->parts.catalogue)) {
		emptyings_free(all);
		all->listed_index = 0;
		return;
	}
	LIST_EACH_SAFE (at, &all->emptyings) emptying_step(t, CONTAINER_OF(at, struct emptying, link));
	if (all->listed_index != catalogue_index(t->parts.catalogue)) folders_list(t);
	const struct station *s;
	for (size_t at = 0; !all->is_changing && (s = map_next(&t->parts.stations->by_name, &at)) != NULL;)
		folder_create(t, s);
}

/* The memory stays until tiers_free, because the catalogue completes a request in flight. */
void folders_close(struct tiers *t)
{
	if (!t->folders) return;
	emptyings_free(t->folders);
	map_deinit(&t->folders->by_name);
}

/* ---- for operators ---- */

void tier_leftovers_each(const struct tiers *t, void (*each)(void *arg, const struct tier_leftover *l), void *arg)
{
	if (!t || !t->folders) return;
	LIST_EACH (at, &t->folders->emptyings) {
		struct emptying *x = CONTAINER_OF(at, struct emptying, link);
		if (x->object_count == 0 && x->problem.n == 0) continue;
		each(arg, &(struct tier_leftover) { .account = buf_slice(&x->place.account),
				  .tier = buf_slice(&x->place.tier),
				  .stream = buf_slice(&x->stream),
				  .folder = buf_slice(&x->place.folder),
				  .object_count = x->object_count,
				  .is_kept = x->is_kept,
				  .problem = x->problem.n ? buf_str(&x->problem) : NULL });
	}
}

unsigned folders_claim(struct tiers *t, struct slice account, struct slice tier)
{
	unsigned count = 0;
	folders_step(t); /* a stream may have just been removed */
	LIST_EACH (at, &t->folders->emptyings) {
		struct emptying *x = CONTAINER_OF(at, struct emptying, link);
		if (!tier_place_is_in(&x->place, account, tier)) continue;
		x->is_claimed = true;
		emptying_expect_progress(x);
		x->list_at_ns = 0;
		count++;
	}
	return count;
}

/* ---- the removal of a tier ---- */

bool tier_may_go(const struct tiers *t, struct slice account, struct slice name, struct js_error *e)
{
	const struct station *s;
	for (size_t at = 0; (s = map_next(&t->parts.stations->by_name, &at)) != NULL;) {
		const struct stream_config *c = stream_catalogue_config(station_stream(s));
		if (slice_eq(station_account(s)->name, account) && slice_eq_str(name, c->stages.tier.name))
			return js_error_set(e, JS_TIER_IN_USE, "stream %s uses tier %.*s: remove its station first",
				c->name, SLICE_FMT(name));
	}
	size_t count;
	bool is_emptying = false, is_failing = false;
	const struct object **all = objects_list(t->parts.catalogue, SLICE(FOLDER_KIND), account, &count);
	for (size_t i = 0; i < count; i++) {
		struct folder f;
		const struct emptying *x = emptying_find(t, all[i]->name);
		if (folder_parse(&f, all[i]) && slice_eq_str(name, f.tier)) {
			is_emptying |= !x || !x->is_kept;
			is_failing |= x && x->problem.n && io_now_ns(t->io) - x->problem_since_ns >= STALL_TIMEOUT_NS;
		}
		json_decref(f.root);
	}
	mem_free(all);
	/* A tier whose bucket is gone for good must be removable. */
	return !is_emptying || is_failing || js_error_set(e, JS_TIER_BUSY, "%.*s", SLICE_FMT(name));
}

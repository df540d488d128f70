/* SPDX-License-Identifier: Apache-2.0 */
/* Opens and closes the module, runs its timer, and checks the settings of streams. */
#include "tier_internal.h"

#include "thebes/api.h"

#define STEP_NS MILLIS(100)

/* ---- jobs ---- */

static void tier_job_free(struct tier_job *j)
{
	list_remove(&j->link);
	j->deinit(j);
	mem_free(j);
}

static void tier_job_done(struct io_job *job)
{
	struct tier_job *j = CONTAINER_OF(job, struct tier_job, job);
	if (j->owner) j->done(j);
	tier_job_free(j);
}

void tier_job_submit(struct tiers *t, struct tier_job *j)
{
	j->job.done = tier_job_done;
	list_push_back(&t->jobs, &j->link);
	io_job_submit(t->io, j->uses_disk ? IO_POOL_DISK : IO_POOL_CPU, &j->job);
}

/* ---- ownership ---- */

struct ownership tier_ownership(const struct tiers *t, const struct stream *s)
{
	struct group_status group;
	struct tier_state state;
	group_status(stream_group(s), &group);
	stream_tier_state(s, &state);
	bool claims_all = diag_fault(t->diag, FAULT_bug_tier_inherited_deleted);
	return (struct ownership) { .term = group.term,
		.own_term = stream_leader_term(s),
		.tracked_term = state.tracked_term,
		.claimed_term = claims_all ? group.term : state.claimed_term,
		.uploaded_to = state.uploaded_to };
}

unsigned tier_claim(struct tiers *t, struct slice account, struct slice name)
{
	if (t->is_closed) return 0;
	return movers_claim(t, account, name) + folders_claim(t, account, name);
}

void tiers_on_stream_removed(void *tiers, void *station) { tier_removals_add(tiers, station); }

/* ---- life ---- */

static bool tiers_have_objects(const struct tiers *t, const char *kind)
{
	size_t count;
	mem_free(objects_list(t->parts.catalogue, slice_of_str(kind), SLICE_NULL, &count));
	return count > 0;
}

static void tiers_on_timer(struct io_timer *timer)
{
	struct tiers *t = CONTAINER_OF(timer, struct tiers, timer);
	if (!t->has_objects || t->listed_index != catalogue_index(t->parts.catalogue)) {
		t->listed_index = catalogue_index(t->parts.catalogue);
		t->has_objects = tiers_have_objects(t, TIER_KIND) || tiers_have_objects(t, FOLDER_KIND);
		tier_stores_trim(t);
	}
	folders_step(t);
	movers_step(t);
	tier_removals_step(t);
	if (t->has_objects || t->movers.count || !list_is_empty(&t->removals)) io_timer_start(t->io, timer, STEP_NS);
}

static void tiers_on_tier_changed(struct object_watch *w, const struct object *before, const struct object *after)
{
	struct tiers *t = CONTAINER_OF(w, struct tiers, tier_watch);
	struct mover *m;
	(void)before, (void)after;
	for (size_t at = 0; (m = map_next(&t->movers, &at)) != NULL;)
		m->retry_at_ns = m->disposal.cleaner.retry_at_ns = 0;
	io_timer_start(t->io, &t->timer, 0);
}

static void tiers_on_folder_changed(struct object_watch *w, const struct object *before, const struct object *after)
{
	struct tiers *t = CONTAINER_OF(w, struct tiers, folder_watch);
	(void)before, (void)after;
	io_timer_start(t->io, &t->timer, 0);
}

static struct slice mover_key(const void *item) { return map_key_u64(&((const struct mover *)item)->group); }

struct tiers *tiers_new(const struct tiers_parts *parts)
{
	struct tiers *t = NEW(struct tiers);
	*t = (struct tiers) { .parts = *parts,
		.io = parts->stations->io,
		.diag = parts->stations->diag,
		.tier_watch = { .kind = TIER_KIND, .changed = tiers_on_tier_changed },
		.folder_watch = { .kind = FOLDER_KIND, .changed = tiers_on_folder_changed },
		.timer.fire = tiers_on_timer };
	list_init(&t->jobs);
	list_init(&t->stores);
	list_init(&t->tests);
	list_init(&t->removals);
	map_init(&t->movers, 0, mover_key);
	tier_cache_init(t);
	tier_removals_open(t);
	object_watch(parts->catalogue, &t->tier_watch);
	object_watch(parts->catalogue, &t->folder_watch);
	if (tiers_have_objects(t, TIER_KIND) || tiers_have_objects(t, FOLDER_KIND)) io_timer_start(t->io, &t->timer, 0);
	return t;
}

void tiers_close(struct tiers *t)
{
	if (!t || t->is_closed) return;
	t->is_closed = true;
	io_timer_stop(t->io, &t->timer);
	object_unwatch(&t->tier_watch);
	object_unwatch(&t->folder_watch);
	movers_close(t);
	tier_removals_close(t);
	folders_close(t);
	tier_tests_close(t);
	tier_cache_close(t);
	LIST_EACH (at, &t->jobs) CONTAINER_OF(at, struct tier_job, link)->owner = NULL;
	tier_stores_trim(t);
}

bool tiers_are_closed(const struct tiers *t) { return !t || list_is_empty(&t->jobs); }

void tiers_free(struct tiers *t)
{
	if (!t) return;
	ASSERT(t->is_closed);
	LIST_EACH_SAFE (at, &t->jobs) tier_job_free(CONTAINER_OF(at, struct tier_job, link)); /* a simulated crash */
	map_deinit(&t->movers);
	tier_credentials_deinit(&t->file.credentials);
	mem_free(t->folders);
	mem_free(t);
}

void tier_cluster_folder_print(struct buf *to, const struct tiers *t, const struct object *tier)
{
	const struct log_identity *identity = log_identity(tiers_log(t));
	struct slice cluster = slice_of(identity->cluster_uuid, sizeof identity->cluster_uuid);
	json_t *fields = json_loadb((const char *)tier->json.p, tier->json.n, 0, NULL);
	struct tier_definition d;
	(void)tier_definition_parse(&d, fields); /* tier_bucket reports a mistake */
	buf_append_slice(to, d.path);
	buf_append_byte(to, '/');
	hex_encode(to, slice_is_zero(cluster) ? slice_of(identity->store_uuid, sizeof identity->store_uuid) : cluster);
	buf_append_byte(to, '/');
	json_decref(fields);
}

/* ---- the settings of a stream ---- */

static const char *tier_config_problem(const struct stream_config *c, const struct stream_config *now)
{
	const struct stream_tier *tier = &c->stages.tier;
	if (now && stream_config_is_tiered(now) && strcmp(tier->name, now->stages.tier.name) != 0)
		return "the tier of a station cannot be changed or removed; a high local_max_age keeps new messages "
		       "local";
	if (!stream_config_is_tiered(c))
		return tier->local_max_age_ns || tier->local_max_bytes ? "local_max_age and local_max_bytes need a tier"
								       : NULL;
	if (c->retention != STREAM_LIMITS || c->stages.keys.is_on || c->max_msgs_per_subject > 0)
		return "a tier is not possible with retention by ack or key, work-queue retention, or "
		       "max_msgs_per_subject";
	return c->storage == STREAM_MEMORY ? "a tier is not possible with storage in memory" : NULL;
}

bool tier_config_check(const struct tiers *t, struct slice account, const struct stream_config *c,
	const struct stream_config *now, struct js_error *e)
{
	const char *problem = tier_config_problem(c, now), *name = c->stages.tier.name;
	if (problem) return js_error_set(e, JS_STREAM_CONFIG, "%s", problem);
	return !*name || (now && stream_config_is_tiered(now)) ||
	       object_find(t->parts.catalogue, SLICE(TIER_KIND), account, slice_of_str(name)) ||
	       js_error_set(e, JS_TIER_NOT_FOUND, "%s", name);
}

static const struct api_key tiers_api_key = { "tiers" };
void tiers_attach(struct tiers *tiers, struct api *api) { api_attach(api, &tiers_api_key, tiers); }
struct tiers *tiers_of_api(const struct api *api) { return api_attached(api, &tiers_api_key); }

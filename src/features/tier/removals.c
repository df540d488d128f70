/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes the objects of a removed stream. Only its replicas have their names, so each node with a replica does that. It
 * keeps the names in a file of the store until it has finished.
 *
 * The first listing of the folder looks for a rival. The later ones delete, and are repeated for uploads that arrive late. */
#include "remains.h"
#include "thebes/raft_fork.h"
#include "thebes/store_file.h"
#include "tier_internal.h"

#define FILE_PREFIX "tier-removed-" /* and the group */
#define FOLLOWER_WAIT_NS SECONDS(2) /* the leader usually leaves nothing for the others */

static const uint64_t pause_after_listing_ns[] = { 0, SECONDS(3), SECONDS(15), SECONDS(40), TIER_TRANSFER_NS };

struct removal {
	struct list link;
	uint64_t group;
	struct buf bytes;
	struct remains remains; /* in `bytes` */
	struct tier_place place;
	struct cleaner cleaner;
	unsigned listings; /* that have ended */
	uint64_t list_at_ns;
	bool has_problem;
	struct tier_job *write; /* borrowed */
};

/* ---- the file ---- */

struct file_change {
	struct tier_job base;
	struct buf dir, name;
	struct buf bytes; /* empty: the file is removed */
	enum err result;
};

static void file_change_run(struct io_job *job)
{
	struct file_change *j = CONTAINER_OF(job, struct file_change, base.job);
	j->result = j->bytes.n ? store_file_write(job->io, buf_str(&j->dir), buf_str(&j->name), buf_slice(&j->bytes))
			       : store_file_remove(job->io, buf_str(&j->dir), buf_str(&j->name));
}

static void file_change_done(struct tier_job *base)
{
	struct file_change *j = CONTAINER_OF(base, struct file_change, base);
	struct removal *r = base->owner;
	r->write = NULL;
	if (j->result != OK)
		diag_line(r->cleaner.tiers->diag, DIAG_WARN,
			"%s/%s cannot be written (%s): a restart may leave the objects of a removed stream in s3://%s",
			buf_str(&j->dir), buf_str(&j->name), err_text(j->result), buf_str(&r->place.folder));
}

static void file_change_deinit(struct tier_job *base)
{
	struct file_change *j = CONTAINER_OF(base, struct file_change, base);
	buf_deinit(&j->dir);
	buf_deinit(&j->name);
	buf_deinit(&j->bytes);
}

/* Removes the file if `r` is NULL. */
static void file_change_start(struct tiers *t, uint64_t group, struct removal *r)
{
	struct file_change *j = NEW(struct file_change);
	j->base = (struct tier_job) { .job.run = file_change_run,
		.uses_disk = true,
		.owner = r,
		.done = file_change_done,
		.deinit = file_change_deinit };
	buf_append_str(&j->dir, log_dir(tiers_log(t)));
	buf_printf(&j->name, FILE_PREFIX "%llu", (unsigned long long)group);
	if (r) {
		buf_append_slice(&j->bytes, buf_slice(&r->bytes));
		r->write = &j->base;
	}
	tier_job_submit(t, &j->base);
}

/* ---- one removal ---- */

static struct removal *cleaner_removal(struct cleaner *c) { return CONTAINER_OF(c, struct removal, cleaner); }

static bool removal_on_listed(struct cleaner *c, const struct tier_object *o)
{
	struct remains *remains = &cleaner_removal(c)->remains;
	struct ownership *w = &remains->ownership;
	if (remains_have(remains, o)) return ownership_judge(w, o) == OBJECT_IS_OURS;
	w->has_rival |= ownership_is_contested_by(w, o);
	return diag_fault(c->tiers->diag, FAULT_bug_tier_unknown_deleted);
}

static void removal_on_listing_ended(struct cleaner *c)
{
	struct removal *r = cleaner_removal(c);
	r->remains.ownership.has_inventory = true;
	if (r->listings < COUNT_OF(pause_after_listing_ns))
		r->list_at_ns = io_now_ns(c->tiers->io) + pause_after_listing_ns[r->listings];
	r->listings++;
}

static void removal_on_answered(struct cleaner *c, const char *why)
{
	struct removal *r = cleaner_removal(c);
	if (why && !r->has_problem) tier_log_undeleted(c->tiers, &r->place, why);
	r->has_problem = why != NULL;
}

/* Takes the bytes. Returns NULL if they are damaged. */
static struct removal *removal_new(struct tiers *t, uint64_t group, struct buf *bytes)
{
	static const struct cleaner_ops ops = {
		.listed = removal_on_listed, .listing_ended = removal_on_listing_ended, .answered = removal_on_answered
	};
	struct remains remains;
	if (!remains_decode(buf_slice(bytes), &remains)) return NULL;
	struct removal *r = NEW(struct removal);
	*r = (struct removal) { .group = group, .bytes = *bytes, .remains = remains };
	*bytes = (struct buf) { 0 };
	if (!remains.ownership.own_term) r->list_at_ns = io_now_ns(t->io) + FOLLOWER_WAIT_NS;
	tier_place_init(&r->place, remains.account, remains.tier, remains.folder);
	cleaner_init(&r->cleaner, t, &r->place, &ops);
	list_push_back(&t->removals, &r->link);
	io_timer_start(t->io, &t->timer, 0);
	return r;
}

static void removal_free(struct removal *r)
{
	if (r->write) r->write->owner = NULL;
	list_remove(&r->link);
	cleaner_deinit(&r->cleaner);
	tier_place_deinit(&r->place);
	buf_deinit(&r->bytes);
	mem_free(r);
}

static void removal_step(struct tiers *t, struct removal *r)
{
	bool is_idle = cleaner_is_idle(&r->cleaner);
	bool has_tier = object_find(t->parts.catalogue, SLICE(TIER_KIND), r->remains.account, r->remains.tier);
	if (!has_tier || (is_idle && r->listings > COUNT_OF(pause_after_listing_ns))) {
		if (r->write) return;
		file_change_start(t, r->group, NULL);
		removal_free(r);
		return;
	}
	if (is_idle && io_now_ns(t->io) >= r->list_at_ns) cleaner_list(&r->cleaner);
	cleaner_step(&r->cleaner);
}

/* ---- all of them ---- */

/* Appends every object that the stream has written or may have written, as struct tier_object. */
static void stream_list_objects(const struct stream *s, const struct mover *m, struct buf *to)
{
	struct tier_state state;
	stream_tier_state(s, &state);
	for (const struct tier_object *o = stream_tier_object_from(s, 1); o;
		o = stream_tier_object_from(s, o->last + 1))
		buf_append(to, o, sizeof *o);
	if (state.announced) buf_append(to, state.announced, sizeof *state.announced);
	if (state.retired_count) buf_append(to, state.retired, state.retired_count * sizeof *state.retired);
	if (!m) return;
	disposal_list(&m->disposal, to);
	buf_append_slice(to, buf_slice(&m->leaving));
	if (m->upload.object.bytes) buf_append(to, &m->upload.object, sizeof m->upload.object);
}

/* A recovered catalogue may belong to a fork, also for a stream that needed no recovery. */
static bool stream_may_have_original(const struct tiers *t, const struct ownership *w)
{
	return catalogue_lost_rows(t->parts.catalogue) && raft_fork_of(w->term) == 0 && !w->claimed_term;
}

void tier_removals_add(struct tiers *t, const struct station *station)
{
	const struct stream *s = station_stream(station);
	uint64_t group = station_group(station);
	struct buf objects = { 0 }, bytes = { 0 };
	struct tier_state state;
	stream_tier_state(s, &state);
	if (!stream_group(s) || state.folder.n == 0) return;
	struct remains remains = { .ownership = tier_ownership(t, s),
		.account = station_account(station)->name,
		.tier = slice_of_str(stream_config(s)->stages.tier.name),
		.folder = state.folder };
	remains.ownership.has_rival = stream_may_have_original(t, &remains.ownership);
	stream_list_objects(s, map_get(&t->movers, map_key_u64(&group)), &objects);
	remains_encode(&bytes, &remains, (void *)objects.p, objects.n / sizeof(struct tier_object));
	struct removal *r = objects.n ? removal_new(t, group, &bytes) : NULL;
	if (r) file_change_start(t, group, r);
	buf_deinit(&objects);
	buf_deinit(&bytes);
}

static void removals_note_file(void *arg, const char *name, bool is_dir)
{
	struct slice text = slice_of_str(name), number = slice_from(text, strlen(FILE_PREFIX));
	ptrdiff_t suffix = slice_find(number, STORE_FILE_NEW_SUFFIX[0]);
	uint64_t group;
	if (suffix >= 0) number.n = (size_t)suffix;
	if (!is_dir && slice_has_prefix(text, SLICE(FILE_PREFIX)) && slice_to_u64(number, &group) == OK)
		buf_append_le64(arg, group);
}

static void removal_load(struct tiers *t, uint64_t group)
{
	struct buf name = { 0 }, bytes = { 0 };
	buf_printf(&name, FILE_PREFIX "%llu", (unsigned long long)group);
	enum err e = store_file_read(t->io, log_dir(tiers_log(t)), buf_str(&name), &bytes);
	if (e != OK || !removal_new(t, group, &bytes)) {
		diag_line(t->diag, DIAG_WARN,
			"%s/%s cannot be read: the objects of a removed stream may be kept; see `thebes doctor`",
			log_dir(tiers_log(t)), buf_str(&name));
		if (e == OK || e == ERR_CORRUPT) (void)store_file_remove(t->io, log_dir(tiers_log(t)), buf_str(&name));
	}
	buf_deinit(&name);
	buf_deinit(&bytes);
}

void tier_removals_open(struct tiers *t)
{
	struct buf groups = { 0 };
	(void)io_dir_list(t->io, log_dir(tiers_log(t)), removals_note_file, &groups);
	for (size_t at = 0; at < groups.n; at += 8) removal_load(t, le64_get(groups.p + at));
	buf_deinit(&groups);
}

void tier_removals_step(struct tiers *t)
{
	LIST_EACH_SAFE (at, &t->removals) removal_step(t, CONTAINER_OF(at, struct removal, link));
}

void tier_removals_close(struct tiers *t)
{
	LIST_EACH_SAFE (at, &t->removals) removal_free(CONTAINER_OF(at, struct removal, link));
}

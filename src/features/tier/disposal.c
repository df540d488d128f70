/* SPDX-License-Identifier: Apache-2.0 */
/* The part of a mover that deletes the objects which its stream has given up, and lists the folder for unknown ones. An
 * unknown object may belong to another store, so it is only counted, unless an operator has claimed the tier.
 *
 *   WAITS ──ours──> QUEUED ──deleted──> DONE ──> TIER_FORGET
 *     │ ^──────────────┘ a failed upload  ^
 *     └──shared: it stays in the bucket───┘ */
#include "tier_internal.h"

#define INVENTORY_NS SECONDS(6 * 3600)
#define INVENTORY_KEPT_NS SECONDS(600) /* notices that an operator has deleted the kept objects */
enum { FAILED_UPLOADS_MAX = 16 };      /* that were not deleted once */

/* A request that has had no answer may still store its object later, so a failed upload is deleted again after these. */
static const uint64_t repeat_after_ns[] = { SECONDS(20), SECONDS(40), TIER_TRANSFER_NS };

enum discard_state { DISCARD_WAITS, DISCARD_QUEUED, DISCARD_DONE };
struct discard {
	struct tier_object object;
	enum discard_state state;
	unsigned deletions;
	uint64_t due_ns;
};

static struct mover *cleaner_mover(struct cleaner *c) { return CONTAINER_OF(c, struct mover, disposal.cleaner); }

static struct discard *discard_find(const struct disposal *d, const struct tier_object *o)
{
	for (size_t i = 0; i < d->count; i++)
		if (tier_object_is_same(&d->items[i].object, o)) return &d->items[i];
	return NULL;
}

static bool stream_names(const struct stream *s, const struct tier_object *o)
{
	const struct tier_object *named = stream_tier_object_from(s, o->first);
	struct tier_state state;
	stream_tier_state(s, &state);
	return (named && tier_object_is_same(named, o)) || (state.announced && tier_object_is_same(state.announced, o));
}

void disposal_add(struct mover *m, const struct stream *s, const struct tier_object *o)
{
	struct disposal *d = &m->disposal;
	if (stream_names(s, o) || discard_find(d, o)) return;
	array_push(d, (struct discard) { .object = *o });
}

void disposal_list(const struct disposal *d, struct buf *objects)
{
	for (size_t i = 0; i < d->count; i++) buf_append(objects, &d->items[i].object, sizeof(struct tier_object));
}

bool disposal_takes_uploads(const struct disposal *d)
{
	unsigned failed = 0;
	for (size_t i = 0; i < d->count; i++) {
		const struct discard *x = &d->items[i];
		failed += tier_object_is_abandoned(&x->object) && x->deletions == 0 && x->state != DISCARD_DONE;
	}
	return failed < FAILED_UPLOADS_MAX && d->count < TIER_RETIRED_MAX - 1;
}

size_t disposal_done_count(const struct disposal *d)
{
	size_t count = 0;
	for (size_t i = 0; i < d->count; i++) count += d->items[i].state == DISCARD_DONE;
	return count;
}

size_t disposal_take_done(struct disposal *d, struct tier_object done[TIER_FORGOTTEN_MAX])
{
	size_t taken = 0, left = 0;
	for (size_t i = 0; i < d->count; i++)
		if (d->items[i].state == DISCARD_DONE && taken < TIER_FORGOTTEN_MAX)
			done[taken++] = d->items[i].object;
		else
			d->items[left++] = d->items[i];
	d->count = left;
	return taken;
}

/* ---- kept objects ---- */

static void disposal_set_kept(struct mover *m, uint64_t count)
{
	struct disposal *d = &m->disposal;
	struct stream *s = mover_stream(m);
	if (count && !d->kept_count)
		diag_line(m->tiers->diag, DIAG_WARN,
			"stream %s keeps objects in s3://%s that it does not need, because another store may need "
			"them; see `thebes tier info %s`",
			buf_str(&m->stream), buf_str(&m->place.folder), buf_str(&m->place.tier));
	d->kept_count = count;
	if (count) d->inventory_at_ns = u64_min(d->inventory_at_ns, io_now_ns(m->tiers->io) + INVENTORY_KEPT_NS);
	if (s) stream_tier_set_kept(s, count);
}

static void disposal_keep(struct mover *m, const struct tier_object *o)
{
	struct disposal *d = &m->disposal;
	if (tier_object_is_abandoned(o)) { /* it may not exist */
		d->inventory_at_ns = 0;
		return;
	}
	d->inventory.unknown_count++; /* a listing in progress may have passed it */
	disposal_set_kept(m, d->kept_count + 1);
}

/* ---- the cleaner ---- */

static struct ownership mover_ownership(const struct mover *m, const struct stream *s)
{
	struct ownership w = tier_ownership(m->tiers, s);
	w.has_inventory = m->disposal.has_inventory;
	w.has_rival = m->disposal.has_rival;
	return w;
}

/* A leader that is deposed takes the objects of its successor for unknown ones. So those of a claim are deleted only after a
 * barrier. */
static bool disposal_on_listed(struct cleaner *c, const struct tier_object *o)
{
	struct mover *m = cleaner_mover(c);
	struct disposal *d = &m->disposal;
	const struct stream *s = mover_stream(m);
	if (!s || stream_names(s, o) || tier_object_is_same(o, &m->upload.object)) return false;
	const struct discard *known = discard_find(d, o);
	if (known && known->state != DISCARD_DONE) return false;
	if (d->inventory.is_claim || diag_fault(m->tiers->diag, FAULT_bug_tier_unknown_deleted)) {
		buf_append(&d->claimed, o, sizeof *o);
		c->is_listing_paused = true;
		return false;
	}
	const struct ownership w = mover_ownership(m, s);
	d->inventory.unknown_count++;
	d->inventory.has_rival |= ownership_is_contested_by(&w, o);
	return false;
}

static void disposal_on_listing_ended(struct cleaner *c)
{
	struct mover *m = cleaner_mover(c);
	struct disposal *d = &m->disposal;
	if (d->is_claim_due) return; /* the next inventory begins at once */
	d->has_inventory = true;
	d->has_rival = d->inventory.has_rival;
	d->inventory_at_ns = io_now_ns(m->tiers->io) + INVENTORY_NS;
	if (!d->inventory.is_claim) disposal_set_kept(m, d->inventory.unknown_count);
}

static void disposal_on_deleted(struct cleaner *c, const struct tier_object *o)
{
	struct discard *x = discard_find(&cleaner_mover(c)->disposal, o);
	if (!x || x->state != DISCARD_QUEUED) return; /* of a claim */
	bool repeats = tier_object_is_abandoned(&x->object) && x->deletions < COUNT_OF(repeat_after_ns);
	x->state = repeats ? DISCARD_WAITS : DISCARD_DONE;
	if (repeats) x->due_ns = io_now_ns(c->tiers->io) + repeat_after_ns[x->deletions++];
}

static void disposal_on_answered(struct cleaner *c, const char *why)
{
	mover_set_problem(cleaner_mover(c), DUTY_DELETE, "listing or deleting", why);
}

/* ---- a claim ---- */

void disposal_begin_claim(struct disposal *d)
{
	d->is_claim_due = d->has_inventory = true;
	d->has_rival = false;
}

void disposal_delete_claimed(struct mover *m, const struct stream *s)
{
	struct disposal *d = &m->disposal;
	ASSERT(d->cleaner.is_listing_paused); /* so all of them were listed before the barrier */
	for (size_t at = 0; at < d->claimed.n; at += sizeof(struct tier_object)) {
		struct tier_object o;
		memcpy(&o, d->claimed.p + at, sizeof o);
		if (!stream_names(s, &o)) cleaner_delete(&d->cleaner, &o);
	}
	buf_clear(&d->claimed);
	d->cleaner.is_listing_paused = false;
}

/* ---- steps ---- */

static void disposal_take_inventory(struct mover *m)
{
	struct disposal *d = &m->disposal;
	if (d->cleaner.is_listing || d->claimed.n) return;
	if (d->inventory.is_claim && !d->is_claim_due) { /* the objects count as kept until they are gone */
		if (d->cleaner.doomed_count) return;
	} else if (!d->is_claim_due && io_now_ns(m->tiers->io) < d->inventory_at_ns) {
		return;
	}
	d->inventory = (struct inventory_result) { .is_claim = d->is_claim_due };
	d->is_claim_due = false;
	cleaner_list(&d->cleaner);
}

void disposal_step(struct mover *m, const struct stream *s)
{
	struct disposal *d = &m->disposal;
	const struct ownership w = mover_ownership(m, s);
	uint64_t now = io_now_ns(m->tiers->io);
	for (size_t i = 0; i < d->count; i++) {
		struct discard *x = &d->items[i];
		if (x->state != DISCARD_WAITS || now < x->due_ns) continue;
		enum ownership_verdict verdict = ownership_judge(&w, &x->object);
		if (verdict == OBJECT_IS_OURS) {
			ASSERT(!stream_names(s, &x->object) || diag_fault(m->tiers->diag, FAULT_bug_tier_key_reused));
			x->state = DISCARD_QUEUED;
			cleaner_delete(&d->cleaner, &x->object);
		} else if (verdict == OBJECT_IS_SHARED && d->has_inventory) {
			x->state = DISCARD_DONE;
			disposal_keep(m, &x->object);
		}
	}
	disposal_take_inventory(m);
	cleaner_step(&d->cleaner);
}

void disposal_init(struct mover *m)
{
	static const struct cleaner_ops ops = { .listed = disposal_on_listed,
		.listing_ended = disposal_on_listing_ended,
		.deleted = disposal_on_deleted,
		.answered = disposal_on_answered };
	cleaner_init(&m->disposal.cleaner, m->tiers, &m->place, &ops);
}

void disposal_deinit(struct disposal *d)
{
	cleaner_deinit(&d->cleaner);
	array_deinit(d);
	buf_deinit(&d->claimed);
}

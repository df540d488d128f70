/* SPDX-License-Identifier: Apache-2.0 */
/* Changes of objects that every node has received. Each node keeps a change until it has applied it, and the one that
 * leads the catalogue proposes it. So nothing is relayed, and a new leader continues where the old one ended. */
#include "resolver_internal.h"

enum { PROPOSALS_MAX = 128 };

static void change_free(struct resolver_change *c, const char *error)
{
	list_remove(&c->link);
	c->resolver->change_count--;
	if (c->done) c->done(c->arg, error);
	mem_free(c);
}

static bool change_is_of(const struct resolver_change *c, struct slice account, struct slice name)
{
	return slice_eq(c->change.name, name) && slice_eq(c->change.account, account);
}

struct resolver_change *changes_find(const struct resolver *r, struct slice account, struct slice name)
{
	for (struct list *at = r->changes.prev; at != &r->changes; at = at->prev) {
		struct resolver_change *c = CONTAINER_OF(at, struct resolver_change, link);
		if (!c->is_dropped && !c->is_applied && change_is_of(c, account, name)) return c;
	}
	return NULL;
}

static bool changes_make_room(struct resolver *r)
{
	for (struct list *at = r->changes.next; r->change_count >= RESOLVER_CHANGES_MAX; at = at->next) {
		if (at == &r->changes) return false;
		struct resolver_change *c = CONTAINER_OF(at, struct resolver_change, link);
		if (c->until_ns || c->is_proposed) continue;
		change_free(c, "too many changes wait");
		break;
	}
	return true;
}

bool changes_add(
	struct resolver *r, const struct object_change *change, uint64_t until_ns, resolver_change_fn *done, void *arg)
{
	if (!changes_make_room(r)) return false;
	struct resolver_change *c = mem_zalloc(sizeof *c + change->account.n + change->name.n + change->json.n);
	struct slice *const texts[] = { &c->change.account, &c->change.name, &c->change.json };
	uint8_t *at = c->text;
	c->resolver = r;
	c->change = *change;
	c->until_ns = until_ns;
	c->added_ns = io_now_ns(r->io);
	c->done = done;
	c->arg = arg;
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		if (texts[i]->n) memcpy(at, texts[i]->p, texts[i]->n);
		texts[i]->p = at;
		at += texts[i]->n;
	}
	const struct object *stored =
		r->parts.catalogue ? object_find(r->parts.catalogue, change->kind, change->account, change->name)
				   : NULL;
	c->is_applied =
		stored && slice_eq(stored->json, change->json) && !changes_find(r, change->account, change->name);
	list_push_back(&r->changes, &c->link);
	r->change_count++;
	resolver_wake(r);
	return true;
}

void changes_note_applied(struct resolver *r, const struct object *object)
{
	LIST_EACH (at, &r->changes) {
		struct resolver_change *c = CONTAINER_OF(at, struct resolver_change, link);
		c->is_applied |=
			change_is_of(c, object->account, object->name) && slice_eq(c->change.json, object->json);
	}
}

/* After other errors, such as a lost leadership, the change is proposed again at the next poll. */
static void change_proposal_done(struct object_req *q)
{
	struct resolver_change *c = CONTAINER_OF(q, struct resolver_change, req);
	c->is_proposed = false;
	c->resolver->proposed_count--;
	c->is_applied |= q->result == OK;
	c->is_refused = q->result == ERR_INVALID;
	if (c->is_applied || c->is_refused) resolver_wake(c->resolver);
}

static void change_propose(struct resolver_change *c)
{
	c->is_proposed = true;
	c->resolver->proposed_count++;
	c->req.done = change_proposal_done;
	(c->change.json.n ? object_put : object_delete)(c->resolver->parts.catalogue, &c->change, &c->req);
}

void changes_step(struct resolver *r)
{
	bool leads = r->parts.catalogue && catalogue_is_leader(r->parts.catalogue);
	LIST_EACH_SAFE (at, &r->changes) {
		struct resolver_change *c = CONTAINER_OF(at, struct resolver_change, link);
		if (c->is_proposed) continue;
		if (c->is_applied || c->is_dropped)
			change_free(c, NULL);
		else if (c->is_refused)
			change_free(c, c->req.error.text);
		else if (c->until_ns && io_now_ns(r->io) >= c->until_ns)
			change_free(c, "this node has not stored it in time; see whether the cluster has a leader");
		else if (leads && r->proposed_count < PROPOSALS_MAX)
			change_propose(c);
	}
}

void changes_free(struct resolver *r)
{
	LIST_EACH_SAFE (at, &r->changes)
		change_free(CONTAINER_OF(at, struct resolver_change, link), "the server stops");
}

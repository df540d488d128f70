/* SPDX-License-Identifier: Apache-2.0 */
/* The stored users of cluster_sim. One change at a time is proposed at the catalogue's leader; a number stands for the
 * password. Every node that has applied a confirmed change must agree with the model. A node that was down when a
 * change was confirmed must not check logins before it has that change. */
#include "sim/cluster/cluster_world.h"
#include "thebes/catalogue_users.h"

#define CHANGE_NS SECONDS(3)
enum { NAMES = 3, CHANGES_MAX = 4096 };

struct user_state {
	uint64_t password; /* 0: there is no such user */
	uint64_t added_by; /* stored_user.request_id */
	unsigned account;
	uint64_t rights; /* the number of the change that set them */
};

struct user_call {
	struct catalogue_req req;
	struct user_world *users;
	const struct catalogue *catalogue;
	enum catalogue_user_change kind;
	unsigned name;
	struct user_state wanted;
};

struct user_world {
	struct world *world;
	struct user_state states[NAMES];
	bool is_unknown[NAMES]; /* a change without a result may have taken effect */
	uint64_t index;         /* of the catalogue, when the last change was confirmed */
	uint64_t owed_index[MACHINES_MAX];
	struct user_call calls[CHANGES_MAX], *current;
	size_t call_count;
	uint64_t until_ns;
};

static struct slice user_name(unsigned i) { return slice_of(&"abc"[i], 1); }
static struct slice account_name(unsigned i) { return slice_of(&"AB"[i], 1); }

static struct user_state user_state_at(const struct catalogue *catalogue, unsigned name)
{
	const struct stored_user *u = catalogue_user_find(catalogue, user_name(name));
	if (!u) return (struct user_state) { 0 };
	ASSERT(!u->subscribe.n || slice_eq(u->subscribe, u->stations[STATIONS_READ]));
	ASSERT(!u->id || u->id == le64_get(u->stations[STATIONS_READ].p));
	return (struct user_state) { le64_get(u->hash.p), u->request_id, slice_eq(u->account, account_name(1)),
		u->is_restricted ? le64_get(u->stations[STATIONS_READ].p) : 0 };
}

static bool user_states_differ(struct user_state a, struct user_state b)
{
	return a.password != b.password || a.added_by != b.added_by || a.account != b.account || a.rights != b.rights;
}

static enum err user_model_apply(struct user_state *state, const struct user_call *c)
{
	if (c->kind == CATALOGUE_USER_ADD && state->password) return ERR_EXISTS;
	if (c->kind != CATALOGUE_USER_ADD && (!state->password || state->account != c->wanted.account))
		return ERR_NOT_FOUND;
	if (c->kind == CATALOGUE_USER_PASSWORD)
		state->password = c->wanted.password;
	else if (c->kind == CATALOGUE_USER_RIGHTS)
		state->rights = c->wanted.rights;
	else
		*state = c->kind == CATALOGUE_USER_ADD ? c->wanted : (struct user_state) { 0 };
	return OK;
}

static void user_call_done(struct catalogue_req *r)
{
	struct user_call *c = CONTAINER_OF(r, struct user_call, req);
	struct user_world *uw = c->users;
	if (c != uw->current) return;
	uw->current = NULL;
	if (r->result != OK && r->result != ERR_EXISTS && r->result != ERR_NOT_FOUND) {
		uw->is_unknown[c->name] = true;
		return;
	}
	if (!uw->is_unknown[c->name] && user_model_apply(&uw->states[c->name], c) != r->result)
		world_violated(uw->world, "USERS: change %zu has the result %s", uw->call_count, err_text(r->result));
	for (unsigned i = 0; i < NAMES; i++) {
		if (uw->is_unknown[i]) uw->states[i] = user_state_at(c->catalogue, i);
		uw->is_unknown[i] = false;
	}
	uw->index = catalogue_index(c->catalogue);
	if (r->result == OK) sim_count(uw->world->sim, "user changed");
}

static void user_call_start(struct user_world *uw, struct catalogue *catalogue)
{
	struct sim *sim = uw->world->sim;
	struct user_call *c = uw->current = &uw->calls[uw->call_count++];
	uint8_t hash[8];
	*c = (struct user_call) { .req.done = user_call_done, .users = uw, .catalogue = catalogue };
	c->kind = (enum catalogue_user_change)(CATALOGUE_USER_ADD + sim_below(sim, 4));
	c->name = (unsigned)sim_below(sim, NAMES);
	c->wanted = (struct user_state) { uw->call_count, uw->call_count, sim_chance(sim, PPM / 4), uw->call_count };
	le64_put(hash, c->wanted.password);
	const struct stored_user user = { .name = user_name(c->name),
		.account = account_name(c->wanted.account),
		.hash = slice_of(hash, sizeof hash),
		.stations[STATIONS_READ] = slice_of(hash, sizeof hash),
		.subscribe = uw->call_count % 2 ? slice_of(hash, sizeof hash) : SLICE_NULL,
		.is_restricted = true,
		.request_id = c->wanted.added_by,
		.id = uw->call_count % 3 ? c->wanted.rights : 0 };
	uw->until_ns = sim_now_ns(sim) + CHANGE_NS;
	catalogue_user_change(catalogue, c->kind, &user, &c->req);
}

static void user_node_check(struct user_world *uw, unsigned machine, const struct node *n)
{
	const struct catalogue *catalogue = n->jetstream.catalogue;
	bool is_current = n->auth.stored.state == STORED_USERS_CURRENT;
	if (is_current && catalogue_index(catalogue) < uw->owed_index[machine])
		world_violated(uw->world, "USERS: n%u checks logins without a change from before its start", machine);
	for (unsigned i = 0; i < NAMES && is_current && catalogue_index(catalogue) >= uw->index; i++) {
		bool is_open = uw->is_unknown[i] || (uw->current && uw->current->name == i);
		if (!is_open && user_states_differ(user_state_at(catalogue, i), uw->states[i]))
			world_violated(uw->world, "USERS: n%u differs from the model in user %u", machine, i);
	}
}

struct user_world *user_world_new(struct world *w)
{
	struct user_world *uw = NEW(struct user_world);
	uw->world = w;
	return uw;
}

void user_world_step(struct user_world *uw)
{
	struct world *w = uw->world;
	if (uw->current && sim_now_ns(w->sim) > uw->until_ns) {
		uw->is_unknown[uw->current->name] = true;
		uw->current = NULL;
	}
	bool may_start = !w->is_ending && uw->call_count < CHANGES_MAX && sim_chance(w->sim, PPM / 10);
	for (unsigned i = 0; i < w->machine_count; i++) {
		struct node *n = machine_node(&w->machines[i]);
		if (!n || !n->jetstream.catalogue) {
			uw->owed_index[i] = uw->index;
			continue;
		}
		user_node_check(uw, i, n);
		if (may_start && !uw->current && catalogue_is_leader(n->jetstream.catalogue))
			user_call_start(uw, n->jetstream.catalogue);
	}
}

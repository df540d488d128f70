/* SPDX-License-Identifier: Apache-2.0 */
/* sharing — keeps the rules of each account up to date with the configuration file and with its JWT. Loading the
 * exporter of an import reports that account too, so changed accounts wait in a list. */
#include "sharing_internal.h"

static struct slice party_key(const void *item) { return ((const struct party *)item)->name; }

struct party *party_get(struct sharing *s, struct slice name)
{
	struct party *p = map_get(&s->parties, name);
	if (p) return p;
	uint64_t seed = io_random_u64(s->io);
	p = mem_zalloc(sizeof *p + name.n);
	memcpy(p->text, name.p, name.n);
	p->sharing = s;
	p->name = slice_of(p->text, name.n);
	p->response_sink.ops = &response_sink_ops;
	arena_init(&p->arena, 0);
	map_init(&p->links, seed, link_key);
	map_init(&p->guests, seed, guest_rights_key);
	map_init(&p->responses, seed, response_key);
	list_init(&p->streams);
	list_init(&p->importers);
	list_init(&p->awaited);
	map_put(&s->parties, p);
	return p;
}

static void party_free(struct party *p)
{
	ASSERT(list_is_empty(&p->importers) && p->responses.count == 0 && p->awaited_bytes == 0);
	router_unsubscribe(&p->response_sub);
	party_close_responders(p);
	party_free_mapper(p);
	map_deinit(&p->links);
	map_deinit(&p->guests);
	map_deinit(&p->responses);
	arena_deinit(&p->arena);
	mem_free(p);
}

/* Applies the rules that concern no other account. */
static void party_settle(struct party *p)
{
	party_update_mapper(p);
	party_update_responders(p);
	buf_clear(&p->account->trace.destination);
	if (p->rules.trace_subject.n) buf_append_slice(&p->account->trace.destination, p->rules.trace_subject);
	p->account->trace.percent = (unsigned)p->rules.trace_percent;
}

/* ---- JWTs ---- */

/* auth has checked the rules, and gives no claims if they are invalid. */
static void party_read_jwt(struct party *p)
{
	const struct jwt *claims = account_claims(p->account);
	struct arena old = p->arena;
	struct buf why = { 0 };
	arena_init(&p->arena, 0);
	p->rules = (struct share_rules) { 0 };
	bool is_valid = !claims || share_rules_of_jwt(&p->rules, claims, &p->arena, &why);
	ASSERT(is_valid);
	party_settle(p);
	party_update_links(p);
	arena_deinit(&old);
}

static void sharing_update(struct sharing *s)
{
	if (s->is_updating) return;
	if (s->depth) { /* a link must not change while it delivers */
		io_timer_start(s->io, &s->timer, 0);
		return;
	}
	s->is_updating = true;
	for (struct list *node; (node = list_pop_front(&s->changed)) != NULL;)
		party_read_jwt(CONTAINER_OF(node, struct party, link_by_change));
	s->is_updating = false;
}

static void sharing_timer_fired(struct io_timer *t) { sharing_update(CONTAINER_OF(t, struct sharing, timer)); }

static void sharing_on_account(struct auth_watch *w, struct account *account)
{
	struct sharing *s = CONTAINER_OF(w, struct sharing, watch);
	if (!account->trust || !(account_has_share_rules(account) || map_get(&s->parties, account->name) ||
				       conf_default_domain(s->parts.conf, account->name)))
		return;
	struct party *p = party_get(s, account->name);
	p->account = account;
	if (!list_is_linked(&p->link_by_change)) list_push_back(&s->changed, &p->link_by_change);
	sharing_update(s);
}

/* ---- the file ---- */

static bool party_is_of_file(const struct party *p) { return p->account && !p->account->trust; }

/* All rules are replaced before any link is checked, so that an import which stays is never interrupted. */
void sharing_reload(struct sharing *s)
{
	const struct conf *conf = s->parts.conf;
	struct party *p;
	size_t count = 0;
	ASSERT(s->depth == 0 && !s->is_updating);
	for (size_t at = 0; (p = map_next(&s->parties, &at)) != NULL;)
		if (party_is_of_file(p)) p->rules = (struct share_rules) { 0 };
	for (size_t i = 0; i < conf->account_count; i++) {
		struct account *account = auth_account(s->parts.auth, slice_of_str(conf->accounts[i].name));
		if (share_rules_are_empty(&conf->accounts[i].sharing) &&
			!conf_default_domain(conf, slice_of_str(conf->accounts[i].name)))
			continue;
		if (account->trust) continue;
		p = party_get(s, account->name);
		p->account = account;
		p->rules = conf->accounts[i].sharing;
	}
	struct party **all = mem_alloc((s->parties.count + 1) * sizeof(struct party *));
	for (size_t at = 0; (p = map_next(&s->parties, &at)) != NULL;)
		if (party_is_of_file(p)) all[count++] = p;
	for (size_t i = 0; i < count; i++) party_replace_links(all[i]);
	for (size_t i = 0; i < count; i++) party_check_links(all[i]);
	for (size_t i = 0; i < count; i++) party_settle(all[i]);
	mem_free(all);
}

struct sharing *sharing_new(const struct sharing_parts *parts)
{
	struct sharing *s = NEW(struct sharing);
	*s = (struct sharing) { .parts = *parts,
		.io = parts->auth->io,
		.watch.on_account = sharing_on_account,
		.timer.fire = sharing_timer_fired,
		.idle.ops = &idle_sink_ops };
	prng_init(&s->prng, parts->auth->seed + 1);
	map_init(&s->parties, parts->auth->seed, party_key);
	list_init(&s->changed);
	auth_watch_add(parts->auth, &s->watch);
	sharing_reload(s);
	LIST_EACH (at, &parts->auth->account_list)
		sharing_on_account(&s->watch, CONTAINER_OF(at, struct account, link));
	return s;
}

void sharing_free(struct sharing *s)
{
	struct party *p;
	if (!s) return;
	auth_watch_remove(&s->watch);
	io_timer_stop(s->io, &s->timer);
	for (size_t at = 0; (p = map_next(&s->parties, &at)) != NULL;) party_free_links(p);
	for (size_t at = 0; (p = map_next(&s->parties, &at)) != NULL;) party_free(p);
	map_deinit(&s->parties);
	mem_free(s);
}

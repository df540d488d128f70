/* SPDX-License-Identifier: Apache-2.0 */
/* mapping — replaces the subject of a message that enters an account. A literal source wins; among the others
 * the first that matches. */
#include "sharing_internal.h"

#include "thebes/subject_transform.h"

struct choice {
	struct subject_transform *transform; /* owned */
	uint64_t weight;
};

struct mapping {
	struct sub sub;         /* of the source: leaf nodes send only what this side has interest in */
	struct choice *choices; /* owned: the destinations for this cluster */
	size_t choice_count;
	bool drops_rest; /* the source is one of the destinations, so the remaining weight is not its own */
};

struct mapper {
	struct account_mapper base;
	struct sharing *sharing;
	struct mapping *all; /* owned: those with wildcards first */
	size_t count, wildcard_count;
	struct map literals; /* source -> struct mapping */
};

static struct slice mapping_key(const void *item) { return ((const struct mapping *)item)->sub.subject; }

static const struct mapping *mapper_find(const struct mapper *mapper, struct slice subject)
{
	const struct mapping *m = map_get(&mapper->literals, subject);
	for (size_t i = 0; !m && i < mapper->wildcard_count; i++)
		if (subject_match(mapper->all[i].sub.subject, subject)) m = &mapper->all[i];
	return m;
}

/* Applies a mapping. */
static bool mapper_apply(struct account *account, struct slice subject, struct buf *to)
{
	struct mapper *mapper = CONTAINER_OF(account->mapper, struct mapper, base);
	struct sharing *s = mapper->sharing;
	const struct mapping *m = subject_may_cross(subject) ? mapper_find(mapper, subject) : NULL;
	ASSERT(to->n == 0);
	account->router.stats.work += 1 + mapper->wildcard_count / 4;
	if (!m) return false;
	uint64_t ticket = prng_below(&s->prng, 100);
	size_t at = 0;
	for (; at < m->choice_count && ticket >= m->choices[at].weight; at++) ticket -= m->choices[at].weight;
	if (at == m->choice_count && !m->drops_rest) return false;
	if (at < m->choice_count) (void)subject_transform_apply(m->choices[at].transform, subject, &s->prng, to);
	if (to->n > SUBJECT_BYTES_MAX || !subject_is_valid(buf_slice(to))) buf_clear(to);
	diag_count(s->parts.diag, to->n ? COUNTER_mapped_messages : COUNTER_mapped_messages_dropped);
	return true;
}

/* Destinations for this cluster replace those without a cluster. */
static void mapping_init(struct mapping *m, struct party *p, const struct share_mapping *rule)
{
	const struct conf *conf = p->sharing->parts.conf;
	struct slice own = slice_of_str(conf_cluster_name(conf)), cluster = SLICE_NULL;
	struct buf why = { 0 };
	*m = (struct mapping) { .sub = { .sink = &p->sharing->idle, .is_private = true, .role = SUB_PASSIVE },
		.choices = mem_alloc((rule->destination_count + 1) * sizeof *m->choices) };
	for (size_t i = 0; i < rule->destination_count; i++) {
		if (slice_eq(rule->destinations[i].cluster, own)) cluster = own;
		m->drops_rest |= slice_eq(rule->destinations[i].subject, rule->source);
	}
	for (size_t i = 0; i < rule->destination_count; i++) {
		const struct share_destination *d = &rule->destinations[i];
		if (!slice_eq(d->cluster, cluster)) continue;
		m->choices[m->choice_count++] =
			(struct choice) { subject_transform_new(rule->source, d->subject, &why), (uint64_t)d->weight };
		ASSERT(why.n == 0);
	}
	enum err e = router_subscribe(&p->account->router, &m->sub, rule->source, SLICE_NULL);
	ASSERT(e == OK);
}

static void mapper_add(struct mapper *mapper, struct party *p, const struct share_mapping *rule)
{
	struct buf why = { 0 };
	if (share_mapping_check(rule, &why))
		mapping_init(&mapper->all[mapper->count++], p, rule);
	else
		diag_line(p->sharing->parts.diag, DIAG_WARN,
			"The mapping of \"%.*s\" in account %.*s has no effect: %s", SLICE_FMT(rule->source),
			SLICE_FMT(p->name), buf_str(&why));
	buf_deinit(&why);
}

/* Returns NULL unless the account has a default_js_domain, and no JetStream here. The file's other accounts cannot have both. */
static const char *party_default_domain(const struct party *p)
{
	const struct conf *conf = p->sharing->parts.conf;
	const char *domain = conf_default_domain(conf, p->name);
	const bool has_own = p->account->settings
				     ? p->account->settings->storage.is_enabled
				     : slice_eq_str(p->name, conf->accounts[0].name) && conf->jetstream.enabled &&
					       conf->accounts[0].jetstream.enabled;
	return domain && *domain && !has_own ? domain : NULL;
}

/* Each source, and the end of its destination. */
static const char *const domain_mappings[][2] = { { "$JS.API.>", ">" }, { "$KV.>", "$KV.>" }, { "$OBJ.>", "$OBJ.>" } };

static void mapper_add_domain(struct mapper *mapper, struct party *p, const char *domain)
{
	struct buf to = { 0 };
	for (size_t i = 0; i < COUNT_OF(domain_mappings); i++) {
		buf_clear(&to);
		buf_printf(&to, "$JS.%s.API.%s", domain, domain_mappings[i][1]);
		struct share_destination destination = { .subject = buf_slice(&to), .weight = 100 };
		mapper_add(mapper, p, &(struct share_mapping) { slice_of_str(domain_mappings[i][0]), &destination, 1 });
	}
	buf_deinit(&to);
}

static struct mapper *mapper_new(struct party *p)
{
	struct mapper *mapper = NEW(struct mapper);
	const struct share_mapping *rules = p->rules.mappings;
	size_t count = p->rules.mapping_count;
	*mapper = (struct mapper) { .base.apply = mapper_apply,
		.sharing = p->sharing,
		.all = mem_alloc((count + COUNT_OF(domain_mappings)) * sizeof *mapper->all) };
	map_init(&mapper->literals, p->links.seed, mapping_key);
	for (size_t i = 0; i < count; i++)
		if (!subject_is_literal(rules[i].source)) mapper_add(mapper, p, &rules[i]);
	if (party_default_domain(p)) mapper_add_domain(mapper, p, party_default_domain(p));
	mapper->wildcard_count = mapper->count;
	for (size_t i = 0; i < count; i++)
		if (subject_is_literal(rules[i].source)) mapper_add(mapper, p, &rules[i]);
	for (size_t i = mapper->wildcard_count; i < mapper->count; i++) map_put(&mapper->literals, &mapper->all[i]);
	return mapper;
}

void party_free_mapper(struct party *p)
{
	struct mapper *mapper = p->mapper;
	if (!mapper) return;
	p->account->mapper = NULL;
	p->mapper = NULL;
	map_deinit(&mapper->literals);
	for (struct mapping *m = mapper->all; m < mapper->all + mapper->count; m++) {
		router_unsubscribe(&m->sub);
		for (size_t i = 0; i < m->choice_count; i++) subject_transform_free(m->choices[i].transform);
		mem_free(m->choices);
	}
	mem_free(mapper->all);
	mem_free(mapper);
}

/* The new subs come first, so that leaf nodes see no gap in the interest. */
void party_update_mapper(struct party *p)
{
	struct mapper *fresh = p->rules.mapping_count || party_default_domain(p) ? mapper_new(p) : NULL;
	party_free_mapper(p);
	p->mapper = fresh;
	p->account->mapper = fresh ? &fresh->base : NULL;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the names and filters that consumers and requests in progress have claimed, and checks new requests. */
#include "claims.h"

#include "thebes/stream/memory.h"
#include "thebes/stream/sources.h"
#include "thebes/wire.h"

static struct slice claim_key(const void *item) { return slice_of_str(((const struct claim *)item)->config->name); }

void claims_init(struct consumers *consumers)
{
	struct claims *claims = &consumers->claims;
	claims->filters.seed = claims->coming_filters.seed = consumers->by_name.seed;
	map_init(&claims->by_name, consumers->by_name.seed, claim_key);
	list_init(&claims->all);
}

void claims_deinit(struct consumers *consumers)
{
	struct claims *claims = &consumers->claims;
	ASSERT(claims->by_name.count == 0 && !claims->filters.root && !claims->coming_filters.root);
	map_deinit(&claims->by_name);
}

static bool consumers_are_of_work_queue(const struct consumers *consumers)
{
	return stream_config(consumers->stream)->retention == STREAM_WORKQUEUE;
}

/* Mirrors, sources and local groups read a work queue without taking its messages from the workers. */
static bool config_takes_jobs(const struct consumer_config *config)
{
	return !consumer_serves_source(config) && !config->is_local;
}

static size_t config_pattern_count(const struct consumer_config *config)
{
	return config->filter_count ? config->filter_count : 1;
}

static struct slice config_pattern(const struct consumer_config *config, size_t i)
{
	return config->filter_count ? slice_of_str(config->filters[i]) : SLICE(">");
}

static void config_index_filters(
	const struct consumer_config *config, struct subject_index *index, void *owner, struct indexed_subject **owned)
{
	for (size_t i = 0; config_takes_jobs(config) && i < config_pattern_count(config); i++)
		subject_index_add(index, config_pattern(config, i), owner, owned);
}

/* ---- requests and consumers ---- */

void claim_begin(struct consumers *consumers, struct claim *claim, const struct consumer_config *config)
{
	struct claims *claims = &consumers->claims;
	if (claims_have_name(consumers, slice_of_str(config->name))) return;

	claim->config = config;
	(void)map_put(&claims->by_name, claim);
	list_push_back(&claims->all, &claim->link);
	if (consumers_are_of_work_queue(consumers))
		config_index_filters(config, &claims->coming_filters, claim, &claim->filters);
}

void claim_end(struct consumers *consumers, struct claim *claim)
{
	if (!claim->config) return;
	subject_index_remove(&consumers->claims.coming_filters, &claim->filters);
	list_remove(&claim->link);
	const struct claim *removed = map_del(&consumers->claims.by_name, claim_key(claim));
	ASSERT(removed == claim);
	claim->config = NULL;
}

bool claims_have_name(const struct consumers *consumers, struct slice name)
{
	return map_get(&consumers->claims.by_name, name) != NULL;
}

bool claims_have_interest(void *arg, uint64_t seq, struct slice subject)
{
	const struct consumers *consumers = arg;
	LIST_EACH (node, &consumers->claims.all) {
		const struct consumer_config *config = CONTAINER_OF(node, struct claim, link)->config;
		const bool may_skip = config->deliver_policy == DELIVER_BY_START_TIME || seq < config->opt_start_seq;
		if (config->is_local || may_skip) continue;
		for (size_t i = 0; i < config_pattern_count(config); i++)
			if (subject_match(config_pattern(config, i), subject)) return true;
	}
	return false;
}

void claims_add_consumer(struct consumer *c)
{
	struct claims *claims = &c->set->claims;
	if (claims->has_filters) config_index_filters(&c->config, &claims->filters, c, &c->claimed);
}

void claims_remove_consumer(struct consumer *c) { subject_index_remove(&c->set->claims.filters, &c->claimed); }

/* ---- filters ---- */

/* Only a node that has checked a request needs the index. */
static void claims_index_consumers(struct consumers *consumers)
{
	if (consumers->claims.has_filters) return;
	consumers->claims.has_filters = true;
	LIST_EACH (node, &consumers->by_id) claims_add_consumer(CONTAINER_OF(node, struct consumer, link_by_id));
}

static bool consumer_is_no_rival(void *name, void *consumer)
{
	const struct consumer *c = consumer;
	return c->leader.deleting || strcmp(c->config.name, name) == 0;
}

static bool claim_is_no_rival(void *name, void *claim) { return slice_eq_str(claim_key(claim), name); }

bool claims_check_filters(struct consumers *consumers, const struct consumer_config *config, struct js_error *e)
{
	if (!consumers_are_of_work_queue(consumers) || !config_takes_jobs(config)) return true;
	claims_index_consumers(consumers);

	struct overlap_search existing = { .each = consumer_is_no_rival, .arg = config->name };
	struct overlap_search coming = { .each = claim_is_no_rival, .arg = config->name };
	bool is_unique = true;
	for (size_t i = 0; is_unique && i < config_pattern_count(config); i++) {
		existing.pattern = coming.pattern = config_pattern(config, i);
		is_unique = subject_index_search(&consumers->claims.filters, &existing) &&
			    subject_index_search(&consumers->claims.coming_filters, &coming);
	}
	consumers->account->router.stats.work += existing.visit_count + coming.visit_count;
	return is_unique ||
	       js_error_set(e, config->filter_count ? JS_WORKQUEUE_FILTER_NOT_UNIQUE : JS_WORKQUEUE_NOT_UNIQUE, NULL);
}

/* ---- limits ---- */

/* The consumers of mirrors and sources are counted apart, because a stream cannot know who will copy it. */
enum { SOURCE_CONSUMERS_MAX = 4096 };

/* Returns by how much the requests in progress change the number of consumers of one kind. */
static int64_t claims_count_change(struct consumers *consumers, bool of_sources)
{
	int64_t change = 0;
	LIST_EACH (node, &consumers->claims.all) {
		const struct claim *claim = CONTAINER_OF(node, struct claim, link);
		const struct consumer *there = consumers_find(consumers, claim_key(claim));
		change += (!there || there->leader.deleting) && consumer_serves_source(claim->config) == of_sources;
	}
	consumers->account->router.stats.work += consumers->claims.by_name.count;
	if (consumers->claims.deletion_count == 0) return change;

	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		change -= c->leader.deleting && consumer_serves_source(&c->config) == of_sources;
	}
	consumers->account->router.stats.work += consumers->by_name.count / 4;
	return change;
}

bool claims_check_limits(struct consumers *consumers, const struct consumer_config *config, struct js_error *e)
{
	if (!stream_consumers_may_grow(consumers->stream, e)) return false;

	const bool of_sources = consumer_serves_source(config);
	int64_t max = stream_config(consumers->stream)->max_consumers;
	if (max <= 0 || (consumers->max_consumers > 0 && consumers->max_consumers < max))
		max = consumers->max_consumers;
	if (max <= 0) max = consumers->default_max_consumers;
	if (max > 0 && of_sources) max = SOURCE_CONSUMERS_MAX;
	if (max <= 0 || claims_have_name(consumers, slice_of_str(config->name))) return true;

	const int64_t count =
		(int64_t)(of_sources ? consumers->source_count : consumers->by_name.count - consumers->source_count);
	if (count + (int64_t)consumers->claims.by_name.count < max) return true;
	return count + claims_count_change(consumers, of_sources) < max || js_error_set(e, JS_CONSUMERS_MAX, NULL);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* With retention ack, a message that no consumer needs is dropped, although its producer has a PubAck. A station with
 * `needs_group` drops only what a group has finished:
 *
 *   no group would get a new message                 it is refused (consumers_would_take)
 *   the last group of a stored message is removed    it stays for the next group (consumers_on_has_interest)
 *   the filters of all its groups have changed       each group that skips it makes a dead letter (where.c) */
#include "consumer_internal.h"
#include "queue_groups.h"

bool consumers_need_group(const struct consumers *consumers)
{
	const struct stream_config *config = stream_config(consumers->stream);
	return config->stages.needs_group && config->retention == STREAM_INTEREST;
}

bool consumer_is_group(const struct consumer *c)
{
	return c->config.durable && !c->config.is_local && !c->config.sourcing;
}

/* ---- the groups that would get a message ---- */

struct taker_search {
	const struct stream_msg *msg;
	const struct consumer *except; /* may be NULL */
	uint64_t work;
};

static bool search_passes_over(const struct taker_search *s, const struct consumer *c)
{
	if (c == s->except || c->deleting || !consumer_is_group(c)) return true;
	return s->msg->seq <= c->sent_sseq && consumer_starts_behind(c, s->msg);
}

static bool is_no_unfiltered_taker(struct consumer *c, void *arg)
{
	return search_passes_over(arg, c) || c->where.condition;
}

static bool is_no_filtered_taker(struct consumer *c, void *arg)
{
	struct taker_search *s = arg;
	return search_passes_over(s, c) || !where_may_match(c, s->msg, &s->work);
}

bool consumers_find_taker(
	const struct consumers *consumers, const struct stream_msg *m, const struct consumer *except, uint64_t *work)
{
	struct taker_search s = { m, except, 0 };
	const bool is_found = !interest_each(consumers, m->subject, is_no_unfiltered_taker, &s) ||
			      !interest_each(consumers, m->subject, is_no_filtered_taker, &s);
	*work += s.work;
	return is_found;
}

bool consumers_would_take(const struct consumers *consumers, const struct stream_msg *m, uint64_t *work)
{
	return !consumers_need_group(consumers) || consumers_find_taker(consumers, m, NULL, work);
}

const struct consumer *consumers_first_group(const struct consumers *consumers)
{
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *c = CONTAINER_OF(node, struct consumer, link_by_id);
		if (consumer_is_group(c) && !c->deleting) return c;
	}
	return NULL;
}

/* ---- a sweep ---- */

static bool may_have_passed_over(struct consumer *c, void *arg)
{
	(void)arg;
	return !consumer_is_group(c) || c->where.condition || c->config.deliver_policy != DELIVER_ALL;
}

/* The state of a group does not tell a finished message from one that its filter or its start has left out. */
bool consumers_have_finished(const struct consumers *consumers, struct slice subject)
{
	return !interest_each(consumers, subject, may_have_passed_over, NULL);
}

/* ---- a further group ---- */

void consumers_warn_of_further_group(const struct consumers *consumers, const struct consumer_config *config)
{
	const char *stream = stream_config(consumers->stream)->name;
	const struct consumer *first = consumers_need_group(consumers) ? consumers_first_group(consumers) : NULL;
	const char *partition = strrchr(stream, '$');
	const bool is_plain = config->durable && !config->is_local && !config->sourcing && !strchr(config->name, '~');
	if (!first || !is_plain || (partition && strcmp(partition, "$1") != 0)) return;
	diag_line(consumers->diag, DIAG_WARN,
		"JetStream: the queue %s gets the group %s beside %s. Each group runs every job; if that is a mistake, "
		"remove "
		"it with `thebes group rm`",
		stream, config->name, first->config.name);
}

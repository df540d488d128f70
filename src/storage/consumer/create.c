/* SPDX-License-Identifier: Apache-2.0 */
/* Requests to create, update or reset a consumer: checks the configuration, finds the first sequence to
 * deliver, and proposes the record. */
#include "claims.h"
#include "delivery/delivery.h"
#include "delivery/lifecycle.h"
#include "delivery/where.h"
#include "retention/queue_groups.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "state/records.h"

#include <jansson.h>

#include "thebes/consumer_owned.h"
#include "thebes/create_only.h"
#include "thebes/js_settings.h"
#include "thebes/stream/memory.h"
#include "thebes/stream/sources.h"

struct create {
	struct stream_req stream_req;
	struct stream_time_search time_search;
	struct consumers *set;
	struct consumer_req *req;
	struct create_request request;
	uint64_t start, bound;
	struct seq_set last_per_subject; /* the last message of each subject */
	uint64_t newest;                 /* the highest of them */
	uint32_t id;
	uint32_t updated_id;   /* of the consumer whose update is proposed; 0: none */
	uint32_t replaced_id;  /* of the consumer that is reset; 0: none */
	bool is_rewound;       /* the reset is the repeated request of a mirror or source */
	struct claim claim;    /* if it is valid, and no other request in progress creates this name */
	bool keeps_clients;    /* the reset is not announced as a deletion, and pull requests wait on */
	bool is_sources_last;  /* the last request of a mirror or source for its durable consumer */
	struct list deletions; /* of struct consumer_req.link: they arrived while it was that */
	struct slice *filters; /* owned slices over request.config.filters */
	struct stream_subject_scan walk;
};

static struct create *create_find_sources_last(const struct consumers *consumers, struct slice name)
{
	LIST_EACH (node, &consumers->creates) {
		struct create *w = CONTAINER_OF(node, struct consumer_req, link)->work;
		if (w->is_sources_last && slice_eq_str(name, w->request.config.name)) return w;
	}
	return NULL;
}

static void create_mark_sources_last(struct create *w)
{
	struct create *earlier = create_find_sources_last(w->set, slice_of_str(w->request.config.name));
	if (earlier) earlier->is_sources_last = false;
	w->is_sources_last = true;
}

bool consumers_defer_delete(struct consumers *consumers, struct slice name, struct consumer_req *r)
{
	struct create *w = create_find_sources_last(consumers, name);
	if (w) list_push_back(&w->deletions, &r->link);
	return w != NULL;
}

/* A deletion must not overtake a later request for the consumer: the copy would miss the jobs that end meanwhile. */
static void create_resume_deletions(struct create *w, enum err result)
{
	bool is_wanted = result == OK && w->is_sources_last;
	w->is_sources_last = false;
	for (struct list *l; (l = list_pop_front(&w->deletions)) != NULL;) {
		struct consumer_req *r = CONTAINER_OF(l, struct consumer_req, link);
		if (is_wanted) {
			consumers_delete(w->set, slice_of_str(w->request.config.name), r);
			continue;
		}
		r->result = result;
		(void)js_error_set(&r->error, JS_CONFIG_CHANGED, NULL);
		r->done(r);
	}
}

static void create_end(struct create *w, enum err result)
{
	struct consumer_req *r = w->req;
	struct consumers *consumers = w->set;
	ASSERT(r->work == w);
	r->result = result;
	if (result == OK && r->error.id == JS_OK) {
		r->consumer = consumers_find(consumers, slice_of_str(w->request.config.name));
		if (!r->consumer) (void)js_error_set(&r->error, JS_CONSUMER_NOT_FOUND, NULL);
		bool is_other = w->id && r->consumer && r->consumer->id != w->id;
		if (is_other && !consumer_config_equal(&r->consumer->config, &w->request.config))
			(void)js_error_set(&r->error, JS_CONSUMER_NAME_EXISTS, NULL); /* a concurrent one was first */
	}
	if (r->consumer && r->error.id == JS_OK) {
		consumer_renew(r->consumer);
		r->consumer->count.is_unannounced = true;
	}
	const struct consumer *made =
		w->id && result == OK && r->error.id == JS_OK ? consumer_by_id(consumers, w->id) : NULL;
	if (w->keeps_clients) made = NULL;
	if (made) consumers_advise_action(consumers, "CREATED", "create", made->name);
	if (made && consumer_is_paused(made)) consumer_advise_pause(made);
	list_remove(&r->link);
	claim_end(consumers, &w->claim);
	consumers->claims.reset_count -= w->id && w->replaced_id;
	create_resume_deletions(w, result);
	consumer_config_deinit(&w->request.config);
	mem_free(w->request.stream_name);
	seq_set_deinit(&w->last_per_subject);
	mem_free(w->filters);
	if (w->replaced_id) consumers_sweep(consumers);
	mem_free(w);
	r->work = NULL;
	r->done(r);
}

static void create_applied(struct stream_req *r)
{
	struct create *w = CONTAINER_OF(r, struct create, stream_req);
	create_end(w, r->result);
}

static void create_propose(struct create *w, struct buf *record)
{
	w->stream_req = (struct stream_req) { .done = create_applied };
	enum err e = stream_propose_consumer(
		w->set->stream, buf_slice(record), &w->stream_req); /* NOLINT(clang-analyzer-core.NullDereference) */
	buf_deinit(record);
	if (e == OK) return;
	(void)js_error_set(&w->req->error, e == ERR_NO_SPACE ? JS_STORAGE_RESOURCES : JS_UNAVAILABLE, NULL);
	w->stream_req.done = create_applied;
	stream_sync(w->set->stream, &w->stream_req);
}

static void create_fail(struct create *w)
{
	w->stream_req = (struct stream_req) { .done = create_applied };
	stream_sync(w->set->stream, &w->stream_req); /* NOLINT(clang-analyzer-core.NullDereference) */
}

static bool consumer_is_being_updated(const struct consumer *c, const struct create *except)
{
	LIST_EACH (node, &c->set->creates) {
		const struct create *other = CONTAINER_OF(node, struct consumer_req, link)->work;
		if (other != except && other->updated_id == c->id) return true;
	}
	return false;
}

bool consumers_are_resetting(const struct consumers *consumers, const struct consumer *c)
{
	if (consumers->claims.reset_count == 0) return false;
	LIST_EACH (node, &consumers->creates) {
		const struct create *w = CONTAINER_OF(node, struct consumer_req, link)->work;
		if (w->id && w->replaced_id && (!c || c->id == w->replaced_id)) return true;
	}
	return false;
}

bool consumer_is_requested(const struct consumer *c) { return claims_have_name(c->set, c->name); }

bool consumers_are_changing_subjects(const struct consumers *consumers)
{
	LIST_EACH (node, &consumers->creates) {
		const struct create *w = CONTAINER_OF(node, struct consumer_req, link)->work;
		const struct consumer *old = w->updated_id ? consumer_by_id(consumers, w->updated_id) : NULL;
		if (old && !consumer_has_filters_of(old, &w->request.config)) return true;
	}
	return false;
}

static void config_copy_start(struct consumer_config *to, const struct consumer_config *from)
{
	to->deliver_policy = from->deliver_policy;
	to->opt_start_seq = from->opt_start_seq;
	to->opt_start_time_ns = from->opt_start_time_ns;
	to->opt_start_time = from->opt_start_time;
}

/* Returns true if the consumer has the settings that the reset has copied, whatever its start is. */
static bool reset_is_current(const struct create *w, const struct consumer *old)
{
	if (!old || old->leader.deleting || consumer_is_being_updated(old, w)) return false;
	struct consumer_config now = old->config;
	config_copy_start(&now, &w->request.config);
	return now.pause_until_ns == w->request.config.pause_until_ns &&
	       consumer_config_equal(&now, &w->request.config);
}

/* Proposes the deletion of the old consumer, in the entry that takes the next record too. Returns false with the
 * request's error set. */
static bool reset_propose_delete(struct create *w, size_t create_bytes)
{
	enum { DELETE_BYTES = 8 };
	struct js_error *e = &w->req->error;
	if (!stream_reserve_for_pair(w->set->stream, create_bytes + DELETE_BYTES))
		return js_error_set(e, w->set->leading ? JS_BAD_REQUEST : JS_UNAVAILABLE, NULL);
	struct consumer *old = consumer_by_id(w->set, w->replaced_id);
	bool is_current = w->is_rewound ? old && !old->leader.deleting : reset_is_current(w, old);
	if (!is_current) return js_error_set(e, JS_CONFIG_CHANGED, NULL);
	old->leader.is_rewinding = w->keeps_clients;
	return consumer_propose_delete(old) || js_error_set(e, JS_UNAVAILABLE, NULL);
}

static void create_record(struct create *w)
{
	struct buf b = { 0 };
	int64_t now = io_wall_ns(w->set->io);
	uint32_t id = consumers_new_id(w->set);
	ASSERT(w->id == 0 && w->updated_id == 0);
	record_create(&b, id, now, w->start, &w->request.config, &w->last_per_subject, w->bound);
	if (w->replaced_id && !reset_propose_delete(w, b.n)) {
		buf_deinit(&b);
		create_fail(w);
		return;
	}
	w->id = id;
	w->set->claims.reset_count += w->replaced_id != 0;
	create_propose(w, &b);
}

static void start_time_found(struct stream_time_search *q)
{
	struct create *w = CONTAINER_OF(q, struct create, time_search);
	w->start = q->seq;
	if (q->result == OK)
		create_record(w);
	else
		create_end(w, q->result);
}

static bool add_last_seq(void *arg, struct slice subject, uint64_t count, uint64_t first_hint, uint64_t last_seq)
{
	struct create *w = arg;
	(void)subject;
	(void)first_hint;
	if (count == 0) return true;
	w->newest = u64_max(w->newest, last_seq);
	bool is_asked = w->request.config.deliver_policy == DELIVER_LAST_PER_SUBJECT;
	if (is_asked && last_seq < w->bound)
		seq_set_add(&w->last_per_subject, last_seq); /* else it is delivered as a new message */
	return true;
}

static void create_resolve_last(struct create *w)
{
	if (w->request.config.deliver_policy == DELIVER_LAST)
		w->start = u64_max(u64_min(w->newest ? w->newest : UINT64_MAX, w->bound - 1), 1);
	else
		w->start = w->last_per_subject.count ? seq_set_next(&w->last_per_subject, 0) : w->bound;
	create_record(w);
}

static void last_walked(struct stream_subject_scan *walk)
{
	struct create *w = CONTAINER_OF(walk, struct create, walk);
	if (walk->result == OK)
		create_resolve_last(w);
	else
		create_end(w, walk->result);
}

/* Collects the last message of each subject. Messages that are stored during the scan are at or above `bound`. */
static void create_walk(struct create *w)
{
	const struct consumer_config *config = &w->request.config;
	w->filters = mem_alloc((config->filter_count + 1) * sizeof *w->filters);
	for (size_t i = 0; i < config->filter_count; i++) w->filters[i] = slice_of_str(config->filters[i]);
	w->walk = (struct stream_subject_scan) { .filters = w->filters,
		.filter_count = config->filter_count,
		.each = add_last_seq,
		.arg = w,
		.done = last_walked };
	if (stream_subject_scan_start(w->set->stream, &w->walk)) create_resolve_last(w);
}

/* Sets `start`, the first sequence that may be delivered. */
static void create_resolve(struct create *w)
{
	const struct consumer_config *config = &w->request.config;
	struct stream_state s;
	stream_state(w->set->stream, &s);
	w->bound = u64_min(s.last_seq + 1, u64_max(w->bound, s.first_seq));
	switch (config->deliver_policy) {
	case DELIVER_ALL: w->start = s.first_seq ? s.first_seq : 1; break;
	case DELIVER_NEW: w->start = w->bound; break;
	case DELIVER_BY_START_SEQ:
		w->start = u64_max(config->opt_start_seq, s.first_seq);
		if (config->direct) w->start = u64_min(w->start, w->bound); /* shows a mirror that it is ahead */
		break;                                                      /* may be beyond the end of the stream */
	case DELIVER_BY_START_TIME:
		w->time_search =
			(struct stream_time_search) { .time_ns = config->opt_start_time_ns, .done = start_time_found };
		if (stream_time_search_start(w->set->stream, &w->time_search)) start_time_found(&w->time_search);
		return;
	case DELIVER_LAST:
	case DELIVER_LAST_PER_SUBJECT: create_walk(w); return;
	}
	create_record(w);
}

static void last_known(struct stream_req *r)
{
	struct create *w = CONTAINER_OF(r, struct create, stream_req);
	if (r->result == OK) {
		create_resolve(w);
	} else {
		create_end(w, r->result);
	}
}

/* Deliver policies that start with the last message of subjects first need those sequences. */
static void create_when_known(struct create *w)
{
	const struct consumer_config *config = &w->request.config;
	bool needs_last = config->deliver_policy == DELIVER_LAST || config->deliver_policy == DELIVER_LAST_PER_SUBJECT;
	struct slice filter = config->filter_count == 1 ? slice_of_str(config->filters[0]) : SLICE_NULL;
	if (!needs_last || stream_last_is_known_cached(w->set->stream, filter)) {
		create_resolve(w);
		return;
	}
	w->stream_req = (struct stream_req) { .done = last_known };
	stream_find_last(w->set->stream, filter, &w->stream_req); /* NOLINT(clang-analyzer-core.NullDereference) */
}

static void create_synced(struct stream_req *r)
{
	struct create *w = CONTAINER_OF(r, struct create, stream_req);
	if (r->result == OK) {
		create_when_known(w);
	} else {
		create_end(w, r->result);
	}
}

/* The start may depend on the end of the stream, which includes everything published before the request, and nothing
 * published after it. */
static void create_begin(struct create *w)
{
	w->bound = w->req->next_seq ? w->req->next_seq : stream_inflight_last_seq(w->set->stream) + 1;
	if (w->request.config.deliver_policy == DELIVER_ALL) {
		create_resolve(w);
		return;
	}
	w->stream_req = (struct stream_req) { .done = create_synced };
	stream_sync(w->set->stream, &w->stream_req); /* NOLINT(clang-analyzer-core.NullDereference) */
}

static bool check_names(
	struct create *w, enum consumer_via via, struct slice name, struct slice filter, struct js_error *e)
{
	struct consumer_config *config = &w->request.config;
	const char *stream = stream_config(w->set->stream)->name;
	if (strcmp(w->request.stream_name, stream) != 0) return js_error_set(e, JS_STREAM_NAME_MISMATCH, NULL);
	if (via == CONSUMER_VIA_DURABLE && !config->durable) return js_error_set(e, JS_CONSUMER_DURABLE_NOT_SET, NULL);
	if (via == CONSUMER_VIA_DURABLE && !slice_eq_str(name, config->durable))
		return js_error_set(e, JS_CONSUMER_DURABLE_MISMATCH, NULL);
	if (via != CONSUMER_VIA_EPHEMERAL) { /* the name in the subject replaces any other */
		mem_free(config->name);
		config->name = mem_zalloc(name.n + 1);
		memcpy(config->name, name.p, name.n);
	}
	if (via == CONSUMER_VIA_EPHEMERAL && config->durable)
		return js_error_set(e, JS_CONSUMER_EPHEMERAL_DURABLE_IN_REQUEST, NULL);
	if (via == CONSUMER_VIA_NAMED && config->durable && !slice_eq_str(name, config->durable))
		return js_error_set(e, JS_CONSUMER_DURABLE_MISMATCH, NULL);
	if (via == CONSUMER_VIA_NAMED && filter.n && config->filters_is_list)
		return js_error_set(e, JS_CONSUMER_FILTERS_SUBJECT_API, NULL);
	if (via == CONSUMER_VIA_NAMED && filter.n &&
		(config->filter_count != 1 || !slice_eq_str(filter, config->filters[0])))
		return js_error_set(e, JS_CONSUMER_FILTER_MISMATCH, NULL);
	if (!config->name) {
		config->name = mem_zalloc(9);
		consumer_random_name(w->set->io, config->name, 9);
	}
	if (strlen(config->name) > 255) return js_error_set(e, JS_CONSUMER_NAME_TOO_LONG, "255");
	if (strpbrk(config->name, "/\\")) return js_error_set(e, JS_CONSUMER_NAME_SEPARATORS, NULL);
	if (strpbrk(config->name, " .*>\t\r\n\f")) return js_error_set(e, JS_CONSUMER_BAD_DURABLE, NULL);
	return true;
}

/* Returns the name of a group that exists or is being created; NULL: none. */
static const char *consumers_first_group_name(const struct consumers *consumers)
{
	const struct consumer *first = consumers_first_group(consumers);
	if (first) return first->config.name;
	LIST_EACH (node, &consumers->claims.all) {
		const struct consumer_config *coming = CONTAINER_OF(node, struct claim, link)->config;
		if (consumer_config_is_of_group(coming)) return coming->name;
	}
	return NULL;
}

/* Each group runs every job, so a worker with a mistyped durable name must not add one. */
static bool check_further_group(const struct create *w, struct js_error *e)
{
	const struct consumer_config *config = &w->request.config;
	const struct slice queue = w->req->worker_of;
	if (queue.n == 0 || !consumers_need_group(w->set) || !consumer_config_is_of_group(config)) return true;
	const struct consumer *replaced = consumers_find(w->set, slice_of_str(config->name));
	if (claims_have_name(w->set, slice_of_str(config->name)) ||
		(replaced && consumers_are_resetting(w->set, replaced)))
		return true;

	const char *existing = consumers_first_group_name(w->set);
	return !existing ||
	       js_error_set(e, JS_QUEUE_FURTHER_GROUP,
		       "the queue has the group %.64s: use that name to share its jobs. A second group runs every job "
		       "again; to add one, run `thebes group add %.*s %.100s`",
		       existing, SLICE_FMT(slice_first(queue, 80)), config->name);
}

/* An update in flight is applied before this one, so it counts as a change. */
static bool check_expected(const struct create *w, const struct consumer *old, struct slice json, struct js_error *e)
{
	if (!old || consumer_is_being_updated(old, w)) return js_error_set(e, JS_CONFIG_CHANGED, NULL);
	const struct consumer_config now = consumer_config_in_effect(old);
	return create_request_expects(json, &now, e);
}

void consumers_limit(struct consumers *consumers, int64_t max_consumers, int64_t default_max_consumers,
	int64_t max_ack_pending, int64_t max_request_batch)
{
	consumers->max_request_batch = max_request_batch;
	consumers->max_consumers = max_consumers;
	consumers->default_max_consumers = default_max_consumers;
	consumers->max_ack_pending = max_ack_pending;
}

bool consumers_fit_limits(const struct consumers *consumers, const struct stream_config *next, struct js_error *e)
{
	struct buf names = { 0 };
	int64_t pending = next->consumer_max_ack_pending, threshold = next->consumer_inactive_threshold_ns;
	LIST_EACH (node, &consumers->by_id) {
		const struct consumer *consumer = CONTAINER_OF(node, struct consumer, link_by_id);
		const struct consumer_config *c = &consumer->config;
		bool fits = (pending <= 0 || c->max_ack_pending <= pending) &&
			    (threshold <= 0 || c->inactive_threshold_ns <= threshold);
		if (fits || consumer->leader.deleting || consumer_serves_source(c)) continue;
		buf_printf(&names, "%s%.*s", names.n ? ", " : "", SLICE_FMT(consumer_name(consumer)));
	}
	bool fits = names.n == 0;
	if (!fits)
		(void)js_error_set(e, JS_STREAM_UPDATE, "change to limits violates consumers: %.250s", buf_str(&names));
	buf_deinit(&names);
	return fits;
}

/* A request without a value gets the maximum of the account. */
static bool check_ack_pending(
	const struct consumers *consumers, struct consumer_config *config, bool requested, struct js_error *e)
{
	if (consumers->max_ack_pending <= 0 || config->max_ack_pending <= consumers->max_ack_pending) return true;
	if (requested)
		return js_error_set(e, JS_CONSUMER_ACK_PENDING_LIMIT, "%lld", (long long)consumers->max_ack_pending);
	config->max_ack_pending = consumers->max_ack_pending;
	return true;
}

static bool check_request_batch(const struct consumers *consumers, struct consumer_config *config, struct js_error *e)
{
	if (config->deliver_subject || consumers->max_request_batch <= 0 ||
		(config->max_batch > 0 && config->max_batch <= consumers->max_request_batch))
		return true;
	if (config->max_batch > 0)
		return js_error_set(
			e, JS_CONSUMER_REQUEST_BATCH_LIMIT, "%lld", (long long)consumers->max_request_batch);
	config->max_batch = consumers->max_request_batch;
	return true;
}

static bool check_deliver_subject(
	const struct consumers *consumers, const struct consumer_config *config, struct js_error *e)
{
	const char *to = config->deliver_subject;
	return !to || !account_is_sdk_subject(consumers->account, slice_of_str(to)) ||
	       js_error_set(e, JS_CONSUMER_DELIVER_SUBJECT, NULL);
}

/* Messages must not be redirected while a subscriber receives them. */
static bool check_unbound(const struct consumer *old, const struct consumer_config *config, struct js_error *e)
{
	const char *now = old->config.deliver_subject;
	if (!now || strcmp(now, config->deliver_subject) == 0) return true;
	const struct msg delivery = { .subject = slice_of_str(now), .to = slice_of_str(now) };
	return !router_has_receiver(&old->set->account->router, &delivery) ||
	       js_error_set(e, JS_CONSUMER_NAME_EXISTS, NULL);
}

static bool is_unchanged(const struct consumer *old, const struct consumer_config *config)
{
	const struct consumer_config now = consumer_config_in_effect(old);
	return consumer_config_equal(&now, config);
}

/* The same start in another zone is no conflict for a creation, but an update stores it. */
static bool create_changes(const struct create_request *request, const struct consumer *old)
{
	if (!consumer_config_equal(&old->config, &request->config) || consumer_push_is_suspended(old)) return true;
	return request->action != ACTION_CREATE &&
	       strcmp(old->config.opt_start_time.text, request->config.opt_start_time.text) != 0;
}

static void consumer_log_changed_settings(const struct consumer *old, const struct consumer_config *config)
{
	struct buf changes = { 0 };
	js_settings_changes_print(&changes, old->config.metadata, config->metadata);
	if (changes.n)
		diag_line(old->set->diag, DIAG_INFO, "an update changes settings of consumer %s of stream %s: %s",
			config->name, stream_config(old->set->stream)->name, buf_str(&changes));
	buf_deinit(&changes);
}

/* An update keeps the owner, unless it redirects the messages, or a restricted user selects other ones. Creating a
 * suspended consumer again takes it over. */
static struct slice push_choose_owner(
	const struct consumer *old, const struct consumer_config *config, struct slice sender)
{
	bool is_taken = !old || strcmp(old->config.deliver_subject, config->deliver_subject) != 0 ||
			(sender.n && !consumer_has_filters_of(old, config)) ||
			(consumer_push_is_suspended(old) && consumer_config_equal(&old->config, config));
	return is_taken ? sender : slice_of_str(old->config.owner);
}

/* A mirror or source asks again after any loss. Its durable consumer then starts behind its last ack, or at `asked_seq`
 * (0: none) if the copy was restored from a backup that is older than that ack. */
static void create_rewind(struct create *w, const struct consumer *old, uint64_t asked_seq)
{
	uint64_t cseq, sseq;
	consumer_ack_floor(old, &cseq, &sseq);
	w->start = asked_seq && asked_seq < sseq ? asked_seq : sseq + 1;
	w->replaced_id = old->id;
	w->is_rewound = true;
	create_record(w);
}

static struct create *create_new(struct consumers *consumers, struct consumer_req *r)
{
	struct create *w = NEW(struct create);
	w->set = consumers;
	w->req = r;
	list_init(&w->deletions);
	r->work = w;
	r->consumer = NULL;
	r->reset_seq = 0;
	r->error = (struct js_error) { 0 };
	list_push_back(&consumers->creates, &r->link);
	return w;
}

void consumers_create(struct consumers *consumers, enum consumer_via via, struct slice name, struct slice filter,
	struct slice json, struct consumer_req *r)
{
	struct create *w = create_new(consumers, r);
	struct js_error *e = &r->error;
	struct consumer_config *config = &w->request.config;
	bool good = create_request_parse(&w->request, json, e), requested = config->max_ack_pending != 0;
	if (good && w->request.is_pedantic)
		good = consumer_config_check_pedantic(config, stream_config(consumers->stream), e);
	if (good && w->request.is_pedantic && !config->deliver_subject && config->max_batch == 0 &&
		consumers->max_request_batch > 0)
		good = js_error_set(e, JS_PEDANTIC, "max_request_batch must be set if it's JetStream limits are set");
	good = good && check_names(w, via, name, filter, e) && sourcing_config_check(config, consumers, e);
	if (good) sourcing_config_adapt(config, consumers);
	good = good && flow_acks_config_check(config, e);
	struct consumer *old = good ? consumers_find(consumers, slice_of_str(config->name)) : NULL;
	if (old && w->request.is_conditional && consumers_are_resetting(consumers, old))
		good = js_error_set(e, JS_CONFIG_CHANGED, NULL);
	if (old && old->leader.deleting) old = NULL; /* its deletion is applied before the record of this request */
	good = good && !owned_refuses(old, e);
	good = good && local_config_adapt(config, consumers, old, r->annotation.n > 0, e);
	if (good) js_settings_keep(&config->metadata, old ? old->config.metadata : NULL, json, "config");
	if (good && r->annotation.n == 0) retry_config_adapt(config, consumers, old, json);
	if (good && r->annotation.n == 0) queue_timeout_inherit(config, consumers, old, json);
	good = good && consumer_settings_check_stream(config, consumers->stream, e);
	good = good && check_deliver_subject(consumers, config, e) &&
	       consumer_config_check(config, stream_config(consumers->stream), e) &&
	       check_ack_pending(consumers, config, requested, e) && check_request_batch(consumers, config, e) &&
	       local_config_check(config, e);
	if (good && r->annotation.n) owned_config_adapt(config, consumers, r->annotation);
	bool rewinds = good && old && config->sourcing && config->durable;
	uint64_t asked_seq = config->opt_start_seq;
	if (rewinds) config_copy_start(config, &old->config);
	if (old) config->pause_until_ns = old->config.pause_until_ns; /* only CONSUMER.PAUSE changes it */
	if (good && !old && w->request.action == ACTION_UPDATE) good = js_error_set(e, JS_CONSUMER_MISSING, NULL);
	good = good && where_choose_dialect(consumers, old, config, e);
	if (good && w->request.is_conditional) good = check_expected(w, old, json, e);
	good = good && (old || (check_further_group(w, e) && claims_check_limits(consumers, config, e))) &&
	       claims_check_filters(consumers, config, e);
	if (good && w->request.is_create_only && (old || claims_have_name(consumers, slice_of_str(config->name))))
		good = js_error_set_exists(e, "consumer", slice_of_str(config->name));
	if (good && old && w->request.action == ACTION_CREATE && !is_unchanged(old, config))
		good = js_error_set(e, JS_CONSUMER_EXISTS, NULL);
	const bool may_change_waiting = stream_config(consumers->stream)->stages.by_name.is_on;
	if (good && old)
		good = consumer_config_can_update(&old->config, config, may_change_waiting, e) &&
		       check_unbound(old, config, e);
	if (good && old && consumer_config_memory_bytes(config) > consumer_config_memory_bytes(&old->config))
		good = stream_consumers_may_grow(consumers->stream, e);
	if (good && config->sourcing && config->durable) create_mark_sources_last(w);
	if (good) claim_begin(consumers, &w->claim, config);
	const struct slice owner =
		good && config->deliver_subject ? push_choose_owner(old, config, r->owner) : SLICE_NULL;
	if (owner.n) config->owner = consumer_text(owner);
	const struct slice creator = old ? slice_of_str(old->config.creator) : r->creator;
	if (good && creator.n) config->creator = consumer_text(creator);
	if (good && rewinds) {
		create_rewind(w, old, asked_seq);
	} else if (!good || (old && !create_changes(&w->request, old))) {
		create_fail(w); /* an error, or nothing to do: answered when everything in flight is applied */
	} else if (old) {
		struct buf b = { 0 };
		consumer_log_changed_settings(old, config);
		if (!consumer_has_filters_of(old, config)) consumers_log_now(consumers); /* see where_is_ready */
		w->updated_id = old->id;
		record_update(&b, old->id, config);
		create_propose(w, &b);
	} else {
		consumers_warn_of_further_group(consumers, config);
		create_begin(w);
	}
}

bool consumers_could_own(struct consumers *consumers, struct slice name, struct slice json, struct js_error *e)
{
	struct create w = { .set = consumers };
	struct consumer_config *config = &w.request.config;
	const bool good = create_request_parse(&w.request, json, e) &&
			  check_names(&w, CONSUMER_VIA_NAMED, name, SLICE_NULL, e) &&
			  consumer_config_check(config, stream_config(consumers->stream), e) &&
			  (consumers_find(consumers, name) || claims_check_limits(consumers, config, e)) &&
			  claims_check_filters(consumers, config, e);
	consumer_config_deinit(config);
	mem_free(w.request.stream_name);
	return good;
}

/* ---- reset ---- */

static bool reset_parse_start(struct consumer_config *config, struct slice json, struct js_error *e)
{
	static const char *const policies[] = { [DELIVER_ALL] = "all",
		[DELIVER_NEW] = "new",
		[DELIVER_BY_START_SEQ] = "by_start_sequence",
		[DELIVER_BY_START_TIME] = "by_start_time" };
	struct consumer_config start = { .deliver_policy = DELIVER_LAST };
	struct slice policy = SLICE_NULL;
	const struct js_param params[] = { { "deliver_policy", JS_TEXT, &policy },
		{ "opt_start_seq", JS_U64, &start.opt_start_seq },
		{ "opt_start_time", JS_TIME, &start.opt_start_time_ns } };
	json_t *root = js_json_load(json, e);
	bool good = root && js_json_params(root, params, COUNT_OF(params), e);
	if (good && start.opt_start_time_ns)
		start.opt_start_time = declared_time_of(js_json_get(root, "opt_start_time"));
	for (size_t i = 0; i < COUNT_OF(policies); i++)
		if (policies[i] && slice_eq_str(policy, policies[i])) start.deliver_policy = (enum deliver_policy)i;
	json_decref(root);
	config_copy_start(config, &start);
	return good && (start.deliver_policy != DELIVER_LAST ||
			       js_error_set(e, JS_INVALID_JSON,
				       "deliver_policy must be all, new, by_start_sequence or by_start_time"));
}

/* Copies the settings of the consumer. Returns false with the request's error set. */
static bool reset_take_consumer(struct create *w, struct slice name)
{
	const struct consumer *old = consumers_find(w->set, name);
	if (!old) return js_error_set(&w->req->error, JS_CONSUMER_NOT_FOUND, NULL);
	if (owned_refuses(old, &w->req->error)) return false;
	consumer_config_copy(&w->request.config, &old->config);
	w->replaced_id = old->id;
	return consumer_is_allowed_to(old, w->req->owner) ||
	       js_error_set(&w->req->error, JS_CONSUMER_CREATE,
		       "permissions violation: the user may not create a consumer with this filter or deliver subject");
}

void consumers_reset(struct consumers *consumers, struct slice name, struct slice json, struct consumer_req *r)
{
	struct create *w = create_new(consumers, r);
	struct consumer_config *config = &w->request.config;
	bool good = reset_take_consumer(w, name) && reset_parse_start(config, json, &r->error) &&
		    consumer_config_check(config, stream_config(consumers->stream), &r->error);
	if (good)
		create_begin(w);
	else
		create_fail(w);
}

/* ---- rewind: a reset that keeps the settings ---- */

static void rewind_refuse(struct create *w, const char *why)
{
	(void)js_error_set(&w->req->error, JS_CONSUMER_RESET, "%s", why);
	create_fail(w);
}

static void rewind_record(struct create *w)
{
	ASSERT(w->keeps_clients && !w->is_rewound);
	w->req->reset_seq = w->start;
	create_record(w);
}

static void rewind_time_found(struct stream_time_search *q)
{
	struct create *w = CONTAINER_OF(q, struct create, time_search);
	if (q->result != OK)
		create_end(w, q->result);
	else if (w->start < q->seq)
		rewind_refuse(w, "below start time");
	else
		rewind_record(w);
}

/* The last messages of subjects that are not acknowledged yet remain the only old ones to deliver. */
static void rewind_to_floor(struct create *w, const struct consumer *old)
{
	uint64_t cseq, sseq;
	consumer_ack_floor(old, &cseq, &sseq);
	w->start = sseq + 1;
	w->bound = consumer_first_new_seq(old);
	if (w->start < w->bound) {
		for (uint64_t seq = sseq; (seq = seq_set_next(&old->applied.last_per_subject, seq + 1)) != 0;)
			seq_set_add(&w->last_per_subject, seq);
	}
	rewind_record(w);
}

/* The ack floor includes the acks that arrived before the request. */
static void rewind_synced(struct stream_req *r)
{
	struct create *w = CONTAINER_OF(r, struct create, stream_req);
	const struct consumer_config *config = &w->request.config;
	const struct consumer *old = consumer_by_id(w->set, w->replaced_id);
	if (!old) (void)js_error_set(&w->req->error, JS_CONFIG_CHANGED, NULL);
	/* While a stream is moved, a consumer takes over its old position, whatever its deliver policy. */
	const bool is_bound = r->result == OK && old && !stream_config_is_moving(stream_config(w->set->stream));
	if (r->result != OK || !old) {
		create_end(w, r->result);
	} else if (w->start == 0) {
		rewind_to_floor(w, old);
	} else if (is_bound && config->deliver_policy == DELIVER_BY_START_TIME) {
		w->time_search =
			(struct stream_time_search) { .time_ns = config->opt_start_time_ns, .done = rewind_time_found };
		if (stream_time_search_start(w->set->stream, &w->time_search)) rewind_time_found(&w->time_search);
	} else if (is_bound && config->deliver_policy != DELIVER_ALL &&
		   config->deliver_policy != DELIVER_BY_START_SEQ) {
		rewind_refuse(w, "not allowed");
	} else if (is_bound && w->start < config->opt_start_seq) {
		rewind_refuse(w, "below start seq");
	} else {
		rewind_record(w);
	}
}

void consumers_rewind(struct consumers *consumers, struct slice name, uint64_t seq, struct consumer_req *r)
{
	struct create *w = create_new(consumers, r);
	if (!reset_take_consumer(w, name)) {
		create_fail(w);
		return;
	}
	w->start = u64_min(seq, INT64_MAX);
	w->keeps_clients = true;
	consumer_log(consumers_find(consumers, name));
	w->stream_req = (struct stream_req) { .done = rewind_synced };
	stream_sync(consumers->stream, &w->stream_req);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* All stations of a node: creates them from rows of the catalogue, finds them by account and name, and closes them
 * together. */
#include "station_internal.h"

#include "thebes/consumer_filter.h"
#include "thebes/consumer_queue.h"
#include "thebes/consumer_rate.h"
#include "thebes/consumer_resends.h"
#include "thebes/station_input.h"
#include "thebes/consumer_owned.h"
#include "thebes/internal_streams.h"
#include "thebes/mqtt_store_name.h"
#include "thebes/station_inbox.h"

/* The work of all consumers in one turn, in about nanoseconds. Other events are handled after it. */
enum { TURN_WORK = 4 * 1000 * 1000 };
/* Of each account after that, so that it need not wait behind all stations of another one. */
enum { RESERVE_WORK = 100 * 1000 };
enum { FINISH_MAX_S = 1 }; /* longest wait for the last deliveries to be logged */

static bool station_sends_pubacks(struct sink *sink)
{
	return !station_listed_config(CONTAINER_OF(sink, struct station, sink))->no_ack;
}

static const struct sink_ops station_sink_ops = { .deliver = station_deliver,
	.trace = station_deliver_traced,
	.preview = station_preview,
	.sends_pubacks = station_sends_pubacks };

struct slice station_key(const void *item) { return buf_slice(&((const struct station *)item)->key); }

void station_make_key(struct buf *b, struct slice account, struct slice name)
{
	buf_append_slice(b, account);
	buf_append_byte(b, 0);
	buf_append_slice(b, name);
}

static void next_turn_fire(struct io_timer *t) { (void)t; /* only starts a turn: stations_turn_end does the work */ }

static void finish_fire(struct io_timer *t);

void stations_init(struct stations *t, struct io *io, struct diag *diag, struct auth *auth, struct raft_groups *groups,
	uint64_t self)
{
	*t = (struct stations) { .io = io, .diag = diag, .auth = auth, .groups = groups, .self = self };
	map_init(&t->by_name, io_random_u64(io), station_key);
	map_init(&t->copying, 0, station_key);
	list_init(&t->all);
	list_init(&t->dirty);
	map_init(&t->accounts, 0, station_account_key);
	fair_steps_init(&t->steps, io);
	read_cache_init(&t->read_cache);
	t->limits = station_no_limits;
	t->next_turn.fire = next_turn_fire;
	t->finish_timer.fire = finish_fire;
	pool_init(&t->publishes, sizeof(struct publish), 4096);
	consumer_trash_init(&t->trash, io);
	t->schemas = schema_cache_new();
	prng_init(&t->random, io_random_u64(io));
}

static void unsubscribe(struct station *s)
{
	for (size_t i = 0; i < s->sub_count; i++) router_unsubscribe(&s->subs[i]);
	mem_free(s->subs);
	s->subs = NULL;
	s->sub_count = 0;
	s->name.sub = NULL;
}

/* Without a leader a single node does not subscribe, so that publishers get "no responders" at once and retry. */
static bool can_answer(const struct station *s)
{
	if (s->stations->relay) return !s->is_closing;
	return stream_is_leader(s->stream) || stream_doubt(s->stream);
}

static void subscribe_subjects(struct station *s)
{
	const struct stream_config *c = station_listed_config(s);
	unsubscribe(s);
	s->is_subscribed = can_answer(s);
	if (s->store_account->is_disabled || !s->is_subscribed || c->is_restoring || station_is_inbox(s)) return;
	if (stream_name_is_of_mqtt(station_stream_name(s))) return;
	s->subs = mem_zalloc((c->subject_count + 1) * sizeof *s->subs);
	for (size_t i = 0; i < c->subject_count; i++) {
		s->subs[i].sink = &s->sink;
		s->subs[i].is_private = true;
		s->subs[i].is_of_copy = c->frozen_settings != NULL;
		s->subs[i].is_of_queue = stream_config_is_for_jobs(c) && !c->frozen_settings;
		enum err e =
			router_subscribe(&s->account->router, &s->subs[i], slice_of_str(c->subjects[i]), SLICE_NULL);
		ASSERT(e == OK); /* the configuration was checked before */
		s->sub_count++;
	}
}

static void subscribe(struct station *s)
{
	subscribe_subjects(s);
	station_name_subscribe(s);
	station_creator_subscribe(s);
}

static bool subscribe_one(void *arg, struct station *s)
{
	(void)arg;
	subscribe(s);
	return true;
}

void stations_enable(struct stations *t, const struct account *account, bool on)
{
	bool is_new = !map_get(&t->accounts, account->name);
	struct station_account *a = stations_account(t, account);
	if (a->is_disabled == !on) return;
	a->is_disabled = !on;
	if (!is_new) stations_each(t, account->name, subscribe_one, NULL); /* a new account has no stations */
}

static void station_free(struct station *s)
{
	struct stations *t = s->stations;
	unsubscribe(s);
	station_name_unsubscribe(s);
	station_creator_unsubscribe(s);
	congestion_deinit(&s->congestion);
	station_unlist(s);
	list_remove_if_linked(&s->link_by_dirty);
	list_remove_if_linked(&s->link_by_age);
	station_batches_close(s);
	counters_forget_loaded(s);
	station_schema_close(s, false);
	station_dead_letters_deinit(s);
	station_schedules_deinit(s);
	station_recurring_deinit(s);
	station_copies_deinit(s);
	consumers_free(s->consumers);
	stream_free(s->stream);
	t->last_found = NULL;
	buf_deinit(&s->key);
	buf_deinit(&s->ack);
	mem_free(s);
	t->open_count--;
}

void stations_check_closed(struct stations *t)
{
	if (t->closing && t->open_count == 0 && t->closed) {
		void (*closed)(void *) = t->closed;
		t->closed = NULL;
		closed(t->closed_arg);
	}
}

/* A request later in this turn must be checked against the new configuration. */
static void station_note_config(struct station *s)
{
	if (!s->listing.is_listed || !stream_take_config_changed(s->stream)) return;
	s->has_new_config = true;
	s->stations->change_count++;
	station_list(s);
}

static void stream_applied(void *arg)
{
	station_note_config(arg);
	station_mark_dirty(arg);
}

static bool station_bind_filter(void *arg, struct expr_input *in)
{
	struct station *s = arg;
	expr_input_set_dialect(in, EXPR_DIALECT_STRICT);
	return station_bind_input(s, in) == NULL;
}

static void station_attach(void *user, struct stream *stream)
{
	struct station *s = user;
	struct stations *t = s->stations;
	stream_on_applied(stream, stream_applied, s);
	stream_on_marker(stream, station_store_unanswered, s);
	s->consumers = consumers_open(t->io, t->diag, stream, s->account, stream_applied, s);
	consumers_set_filter_source(s->consumers, station_bind_filter);
	consumers_set_partition_source(s->consumers, station_count_partitions);
	consumers_set_resend_refusal(s->consumers, station_resend_refusal);
	consumers_set_tracer(s->consumers, t->tracer);
	station_limit_consumers(s);
}

static void station_list_sources(struct station *s)
{
	struct stations *t = s->stations;
	bool was_listed = map_del(&t->copying, station_key(s)) != NULL;
	bool is_listed = !s->is_closing && stream_catalogue_config(s->stream)->source_count > 0;
	if (is_listed) (void)map_put(&t->copying, s);
	if ((was_listed || is_listed) && t->on_copying) t->on_copying(t);
}

/* Log lines about the stream's group contain this name, because operators do not know group numbers. */
static void name_group(struct stations *t, const struct catalogue_stream *row)
{
	struct log_group *g = log_group_find(t->groups->log, row->group);
	struct buf name = { 0 };
	buf_printf(&name, "stream %.*s", SLICE_FMT(row->name));
	if (!slice_eq(row->account, AUTH_ACCOUNT_GLOBAL))
		buf_printf(&name, " of account %.*s", SLICE_FMT(row->account));
	if (g) log_group_set_name(g, buf_slice(&name));
	buf_deinit(&name);
}

enum err stations_add(struct stations *t, const struct catalogue_stream *row, bool make)
{
	struct group_member self = { t->self, GROUP_VOTER };
	return stations_add_replica(
		t, row, &(struct station_replica) { STREAM_REPLICA_HERE, make ? &self : NULL, make });
}

enum err stations_add_replica(struct stations *t, const struct catalogue_stream *row, const struct station_replica *how)
{
	struct stream_config config;
	struct js_error why;
	/* A replica in a cluster votes whatever the configuration of its node says about the account. */
	struct account *account = t->relay || t->auth->has_late_accounts ? auth_account_get(t->auth, row->account)
									 : auth_account(t->auth, row->account);
	if (!account || !stream_config_parse(&config, row->config, &why)) {
		diag_line(t->diag, DIAG_ERROR, "stream %.*s is not served: %s", SLICE_FMT(row->name),
			account ? "its configuration cannot be read" : "its account is no longer configured");
		return ERR_NOT_FOUND;
	}
	struct station *s = NEW(struct station);
	*s = (struct station) { .stations = t, .account = account, .sink = { &station_sink_ops }, .group = row->group };
	list_init(&s->publishes);
	station_backpressure_init(s);
	station_dead_letters_init(s);
	s->store_account = stations_account(t, account);
	station_make_key(&s->key, row->account, row->name);
	s->account_n = row->account.n;
	s->members = catalogue_placed_on(&row->placement);
	s->has_lineage = config.stages.has_lineage;
	s->early_acks = early_acks_reason_of(t, &config);
	struct stream_options o = { .io = t->io,
		.diag = t->diag,
		.groups = t->groups,
		.group = row->group,
		.account_hash = hash_bytes(row->account.p, row->account.n, 0),
		.created_ns = row->created_ns,
		.memory = &s->store_account->memory,
		.read_cache = &t->read_cache,
		.share = &s->store_account->share,
		.tier_port = &t->tier_port,
		.user = s,
		.keeps_config = t->config_may_be_old && config.revision == 0,
		.is_internal = stream_is_internal(row->name, slice_of_str(config.description)),
		.put_back = &t->put_back,
		.make_members = how->make_members,
		.make_member_count = how->make_member_count,
		.replica = how->kind,
		.config_is_logged = row->placement.first_count > 0,
		.attach = station_attach };
	t->open_count++;
	name_group(t, row);
	enum err e = stream_open(&o, &config, &s->stream);
	stream_config_deinit(&config);
	if (e != OK) {
		diag_line(t->diag, DIAG_ERROR, "stream %.*s cannot be opened (%s), the others are served",
			SLICE_FMT(row->name), err_text(e));
		station_free(s);
		return e;
	}
	consumers_set_trash(s->consumers, &t->trash); /* not before the replay, during which no timer empties it */
	name_group(t, row);
	station_count(s);
	subscribe(s);
	station_schema_open(s);
	void *old = map_put(&t->by_name, s);
	ASSERT(old == NULL);
	sorted_array_put(&t->in_order, station_key, s);
	sorted_map_put(&t->by_group, s->group, s);
	station_name_note_stream(s);
	t->change_count++;
	list_push_back(&t->all, &s->link_by_age);
	station_list(s);
	station_list_sources(s);
	if (t->relay) station_mark_dirty(s); /* a stream that is read-only has to be announced */
	if (t->on_mqtt_store && stream_name_is_of_mqtt(row->name)) t->on_mqtt_store(t->on_mqtt_store_arg, account);
	return OK;
}

void stations_change(struct stations *t, const struct catalogue_stream *row)
{
	struct station *s = stations_find_any(t, row->account, row->name);
	struct stream_config config;
	struct js_error why;
	if (!s || !stream_config_parse(&config, row->config, &why)) return;
	if (config.frozen_settings && !stream_catalogue_config(s->stream)->frozen_settings)
		consumers_log_now(s->consumers);
	stream_set_catalogue_config(s->stream, &config);
	s->members = catalogue_placed_on(&row->placement);
	s->has_lineage = config.stages.has_lineage;
	s->early_acks = early_acks_reason_of(t, &config);
	stream_config_deinit(&config);
	if (t->relay) subscribe(s);
	station_creator_subscribe(s);
	station_list(s);
	station_list_sources(s);
	station_mark_dirty(s);
}

void stations_set_put_back(struct stations *t, struct put_back put_back)
{
	t->put_back = put_back;
	LIST_EACH (node, &t->all) stream_on_put_back(CONTAINER_OF(node, struct station, link_by_age)->stream);
}

static void station_stream_closed(void *arg)
{
	struct station *s = arg;
	struct stations *t = s->stations;
	ASSERT(list_is_empty(&s->publishes)); /* the stream completed all publishes before it closed */
	station_free(s);
	stations_check_closed(t);
}

static void station_close(struct station *s, bool is_deleted)
{
	s->is_deleted = is_deleted;
	s->is_closing = true;
	congestion_deinit(&s->congestion);
	station_announce(s);
	station_count(s);
	station_growth_set(s, 0);
	(void)map_del(&s->stations->by_name, station_key(s));
	s->stations->last_found = NULL;
	sorted_array_del(&s->stations->in_order, station_key, s);
	if (stations_find_group(s->stations, s->group) == s) sorted_map_del(&s->stations->by_group, s->group);
	station_name_note_stream(s);
	s->stations->change_count++;
	station_unlist(s);
	station_list_sources(s);
	unsubscribe(s);
	station_name_unsubscribe(s);
	station_creator_unsubscribe(s);
	station_batches_close(s);
	counters_forget_loaded(s);
	station_schema_close(s, true);
	consumers_stop(s->consumers, is_deleted);
	stream_close(s->stream, is_deleted, station_stream_closed, s);
}

void stations_remove(struct stations *t, const struct catalogue_stream *row)
{
	struct station *s = stations_find_any(t, row->account, row->name);
	if (s && t->tier_port.removed) t->tier_port.removed(t->tier_port.arg, s);
	if (s) station_close(s, true);
}

void stations_drop(struct stations *t, const struct catalogue_stream *row)
{
	struct station *s = stations_find_any(t, row->account, row->name);
	if (s) station_close(s, false);
}

static void close_all(struct stations *t)
{
	t->closing = true;
	LIST_EACH_SAFE (node, &t->all) {
		struct station *s = CONTAINER_OF(node, struct station, link_by_age);
		if (map_get(&t->by_name, station_key(s)) == s) station_close(s, false);
	}
	stations_check_closed(t);
}

static void finish_fire(struct io_timer *t) { close_all(CONTAINER_OF(t, struct stations, finish_timer)); }

static void station_finished(struct stream_req *r)
{
	struct station *s = CONTAINER_OF(r, struct station, finish);
	struct stations *t = s->stations;
	s->is_finishing = false;
	if (--t->finishing == 0 && !t->closing) io_timer_start(t->io, &t->finish_timer, 0);
}

void stations_close(struct stations *t, void (*closed)(void *arg), void *arg)
{
	io_timer_stop(t->io, &t->next_turn);
	io_timer_stop(t->io, &t->shortage_timer);
	t->closed = closed;
	t->closed_arg = arg;
	LIST_EACH (node, &t->all) {
		struct station *s = CONTAINER_OF(node, struct station, link_by_age);
		if (s->is_closing || !consumers_finish(s->consumers)) continue;
		s->finish = (struct stream_req) { .done = station_finished };
		s->is_finishing = true;
		t->finishing++;
		stream_sync(s->stream, &s->finish);
		stream_turn_end(s->stream);
	}
	io_timer_start(t->io, &t->finish_timer, t->finishing ? SECONDS(FINISH_MAX_S) : 0);
}

void stations_end_pulls(struct stations *t, const struct sink *from)
{
	LIST_EACH (node, &t->all) {
		const struct station *s = CONTAINER_OF(node, struct station, link_by_age);
		if (!s->is_closing) consumers_end_pulls(s->consumers, from);
	}
}

void stations_deinit(struct stations *t)
{
	t->closing = true; /* also after a simulated crash: no job may start */
	io_timer_stop(t->io, &t->next_turn);
	io_timer_stop(t->io, &t->shortage_timer);
	io_timer_stop(t->io, &t->finish_timer);
	LIST_EACH_SAFE (node, &t->all) station_free(CONTAINER_OF(node, struct station, link_by_age));
	map_deinit(&t->by_name);
	sorted_array_deinit(&t->in_order);
	sorted_map_deinit(&t->by_group);
	map_deinit(&t->copying);
	schema_cache_free(t->schemas);
	stations_setbacks_free(t);
	fair_steps_deinit(&t->steps);
	stations_accounts_free(t);
	consumer_trash_deinit(&t->trash);
	pool_deinit(&t->publishes);
	mem_free(t->domain);
}

void station_mark_dirty(struct station *s)
{
	station_usage_invalidate(s);
	if (!list_is_linked(&s->link_by_dirty)) list_push_back(&s->stations->dirty, &s->link_by_dirty);
}

static uint64_t *station_reserve_work(const struct station *s)
{
	struct station_account *a = s->store_account;
	const uint64_t turn_ns = io_turn_start_ns(s->stations->io);
	if (a->reserve_turn_ns != turn_ns) a->reserve_work = RESERVE_WORK;
	a->reserve_turn_ns = turn_ns;
	return &a->reserve_work;
}

/* The journal may have been full when a station proposed its last deliveries. Only its stream proposes them again. */
static void stations_finish_turn_end(struct stations *t)
{
	struct list now;
	list_init(&now);
	list_splice_back(&now, &t->dirty);
	for (struct list *node; (node = list_pop_front(&now)) != NULL;) {
		struct station *s = CONTAINER_OF(node, struct station, link_by_dirty);
		if (s->is_finishing && !s->is_closing) stream_turn_end(s->stream);
	}
}

void stations_turn_end(struct stations *t)
{
	if (t->closed || t->closing) {
		stations_finish_turn_end(t);
		return;
	}

	struct list now, unserved;
	list_init(&now);
	list_init(&unserved);
	if (t->relay) stations_advise(t);
	read_cache_trim(&t->read_cache);
	stations_watch_memory(t);
	list_splice_back(&now, &t->dirty);
	uint64_t work = TURN_WORK;
	bool more = false;
	for (struct list *node; (node = list_pop_front(&now)) != NULL;) {
		struct station *s = CONTAINER_OF(node, struct station, link_by_dirty);
		bool is_served = work > 0;
		station_note_config(s);
		bool has_changed = s->has_new_config;
		s->has_new_config = false;
		if (has_changed || s->is_subscribed != can_answer(s)) subscribe(s);
		if (has_changed) consumers_stream_changed(s->consumers);
		bool wants_more = !station_is_restoring(s) &&
				  consumers_turn_end(s->consumers, is_served ? &work : station_reserve_work(s));
		station_dead_letters_turn_end(s);
		station_schedules_turn_end(s);
		station_recurring_turn_end(s);
		station_copies_turn_end(s);
		station_tombstones_turn_end(s);
		stream_turn_end(s->stream);
		station_count(s);
		station_schema_turn_end(s);
		if (t->relay) station_announce(s);
		if (s->advice.event) wants_more |= station_advise(s, is_served ? &work : station_reserve_work(s));
		more |= wants_more;
		if (!wants_more) continue;
		if (is_served) {
			station_mark_dirty(s);
		} else { /* first in the next turn */
			list_remove_if_linked(&s->link_by_dirty);
			list_push_back(&unserved, &s->link_by_dirty);
		}
	}
	list_splice_back(&unserved, &t->dirty);
	list_splice_back(&t->dirty, &unserved);
	schema_cache_turn_end(t->schemas);
	if (more) io_timer_start(t->io, &t->next_turn, 0);
}

/* ---- finding stations ---- */

static __attribute__((noinline)) struct station *stations_look_up(
	const struct stations *t, struct slice account, struct slice name)
{
	uint8_t key[512]; /* no allocation for names of ordinary length */
	size_t n = account.n + 1 + name.n;
	if (n <= sizeof key) {
		if (account.n) memcpy(key, account.p, account.n);
		key[account.n] = 0;
		if (name.n) memcpy(key + account.n + 1, name.p, name.n);
		return map_get(&t->by_name, slice_of(key, n));
	}
	struct buf longer = { 0 };
	station_make_key(&longer, account, name);
	struct station *s = map_get(&t->by_name, buf_slice(&longer));
	buf_deinit(&longer);
	return s;
}

static bool station_has_key(const struct station *s, struct slice account, struct slice name)
{
	const struct slice key = buf_slice(&s->key);
	return key.n == account.n + 1 + name.n && key.p[account.n] == 0 &&
	       slice_eq(slice_from(key, account.n + 1), name) && slice_has_prefix(key, account);
}

/* Acks come in batches, and a request looks up its stream at each step. */
struct station *stations_find_any(const struct stations *t, struct slice account, struct slice name)
{
	if (t->last_found && station_has_key(t->last_found, account, name)) return t->last_found;
	struct station *s = stations_look_up(t, account, name);
	if (s) ((struct stations *)(uintptr_t)t)->last_found = s;
	return s;
}

/* A damaged stream may have lost the end of its restore. It is shown, so that an operator can recover or delete it. */
bool station_is_restoring(const struct station *s)
{
	return stream_config(s->stream)->is_restoring && !stream_doubt(s->stream);
}

uint64_t stations_revision(const struct stations *t, const struct catalogue *catalogue)
{
	return catalogue_index(catalogue) + t->change_count;
}

struct station *stations_find(const struct stations *t, struct slice account, struct slice name)
{
	struct station *s = stations_find_any(t, account, name);
	return s && !station_is_restoring(s) ? s : NULL;
}

struct station *stations_find_group(const struct stations *t, uint64_t group)
{
	return sorted_map_get(&t->by_group, group);
}

/* Goes through a copy, because `each` may open and close stations. */
void stations_each(const struct stations *t, struct slice account, station_each_fn *each, void *arg)
{
	const struct sorted_array all = account.n ? stations_named(t, account, SLICE_NULL) : t->in_order;
	if (all.count == 0) return;

	void **copy = memcpy(mem_alloc(all.count * sizeof *copy), all.items, all.count * sizeof *copy);
	for (size_t i = 0; i < all.count && each(arg, copy[i]); i++) continue;
	mem_free(copy);
}

void station_await_consumer(struct station *s)
{
	if (stream_config(s->stream)->retention != STREAM_INTEREST) return;
	s->awaits_consumer = true;
	diag_line(s->stations->diag, DIAG_WARN,
		"stream %s is in memory and lost its consumers in the restart: messages are refused until there is a "
		"consumer",
		stream_config(s->stream)->name);
}

void station_stop_awaiting_consumer(struct station *s) { s->awaits_consumer = false; }

const struct stream_config *station_listed_config(const struct station *s)
{
	return s->stations->relay ? stream_catalogue_config(s->stream) : stream_config(s->stream);
}

uint64_t station_group(const struct station *s) { return s->group; }
struct stream *station_stream(const struct station *s) { return s->stream; }
struct consumers *station_consumers(const struct station *s) { return s->consumers; }
struct account *station_account(const struct station *s) { return s->account; }
struct slice station_stream_name(const struct station *s) { return slice_from(station_key(s), s->account_n + 1); }

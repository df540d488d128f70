/* SPDX-License-Identifier: Apache-2.0 */
/* jsz — the streams and consumers that have a replica on this node, under nats-server's names. The report is three nested
 * lists, and each step prints one entry. Names are kept between steps; an entry that is gone by then is left out. */
#include "report.h"

#include <stdlib.h>

#include "thebes/api_request.h"
#include "thebes/js_settings.h"
#include "thebes/mirror.h"
#include "thebes/nats_version.h"
#include "thebes/station_index.h"

/* ---- the node ---- */

static const char *member_name(const struct monitor *m, uint64_t id)
{
	const struct catalogue_members *members = catalogue_members(m->store.catalogue);
	for (unsigned i = 0; id && i < members->count; i++)
		if (members->at[i].id == id) return members->at[i].name;
	return NULL;
}

static bool node_leads(const struct monitor *m, uint64_t group)
{
	const struct stations *t = m->store.stations;
	return !t->relay || relay_leader(t->relay, group) == t->self;
}

static void put_peer(json_t *o, uint64_t id)
{
	struct buf text = { 0 };
	buf_printf(&text, "%016llx", (unsigned long long)id);
	put_text(o, "peer", buf_slice(&text));
	buf_deinit(&text);
}

static json_t *meta_replica(const struct monitor *m, const struct catalogue_member *member)
{
	const struct peer_node *p = peers_find(m->store.stations->relay->peers, member->id);
	uint64_t applied = catalogue_index(m->store.catalogue);
	json_t *o = json_object();
	put_str(o, "name", member->name);
	json_object_set_new(o, "current", json_boolean(p && p->is_up && p->claims.is_ready));
	put_true(o, "offline", !p || !p->is_up);
	put_u64(o, "active", p ? u64_max(io_now_ns(m->io) - p->heard_ns, 1) : 0);
	if (p && p->claims.catalogue_index < applied) put_u64(o, "lag", applied - p->claims.catalogue_index);
	put_peer(o, member->id);
	return o;
}

/* These requests wait for earlier ones. */
static void meta_put_pending(json_t *o, const struct api *api)
{
	uint64_t count = 0, change_count = 0;
	LIST_EACH (at, &api->postponed) {
		count++;
		change_count += CONTAINER_OF(at, struct api_request, link_by_wait)->row->audit != NULL;
	}
	put_u64(o, "pending", count);
	put_u64(o, "pending_requests", change_count);
	put_u64(o, "pending_infos", count - change_count);
}

/* A checkpoint of the catalogue does what a snapshot does for nats-server. */
static json_t *meta_snapshot(const struct monitor *m)
{
	const struct catalogue_checkpoint c = catalogue_checkpoint(m->store.catalogue);
	json_t *o = json_object();
	put_u64(o, "pending_entries", c.pending_count);
	put_u64(o, "pending_size", c.pending_bytes);
	if (c.wall_ns)
		put_time(o, "last_time", c.wall_ns);
	else
		put_str(o, "last_time", "0001-01-01T00:00:00Z");
	if (c.duration_ns) put_u64(o, "last_duration", c.duration_ns);
	return o;
}

void put_meta_cluster(json_t *to, const char *key, const struct monitor *m)
{
	if (!m->store.membership) return;
	const struct catalogue_members *members = catalogue_members(m->store.catalogue);
	uint64_t leader = relay_leader(m->store.stations->relay, CATALOGUE_GROUP), size = 0;
	json_t *o = json_object(), *replicas = json_array();
	put_str(o, "name", m->conf->cluster.name);
	put_text_if_any(o, "leader", slice_of_str(member_name(m, leader)));
	if (leader) put_peer(o, leader);
	for (unsigned i = 0; i < members->count; i++) {
		if (members->at[i].is_removed) continue;
		size++;
		if (members->at[i].id != m->store.stations->self)
			json_array_append_new(replicas, meta_replica(m, &members->at[i]));
	}
	json_object_set_new(o, "replicas", replicas);
	put_u64(o, "cluster_size", size);
	put_u64(o, "quorum_needed", size / 2 + 1);
	meta_put_pending(o, m->store.api);
	json_object_set_new(o, "snapshot", meta_snapshot(m));
	json_object_set_new(to, key, o);
}

static bool station_has_replica_here(const struct station *s)
{
	return stream_group(station_stream(s)) != NULL && !station_is_restoring(s);
}

static void jsz_put_totals(json_t *o, const struct monitor *m, bool with_leaders)
{
	uint64_t streams = 0, consumers = 0, messages = 0, bytes = 0, led_streams = 0, led_consumers = 0;
	const struct station *s;
	for (size_t at = 0; (s = map_next(&m->store.stations->by_name, &at)) != NULL;) {
		struct stream_state state;
		if (!station_has_replica_here(s)) continue;
		stream_state(station_stream(s), &state);
		streams++;
		consumers += state.consumer_count;
		messages += state.msgs;
		bytes += state.bytes;
		if (!with_leaders || !node_leads(m, station_group(s))) continue;
		led_streams++;
		led_consumers += state.consumer_count;
	}
	put_u64(o, "streams", streams);
	if (led_streams) put_u64(o, "streams_leader", led_streams);
	put_u64(o, "consumers", consumers);
	if (led_consumers) put_u64(o, "consumers_leader", led_consumers);
	put_u64(o, "messages", messages);
	put_u64(o, "bytes", bytes);
	put_u64(o, "total", api_account_count(m->store.api));
}

/* ---- lists of names ---- */

struct name_list {
	struct buf text; /* each name with a NUL */
	size_t at;
};

static void name_list_add(struct name_list *l, struct slice name)
{
	buf_append_slice(&l->text, name);
	buf_append_byte(&l->text, '\0');
}

static bool name_list_next(struct name_list *l, struct slice *name)
{
	if (l->at == l->text.n) return false;
	*name = slice_of_str((const char *)l->text.p + l->at);
	l->at += name->n + 1;
	return true;
}

static void name_list_clear(struct name_list *l)
{
	buf_clear(&l->text);
	l->at = 0;
}

/* ---- the three lists ---- */

struct jsz {
	struct report_rest rest;
	/* TOTALS, ACCOUNTS and NAMES each visit all streams, so they are separate steps. */
	enum { JSZ_TOTALS, JSZ_ACCOUNTS, JSZ_NAMES, JSZ_STREAMS, JSZ_CONSUMERS } level;
	json_t *head; /* owned, or NULL: the members of the node or account that are not printed yet */
	bool with_accounts, with_streams, with_consumers, with_config, with_groups, only_led, only_from_leader;
	bool is_bare; /* one account, without the object of the node around it */
	struct name_list accounts, streams, consumers;
	struct slice account, stream; /* into these lists: the open ones */
};

static struct station *jsz_station(const struct jsz *z, const struct monitor *m)
{
	return m->store.api ? stations_find(m->store.stations, z->account, z->stream) : NULL;
}

static void jsz_print_cluster(struct report *out, const struct monitor *m, const struct station *s)
{
	if (m->store.stations->relay) {
		station_replica_cluster_print(&out->body, s);
		return;
	}
	json_begin_object(&out->body, "cluster");
	json_put_str(&out->body, "leader", m->server_name);
	json_end_object(&out->body);
}

static void jsz_next_consumer(struct jsz *z, const struct monitor *m, struct report *out)
{
	struct slice name;
	const struct station *s = jsz_station(z, m);
	if (!s || !name_list_next(&z->consumers, &name)) {
		report_close(out, NULL);
		z->level = JSZ_STREAMS;
		return;
	}
	struct consumer *c = consumers_find(station_consumers(s), name);
	if (!c) return;
	json_begin_object(&out->body, NULL);
	consumer_state_print(&out->body, c, z->with_config);
	jsz_print_cluster(out, m, s);
	json_end_object(&out->body);
}

static bool jsz_note_consumer(void *list, struct consumer *c)
{
	name_list_add(list, consumer_name(c));
	return true;
}

/* The consumers of a stream are replicated in its group. */
static void jsz_print_consumer_groups(struct buf *b, struct name_list consumers, uint64_t group)
{
	struct slice name;
	json_begin_array(b, "consumer_raft_groups");
	while (name_list_next(&consumers, &name)) {
		json_begin_object(b, NULL);
		json_put_text(b, "name", name);
		json_put_format(b, "raft_group", "S-%llu", (unsigned long long)group);
		json_end_object(b);
	}
	json_end_array(b);
}

static void jsz_print_stream(struct jsz *z, const struct monitor *m, struct station *s, struct report *out)
{
	struct stream *stream = station_stream(s);
	json_begin_object(&out->body, NULL);
	json_put_text(&out->body, "name", z->stream);
	json_put_time(&out->body, "created", stream_created_ns(stream));
	if (z->with_groups && m->store.membership)
		json_put_format(&out->body, "stream_raft_group", "S-%llu", (unsigned long long)station_group(s));
	jsz_print_cluster(out, m, s);
	if (z->with_config) {
		json_key(&out->body, "config");
		stream_config_print_marked(&out->body, station_listed_config(s));
	}
	json_key(&out->body, "state");
	api_state_print(&out->body, stream, true);
	if (node_leads(m, station_group(s))) mirror_info_print(&out->body, m->store.stations, s);
	name_list_clear(&z->consumers);
	if (z->with_consumers) consumers_each(station_consumers(s), jsz_note_consumer, &z->consumers);
	if (z->consumers.text.n == 0) {
		json_end_object(&out->body);
		return;
	}
	if (z->with_groups && m->store.membership)
		jsz_print_consumer_groups(&out->body, z->consumers, station_group(s));
	json_begin_array(&out->body, "consumer_detail");
	z->level = JSZ_CONSUMERS;
}

static void jsz_next_stream(struct jsz *z, const struct monitor *m, struct report *out)
{
	if (!name_list_next(&z->streams, &z->stream)) {
		report_close(out, NULL);
		z->level = JSZ_ACCOUNTS;
		return;
	}
	struct station *s = jsz_station(z, m);
	if (s && station_has_replica_here(s) && (!z->only_led || node_leads(m, station_group(s))))
		jsz_print_stream(z, m, s, out);
}

static int name_compare(const void *a, const void *b)
{
	return slice_cmp(*(const struct slice *)a, *(const struct slice *)b);
}

/* Sorts copies of the names: stations_each is slower, because it compares them inside the stations. */
static void jsz_list_streams(struct jsz *z, const struct monitor *m)
{
	const struct map *all = &m->store.stations->by_name;
	const struct account *account = auth_account(m->auth, z->account);
	struct slice *names = mem_alloc((all->count + 1) * sizeof *names);
	struct name_list copies = { 0 };
	const struct station *s;
	size_t count = 0;
	for (size_t at = 0; (s = map_next(all, &at)) != NULL;)
		if (station_account(s) == account) name_list_add(&copies, station_stream_name(s));
	while (name_list_next(&copies, &names[count])) count++;
	qsort(names, count, sizeof *names, name_compare);
	for (size_t i = 0; i < count; i++) name_list_add(&z->streams, names[i]);
	buf_deinit(&copies.text);
	mem_free(names);
}

static uint64_t jsz_replicated_count(const struct monitor *m, const struct account *account)
{
	const struct station *s;
	uint64_t count = 0;
	for (size_t at = 0; m->store.membership && (s = map_next(&m->store.stations->by_name, &at)) != NULL;)
		count += station_account(s) == account && station_has_replica_here(s) &&
			 station_listed_config(s)->num_replicas > 1;
	return count;
}

/* nats-server reports the limits of an account as reserved. */
static json_t *jsz_account(const struct monitor *m, const struct account *account)
{
	const struct station_limits *limits = stations_limits(m->store.stations, account);
	const struct station_usage usage = stations_usage(m->store.stations, account->name, USAGE_ALL, 0);
	struct api_counts counts;
	json_t *o = json_object();
	(void)api_counts(m->store.api, account, &counts);
	put_text(o, "name", account->name);
	put_text(o, "id", account->name);
	put_u64(o, "memory", usage.memory);
	put_u64(o, "storage", usage.storage);
	put_u64(o, "reserved_memory", (uint64_t)limits->max_memory);
	put_u64(o, "reserved_storage", (uint64_t)limits->max_store);
	put_u64(o, "accounts", 1);
	put_u64(o, "ha_assets", jsz_replicated_count(m, account));
	json_object_set_new(o, "api",
		json_pack("{s:i,s:I,s:I}", "level", JS_API_LEVEL, "total", (json_int_t)counts.total, "errors",
			(json_int_t)counts.errors));
	return o;
}

static bool jsz_next_account(struct jsz *z, const struct monitor *m, struct report *out)
{
	if (!name_list_next(&z->accounts, &z->account)) {
		if (!z->is_bare) report_close(out, NULL);
		return false;
	}
	if (!m->store.api) return true;
	z->head = jsz_account(m, auth_account(m->auth, z->account));
	z->level = JSZ_NAMES;
	return true;
}

/* Prints z->head, and opens the list `key` in it unless that would be empty. Returns true if it is open. */
static bool jsz_print_head(struct jsz *z, const struct name_list *entries, const char *key, struct report *out)
{
	if (entries->text.n)
		report_open(out, z->head, key);
	else
		report_item(out, z->head);
	z->head = NULL;
	return entries->text.n > 0;
}

static bool jsz_step(struct report_rest *rest, const struct monitor *m, struct report *out)
{
	struct jsz *z = CONTAINER_OF(rest, struct jsz, rest);
	switch (z->level) {
	case JSZ_TOTALS:
		if (m->store.api) jsz_put_totals(z->head, m, z->with_groups);
		z->level = JSZ_ACCOUNTS;
		return jsz_print_head(z, &z->accounts, "account_details", out);
	case JSZ_ACCOUNTS: return jsz_next_account(z, m, out);
	case JSZ_NAMES:
		name_list_clear(&z->streams);
		if (z->with_streams && m->store.api) jsz_list_streams(z, m);
		z->level = jsz_print_head(z, &z->streams, "stream_detail", out) ? JSZ_STREAMS : JSZ_ACCOUNTS;
		return true;
	case JSZ_STREAMS: jsz_next_stream(z, m, out); return true;
	case JSZ_CONSUMERS: jsz_next_consumer(z, m, out); return true;
	}
	UNREACHABLE();
}

static void jsz_free(struct report_rest *rest)
{
	struct jsz *z = CONTAINER_OF(rest, struct jsz, rest);
	json_decref(z->head);
	buf_deinit(&z->accounts.text);
	buf_deinit(&z->streams.text);
	buf_deinit(&z->consumers.text);
	mem_free(z);
}

/* ---- the reports ---- */

static bool jsz_parse(struct jsz *z, const json_t *params, struct report *out)
{
	*z = (struct jsz) { .rest = { .step = jsz_step, .free = jsz_free } };
	const struct {
		const char *name;
		bool *to;
	} flags[] = { { "accounts", &z->with_accounts }, { "streams", &z->with_streams },
		{ "consumers", &z->with_consumers }, { "config", &z->with_config }, { "raft", &z->with_groups },
		{ "stream-leader-only", &z->only_led }, { "leader-only", &z->only_from_leader } };
	for (size_t i = 0; i < COUNT_OF(flags); i++)
		if (!report_flag(params, flags[i].name, flags[i].to, out)) return false;
	z->with_streams |= z->with_consumers;
	z->with_accounts |= z->with_streams && json_get_slice(params, "acc").n == 0;
	return true;
}

bool account_has_jetstream(const struct monitor *m, const struct account *a)
{
	struct api_counts counts;
	return a && m->store.api && api_counts(m->store.api, a, &counts);
}

static int account_compare(const void *a, const void *b)
{
	return slice_cmp((*(const struct account *const *)a)->name, (*(const struct account *const *)b)->name);
}

static void jsz_choose_accounts(struct jsz *z, const struct monitor *m, uint64_t offset, uint64_t limit)
{
	const struct account **sorted = mem_alloc(m->auth->accounts.count * sizeof(struct account *));
	size_t count = 0;
	LIST_EACH (at, &m->auth->account_list) {
		const struct account *a = CONTAINER_OF(at, struct account, link);
		if (account_has_jetstream(m, a)) sorted[count++] = a;
	}
	qsort(sorted, count, sizeof(struct account *), account_compare);
	for (uint64_t i = offset; i < count && i - offset < limit; i++) name_list_add(&z->accounts, sorted[i]->name);
	mem_free(sorted);
}

json_t *report_jsz(const struct monitor *m, const json_t *params, struct report *out)
{
	struct jsz z;
	uint64_t offset, limit;
	if (!jsz_parse(&z, params, out) || !report_range(params, &offset, &limit, out)) return NULL;
	if (z.only_from_leader && (!m->store.api || !node_leads(m, CATALOGUE_GROUP))) {
		out->is_for_other_node = true;
		(void)report_refuse(out, 400, "filtered response: not leader");
		return NULL;
	}
	json_t *o = report_head(m);
	put_true(o, "disabled", !m->store.api);
	if (!m->store.api) return o;
	json_object_update_new(o, jetstream_stats(m));
	put_jetstream_settings(o, m);
	put_meta_cluster(o, "meta_cluster", m);
	const struct account *named = auth_account(m->auth, json_get_slice(params, "acc"));
	if (account_has_jetstream(m, named))
		name_list_add(&z.accounts, named->name);
	else if (z.with_accounts)
		jsz_choose_accounts(&z, m, offset, limit);
	z.head = o;
	out->rest = &((struct jsz *)mem_dup(&z, sizeof z))->rest;
	return NULL;
}

json_t *report_account_jsz(const struct monitor *m, const json_t *params, struct report *out)
{
	struct jsz z;
	struct slice name = json_get_slice(params, "acc");
	if (!jsz_parse(&z, params, out)) return NULL;
	if (!account_has_jetstream(m, auth_account(m->auth, name))) {
		(void)report_refuse(out, 400, "account \"%.*s\" not jetstream enabled", SLICE_FMT(name));
		return NULL;
	}
	struct jsz *rest = mem_dup(&z, sizeof z);
	rest->is_bare = true;
	name_list_add(&rest->accounts, name);
	(void)jsz_next_account(rest, m, out); /* now, while JetStream is open: the answer must not be empty */
	out->rest = &rest->rest;
	return NULL;
}

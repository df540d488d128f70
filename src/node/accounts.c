/* SPDX-License-Identifier: Apache-2.0 */
#include "accounts.h"

#include "thebes/log_scrub.h"
#include "thebes/auth_accounts.h"
#include "thebes/hidden_streams.h"
#include "thebes/jwt.h"
#include "thebes/log_place.h"
#include "thebes/memory_streams.h"

static struct slice account_key(const void *item) { return slice_of_str(((const struct conf_account *)item)->name); }

/* Returns the configured accounts by name. Free it with map_deinit. */
static struct map accounts_by_name(const struct conf *conf)
{
	struct map m;
	map_init(&m, 0, account_key);
	for (size_t i = 0; i < conf->account_count; i++) map_put(&m, &conf->accounts[i]);
	return m;
}

/* $G has JetStream by default only if no other account is configured. */
static bool global_has_jetstream(const struct conf *conf)
{
	if (conf->trust.key_count) return false;
	for (size_t i = 0; i < conf->account_count; i++)
		if (!conf->system_account || strcmp(conf->accounts[i].name, conf->system_account) != 0) return false;
	return true;
}

/* Returns the lower limit. A limit that is not positive means unlimited. */
static int64_t limit_min(int64_t a, int64_t b) { return a <= 0 || (b > 0 && b < a) ? b : a; }

/* Returns the account's own limits, if any, combined with those for every account. */
static struct station_limits account_limits(
	const struct conf *conf, const struct conf_account *account, const struct account_settings *settings)
{
	struct station_limits l = station_no_limits;
	if (settings) {
		const struct account_storage *own = &settings->storage;
		l.max_memory = own->max_memory;
		l.max_store = own->max_store;
		l.max_streams = own->max_streams;
		l.max_consumers = own->max_consumers;
		l.max_ack_pending = own->max_ack_pending;
		l.memory_max_stream_bytes = own->memory_max_stream_bytes;
		l.store_max_stream_bytes = own->store_max_stream_bytes;
		l.max_bytes_required = own->max_bytes_required;
		l.refused_replicas = own->refused_replicas;
		l.counts_replicas = own->counts_replicas;
	} else if (account) {
		const struct conf_account_jetstream *own = &account->jetstream;
		l.max_memory = own->max_memory;
		l.max_store = own->max_store;
		l.max_streams = own->max_streams;
		l.max_consumers = own->max_consumers;
		l.max_ack_pending = own->max_ack_pending;
		l.memory_max_stream_bytes = own->memory_max_stream_bytes;
		l.store_max_stream_bytes = own->store_max_stream_bytes;
		l.max_bytes_required = own->max_bytes_required;
	}
	l.max_ack_pending = limit_min(l.max_ack_pending, conf->jetstream.max_ack_pending);
	l.default_max_consumers = conf->jetstream.default_max_consumers;
	l.max_request_batch = conf->jetstream.max_request_batch;
	l.duplicate_window_ns = (int64_t)conf->jetstream.duplicate_window_ns;
	return l;
}

/* `all` has the limits of the account as a whole. */
static struct station_limits tier_limits(
	const struct conf *conf, struct station_limits all, const struct jwt_storage *own)
{
	all.max_memory = own->max_memory;
	all.max_store = own->max_store;
	all.max_streams = own->max_streams;
	all.max_consumers = own->max_consumers;
	all.max_ack_pending = limit_min(limit_min(own->max_ack_pending, conf->jetstream.max_ack_pending), -1);
	all.memory_max_stream_bytes = limit_min(own->memory_max_stream_bytes, -1);
	all.store_max_stream_bytes = limit_min(own->store_max_stream_bytes, -1);
	all.max_bytes_required = own->max_bytes_required;
	return all;
}

/* `own` is the account in the file; NULL if it is not there. */
static void jetstream_limit_account(
	struct jetstream *js, const struct account *account, const struct conf *conf, const struct conf_account *own)
{
	const struct station_limits all = account_limits(conf, own, account->settings);
	const struct jwt *claims = account_claims(account);
	for (size_t i = 0; claims && i < claims->account.tier_count; i++) {
		const struct jwt_storage *tier = &claims->account.tiers[i];
		const struct station_limits l = tier_limits(conf, all, tier);
		if (tier->replicas) stations_limit_tier(&js->stations, account, (unsigned)tier->replicas, &l);
	}
	stations_limit(&js->stations, account, &all);
}

static void jetstream_limit_memory_streams(struct jetstream *js, const struct conf *conf)
{
	const bool is_readable_on_disk = !log_is_on_tmpfs(js->log) && !log_is_encrypted(js->log);
	const bool has_only_memory = conf->jetstream.max_store == 0 && conf->jetstream.max_memory != 0;
	const bool refuses = has_only_memory && is_readable_on_disk;
	if (refuses && !js->stations.refuses_memory_streams)
		diag_line(js->diag, DIAG_WARN,
			"JetStream: this node refuses new memory streams, because " MEMORY_STREAMS_PROBLEM
			": " MEMORY_STREAMS_REMEDY);
	js->stations.refuses_memory_streams = refuses;
}

void jetstream_set_limits(struct jetstream *js, struct auth *auth, const struct conf *conf)
{
	struct account *a;
	struct map by_name = accounts_by_name(conf);
	struct station_limits server = station_no_limits;
	server.max_memory = conf->jetstream.max_memory;
	server.max_store = conf->jetstream.max_store;
	server.batches = (struct batch_limits) { .open_of_stream_max = conf->jetstream.batch.open_of_stream_max,
		.open_max = conf->jetstream.batch.open_max,
		.msgs_max = conf->jetstream.batch.msgs_max,
		.timeout_ns = (int64_t)conf->jetstream.batch.timeout_ns };
	stations_limit(&js->stations, NULL, &server);
	jetstream_limit_memory_streams(js, conf);
	js->stations.forbids_early_acks = !conf->jetstream.allows_early_acks;
	js->stations.acks_async_early = conf->jetstream.acks_async_early;
	for (size_t i = 0; (a = map_next(&auth->accounts, &i)) != NULL;)
		jetstream_limit_account(js, a, conf, map_get(&by_name, a->name));
	map_deinit(&by_name);
}

static void jetstream_enable_account(struct jetstream *js, struct account *a, const struct conf *conf, bool stores)
{
	stores = stores && !a->is_system && !conf->trust.has_own_store;
	stations_enable(&js->stations, a, stores);
	api_open_account(&js->api, a, stores);
}

void jetstream_update_account(struct jetstream *js, struct account *account, const struct conf *conf)
{
	if (js->state != JETSTREAM_OPEN) return;
	jetstream_enable_account(js, account, conf, account->settings->storage.is_enabled);
	jetstream_limit_account(js, account, conf, NULL);
}

static void jetstream_warn_of_hidden_streams(struct jetstream *js)
{
	const uint64_t count = hidden_streams_count(&js->stations, js->catalogue);
	struct buf text = { 0 };
	if (count == 0) return;
	hidden_streams_describe(&text, count);
	diag_line(js->diag, DIAG_WARN, "JetStream: %s", buf_str(&text));
	diag_line(js->diag, DIAG_WARN, "JetStream: to get them back, " HIDDEN_STREAMS_REMEDY);
	buf_deinit(&text);
}

void jetstream_open_accounts(struct jetstream *js, struct auth *auth, const struct conf *conf)
{
	struct map by_name = accounts_by_name(conf);
	struct account *a;
	for (size_t i = 0; (a = map_next(&auth->accounts, &i)) != NULL;) {
		const struct conf_account *c = map_get(&by_name, a->name);
		bool stores = c ? c->jetstream.enabled : a == auth->global && global_has_jetstream(conf);
		jetstream_enable_account(js, a, conf, a->settings ? a->settings->storage.is_enabled : stores);
	}
	map_deinit(&by_name);
	jetstream_warn_of_hidden_streams(js);
}

void jetstream_set_scrub(struct jetstream *js, const struct conf *conf)
{
	log_scrub_configure(js->log, &(struct log_scrub_options) { .is_enabled = conf->scrub.enabled,
					     .repairs = conf->scrub.repair,
					     .rate_bytes = conf->scrub.rate_bytes,
					     .interval_ns = conf->scrub.interval_ns });
}

void jetstream_reload(struct jetstream *js, struct auth *auth, const struct conf *conf)
{
	if (js->state != JETSTREAM_OPEN) return;
	jetstream_open_accounts(js, auth, conf);
	jetstream_set_limits(js, auth, conf);
	jetstream_set_scrub(js, conf);
	api_check_owners(&js->api);
}

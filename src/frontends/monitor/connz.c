/* SPDX-License-Identifier: Apache-2.0 */
/* connz and subsz — connections and their subscriptions, under nats-server's names. Both begin with a list of ids, and look
 * each connection up again when its turn comes.
 *
 *   connz: SELECTING (filters, sort keys) ──sort──> PRINTING <──> LISTING (the subscriptions of one connection) */
#include "system.h"

#include <stdlib.h>

#include "thebes/base/inbox_tokens.h"

enum { SUBS_EACH_STEP = 64 };

struct ranked_client {
	int64_t rank; /* lowest first */
	uint64_t id;
};

struct connection_list {
	struct ranked_client *at; /* owned */
	size_t count;
};

static struct connection_list connection_list_new(const struct clients *s, bool with_open, bool with_closed)
{
	const size_t open_count = clients_connection_count(s);
	struct connection_list l = { mem_alloc((open_count + s->closed_count + 1) * sizeof *l.at), 0 };
	uint64_t *ids = mem_alloc((open_count + 1) * sizeof *ids);
	for (size_t count = with_open ? clients_open_ids(s, ids) : 0; l.count < count; l.count++)
		l.at[l.count] = (struct ranked_client) { 0, ids[l.count] };
	mem_free(ids);
	for (struct list *at = s->closed.next; with_closed && at != &s->closed; at = at->next)
		l.at[l.count++] = (struct ranked_client) { 0, CONTAINER_OF(at, struct client_closed, link)->facts.id };
	return l;
}

static bool account_is_named(const struct account *a, struct slice name)
{
	return name.n == 0 || (a && slice_eq(a->name, name));
}

/* Returns the next subscription of a connection; NULL after the last one, and if the connection has closed. */
static const struct client_sub *sub_next(const struct monitor *m, uint64_t id, size_t *at)
{
	const struct client *c = clients_find(m->clients, id);
	return c && c->state == CLIENT_OPEN ? map_next(&c->subs, at) : NULL;
}

/* Filters see a subject as the report shows it. Otherwise their results would confirm guesses of an inbox's tokens. */
static bool sub_passes(const struct client_sub *cs, bool (*matches)(struct slice, struct slice), struct slice filter)
{
	struct buf room = { 0 };
	const bool passes = matches(inbox_tokens_hide(cs->sub.subject, &room), filter);
	buf_deinit(&room);
	return passes;
}

static json_t *sub_detail(const struct client_sub *cs, uint64_t id)
{
	json_t *o = json_object();
	const struct account *account = CONTAINER_OF(cs->sub.router, struct account, router);
	put_text(o, "account", account->name);
	put_text(o, "account_tag", account_title(account));
	put_text(o, "subject", cs->sub.subject);
	put_text_if_any(o, "qgroup", cs->sub.queue);
	put_text(o, "sid", slice_of(cs->sid, cs->sid_bytes));
	put_u64(o, "msgs", cs->delivered);
	if (cs->max) put_u64(o, "max", cs->max);
	put_u64(o, "cid", id);
	return o;
}

/* ---- connz: options ---- */

enum connz_state { CONNZ_OPEN, CONNZ_CLOSED, CONNZ_ALL };
enum connz_sort {
	BY_CID,
	BY_START,
	BY_SUBS,
	BY_PENDING,
	BY_MSGS_TO,
	BY_MSGS_FROM,
	BY_BYTES_TO,
	BY_BYTES_FROM,
	BY_LAST,
	BY_IDLE,
	BY_UPTIME,
	BY_RTT,
	BY_STOP,
	BY_REASON,
	CONNZ_SORTS
};

struct connz {
	struct report_rest rest;
	enum { CONNZ_SELECTING, CONNZ_PRINTING, CONNZ_LISTING } phase;
	struct slice account, user, subject, mqtt_client; /* filters, borrowed from the parameters */
	uint64_t cid, offset, limit;
	enum connz_state state;
	enum connz_sort sort;
	bool shows_users, shows_subs, shows_details;
	struct connection_list list;
	size_t next, selected_count, printed_count, sub_at;
	int64_t now_wall_ns;
};

static bool connz_parse_state(struct connz *z, const json_t *params, struct report *out)
{
	static const char *const words[] = { "open", "closed", "all", "any" };
	struct slice text = json_get_slice(params, "state");
	size_t i = text.n ? 0 : (size_t)json_integer_value(json_object_get(params, "state"));
	while (text.n && i < COUNT_OF(words) && !slice_eq_nocase(text, slice_of_str(words[i]))) i++;
	z->state = (enum connz_state)size_min(i, CONNZ_ALL);
	return i < COUNT_OF(words) || report_refuse(out, 400, "Error decoding state for %.*s", SLICE_FMT(text));
}

static bool connz_parse_sort(struct connz *z, const json_t *params, struct report *out)
{
	static const char *const words[CONNZ_SORTS] = { "cid", "start", "subs", "pending", "msgs_to", "msgs_from",
		"bytes_to", "bytes_from", "last", "idle", "uptime", "rtt", "stop", "reason" };
	struct slice text = json_get_slice(params, "sort");
	while (text.n && z->sort < CONNZ_SORTS && !slice_eq_str(text, words[z->sort])) z->sort++;
	if (z->sort == CONNZ_SORTS) return report_refuse(out, 400, "invalid sorting option: %.*s", SLICE_FMT(text));
	return z->sort < BY_STOP || z->state == CONNZ_CLOSED ||
	       report_refuse(out, 400, "sort by %s only valid on closed connections", words[z->sort]);
}

static bool connz_parse(struct connz *z, const json_t *params, struct report *out)
{
	z->account = json_get_slice(params, "acc");
	z->user = json_get_slice(params, "user");
	z->mqtt_client = json_get_slice(params, "mqtt_client");
	z->subject = json_get_slice(params, "filter_subject");
	z->shows_details = slice_eq_nocase(json_get_slice(params, "subs"), SLICE("detail"));
	if (slice_eq(z->subject, SLICE(">"))) z->subject = SLICE_NULL;
	if (z->subject.n && !z->account.n)
		return report_refuse(out, 400, "filter by subject only valid with account filtering");
	if (z->subject.n && !subject_is_valid(z->subject))
		return report_refuse(out, 400, "invalid filter subject: %.*s", SLICE_FMT(z->subject));
	return report_flag(params, "auth", &z->shows_users, out) &&
	       (z->shows_details || report_flag(params, "subs", &z->shows_subs, out)) &&
	       report_number(params, "cid", &z->cid, out) && report_range(params, &z->offset, &z->limit, out) &&
	       connz_parse_state(z, params, out) && connz_parse_sort(z, params, out);
}

/* ---- connz: selecting ---- */

/* Returns the place of the reason in the order of their texts. */
static int64_t reason_rank(enum close_reason reason)
{
	int64_t rank = 0;
	for (enum close_reason other = 0; other < CLOSE_REASON_COUNT; other++)
		rank += strcmp(close_reason_text(other), close_reason_text(reason)) < 0;
	return rank;
}

static int64_t connz_rank(const struct connz *z, const struct client_facts *f)
{
	const uint64_t descending[CONNZ_SORTS] = { [BY_SUBS] = f->sub_count,
		[BY_PENDING] = f->pending_bytes,
		[BY_MSGS_TO] = f->out_msgs,
		[BY_MSGS_FROM] = f->in_msgs,
		[BY_BYTES_TO] = f->out_bytes,
		[BY_BYTES_FROM] = f->in_bytes,
		[BY_LAST] = f->last_in_ns,
		[BY_RTT] = f->rtt_ns,
		[BY_STOP] = (uint64_t)f->stop_wall_ns };
	if (z->sort == BY_IDLE) return (int64_t)f->last_in_ns;
	if (z->sort == BY_UPTIME) return (f->stop_wall_ns ? f->stop_wall_ns : z->now_wall_ns) - f->start_wall_ns;
	return z->sort == BY_REASON ? reason_rank(f->reason) : -(int64_t)descending[z->sort];
}

static int ranked_client_compare(const void *one, const void *other)
{
	const struct ranked_client *a = one, *b = other;
	if (a->rank != b->rank) return a->rank < b->rank ? -1 : 1;
	return a->id < b->id ? -1 : a->id > b->id;
}

/* Finds the connection whose turn it is. Returns false if it is gone, or does not pass the filters any more. */
static bool connz_find(const struct connz *z, const struct monitor *m, struct client_facts *f)
{
	uint64_t id = z->list.at[z->next].id;
	return (!z->cid || z->cid == id) && clients_facts(m->clients, id, f) &&
	       (z->state != CONNZ_OPEN || f->reason == CLOSE_NONE) && account_is_named(f->account, z->account) &&
	       (z->user.n == 0 || slice_eq(f->user, z->user)) &&
	       (z->mqtt_client.n == 0 || slice_eq(f->mqtt_client, z->mqtt_client));
}

static void connz_select(struct connz *z, const struct monitor *m)
{
	struct client_facts f;
	bool is_selected = connz_find(z, m, &f);
	for (unsigned i = 0; is_selected && z->subject.n && f.reason == CLOSE_NONE; i++) {
		if (i == SUBS_EACH_STEP) return;
		const struct client_sub *cs = sub_next(m, f.id, &z->sub_at);
		if (cs && sub_passes(cs, subject_overlaps, z->subject)) break;
		is_selected = cs != NULL;
	}
	if (is_selected) z->list.at[z->selected_count++] = (struct ranked_client) { connz_rank(z, &f), f.id };
	z->sub_at = 0;
	z->next++;
}

static void connz_begin_printing(struct connz *z, const struct monitor *m, struct report *out)
{
	json_t *head = report_head(m);
	qsort(z->list.at, z->selected_count, sizeof *z->list.at, ranked_client_compare);
	put_u64(head, "total", z->selected_count);
	put_u64(head, "offset", z->offset);
	put_u64(head, "limit", z->cid ? 1 : z->limit);
	report_open(out, head, "connections");
	z->next = u64_min(z->offset, z->selected_count);
	z->list.count = z->next + u64_min(z->limit, z->selected_count - z->next);
	z->phase = CONNZ_PRINTING;
}

/* ---- connz: printing ---- */

static json_t *connz_connection(const struct connz *z, const struct monitor *m, const struct client_facts *f)
{
	json_t *o =
		json_pack("{s:I,s:s,s:s}", "cid", (json_int_t)f->id, "kind", "Client", "type", client_facts_type(f));
	int64_t now = io_wall_ns(m->io), end = f->stop_wall_ns ? f->stop_wall_ns : now;
	int64_t active = now - (int64_t)(io_now_ns(m->io) - f->last_in_ns);
	put_str(o, "ip", f->peer.host);
	put_i64(o, "port", f->peer.port);
	put_time(o, "start", f->start_wall_ns);
	put_time(o, "last_activity", active);
	if (f->stop_wall_ns) put_time(o, "stop", f->stop_wall_ns);
	put_text_if_any(o, "reason", slice_of_str(close_reason_text(f->reason)));
	if (f->rtt_ns) put_duration(o, "rtt", (int64_t)u64_max(f->rtt_ns / 1000, 1) * 1000);
	put_uptime(o, "uptime", end - f->start_wall_ns);
	put_uptime(o, "idle", end > active ? end - active : 0);
	put_u64(o, "pending_bytes", f->pending_bytes);
	put_u64(o, "in_msgs", f->in_msgs);
	put_u64(o, "out_msgs", f->out_msgs);
	put_u64(o, "in_bytes", f->in_bytes);
	put_u64(o, "out_bytes", f->out_bytes);
	if (f->stalls) put_u64(o, "stalls", f->stalls);
	put_u64(o, "subscriptions", f->sub_count);
	put_text_if_any(o, "name", f->name);
	put_text_if_any(o, "lang", f->lang);
	put_text_if_any(o, "version", f->version);
	put_text_if_any(o, "tls_version", slice_of_str(f->tls_version));
	put_text_if_any(o, "tls_cipher_suite", slice_of_str(f->tls_cipher));
	put_text_if_any(o, "mqtt_client", f->mqtt_client);
	if (!z->shows_users) return o;
	put_text_if_any(o, "authorized_user", f->user);
	if (f->account && f->account != m->auth->global) put_text(o, "account", f->account->name);
	if (f->account) put_text(o, "name_tag", f->account->name);
	return o;
}

static void connz_print(struct connz *z, const struct monitor *m, struct report *out)
{
	struct client_facts f;
	bool is_there = connz_find(z, m, &f);
	z->printed_count += is_there;
	if (is_there && (z->shows_subs || z->shows_details) && f.sub_count && !f.mqtt_protocol &&
		f.reason == CLOSE_NONE) {
		report_open(out, connz_connection(z, m, &f),
			z->shows_details ? "subscriptions_list_detail" : "subscriptions_list");
		z->sub_at = 0;
		z->phase = CONNZ_LISTING;
		return;
	}
	if (is_there) report_item(out, connz_connection(z, m, &f));
	z->next++;
}

static void connz_list(struct connz *z, const struct monitor *m, struct report *out)
{
	struct client_facts f;
	const struct client_sub *cs = connz_find(z, m, &f) ? sub_next(m, f.id, &z->sub_at) : NULL;
	if (cs) {
		report_item(out, z->shows_details ? sub_detail(cs, f.id) : text_to_json(cs->sub.subject));
		return;
	}
	report_close(out, NULL);
	z->next++;
	z->phase = CONNZ_PRINTING;
}

static bool connz_step(struct report_rest *rest, const struct monitor *m, struct report *out)
{
	struct connz *z = CONTAINER_OF(rest, struct connz, rest);
	bool has_next = z->next < z->list.count;
	if (z->phase == CONNZ_LISTING) {
		connz_list(z, m, out);
	} else if (z->phase == CONNZ_SELECTING && has_next) {
		connz_select(z, m);
	} else if (z->phase == CONNZ_SELECTING) {
		connz_begin_printing(z, m, out);
	} else if (has_next) {
		connz_print(z, m, out);
	} else {
		report_close(out, json_pack("{s:I}", "num_connections", (json_int_t)z->printed_count));
		return false;
	}
	return true;
}

static void connz_free(struct report_rest *rest)
{
	struct connz *z = CONTAINER_OF(rest, struct connz, rest);
	mem_free(z->list.at);
	mem_free(z);
}

json_t *report_connz(const struct monitor *m, const json_t *params, struct report *out)
{
	struct connz options = { .rest = { .step = connz_step, .free = connz_free }, .now_wall_ns = io_wall_ns(m->io) };
	if (!connz_parse(&options, params, out)) return NULL;
	struct connz *z = mem_dup(&options, sizeof options);
	z->list = connection_list_new(m->clients, z->state != CONNZ_CLOSED, z->state != CONNZ_OPEN);
	out->rest = &z->rest;
	return NULL;
}

/* ---- subsz ---- */

struct subsz {
	struct report_rest rest;
	struct slice account, test; /* borrowed from the parameters */
	uint64_t offset, limit, total;
	struct connection_list list;
	size_t next, sub_at;
};

static bool subsz_step(struct report_rest *rest, const struct monitor *m, struct report *out)
{
	struct subsz *z = CONTAINER_OF(rest, struct subsz, rest);
	if (z->next == z->list.count) {
		report_close(out, json_pack("{s:I}", "total", (json_int_t)z->total));
		return false;
	}
	uint64_t id = z->list.at[z->next].id;
	for (unsigned i = 0; i < SUBS_EACH_STEP; i++) {
		const struct client_sub *cs = sub_next(m, id, &z->sub_at);
		if (!cs || !account_is_named(CONTAINER_OF(cs->sub.router, struct account, router), z->account)) {
			z->next++;
			z->sub_at = 0;
			break;
		}
		if (z->test.n && !sub_passes(cs, subject_match, z->test)) continue;
		if (z->total >= z->offset && z->total - z->offset < z->limit) report_item(out, sub_detail(cs, id));
		z->total++;
	}
	return true;
}

static void subsz_free(struct report_rest *rest)
{
	struct subsz *z = CONTAINER_OF(rest, struct subsz, rest);
	mem_free(z->list.at);
	mem_free(z);
}

void put_router_stats(json_t *o, const struct monitor *m, struct slice account)
{
	uint64_t subs = 0, added = 0, hits = 0, matches = 0;
	struct router_fanout fanout = { 0 };
	LIST_EACH (at, &m->auth->account_list) {
		const struct account *a = CONTAINER_OF(at, struct account, link);
		if (!a->is_configured || !account_is_named(a, account)) continue;
		subs += a->router.sub_count;
		added += a->router.stats.subs_added;
		router_fanout_add(&a->router, &fanout);
		hits += a->router.stats.cache_hits;
		matches += a->router.stats.cache_hits + a->router.stats.cache_misses;
	}
	put_u64(o, "num_subscriptions", subs);
	put_u64(o, "num_cache", fanout.entry_count);
	put_u64(o, "num_inserts", added);
	put_u64(o, "num_removes", added - subs);
	put_u64(o, "num_matches", matches);
	json_object_set_new(o, "cache_hit_rate", json_real(matches ? (double)hits / (double)matches : 0));
	put_u64(o, "max_fanout", fanout.receivers_max);
	json_object_set_new(o, "avg_fanout",
		json_real(fanout.entry_count ? (double)fanout.receiver_count / (double)fanout.entry_count : 0));
}

json_t *report_subsz(const struct monitor *m, const json_t *params, struct report *out)
{
	struct subsz options = { .rest = { .step = subsz_step, .free = subsz_free },
		.account = json_get_slice(params, "acc"),
		.test = json_get_slice(params, "test") };
	bool is_listed;
	if (!report_flag(params, "subs", &is_listed, out) ||
		!report_range(params, &options.offset, &options.limit, out))
		return NULL;
	if (options.test.n && !subject_is_literal(options.test)) {
		(void)report_refuse(
			out, 400, "invalid test subject, must be valid publish subject: %.*s", SLICE_FMT(options.test));
		return NULL;
	}
	json_t *head = report_head(m);
	put_router_stats(head, m, options.account);
	put_u64(head, "offset", options.offset);
	put_u64(head, "limit", options.limit);
	if (!is_listed) {
		put_u64(head, "total", 0);
		return head;
	}
	struct subsz *z = mem_dup(&options, sizeof options);
	z->list = connection_list_new(m->clients, true, false);
	report_open(out, head, "subscriptions_list");
	out->rest = &z->rest;
	return NULL;
}

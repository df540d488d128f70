/* SPDX-License-Identifier: Apache-2.0 */
/* The requests that change the role of an account. They only change its state; the controller does the rest. */
#include "controller.h"

#include "thebes/nkey.h"

enum {
	LOGIN_BYTES_MAX = 1024,
	CA_BYTES_MAX = 32 * 1024,
	PROMOTION_WAIT_MS = 10 * 1000,
	PROMOTION_WAIT_MAX_MS = 86400 * 1000
};
enum { CREDENTIALS_BYTES_MAX = 16 * 1024 };
#define EPOCH_MAX ((uint64_t)1 << 52)

static uint64_t region_new_id(const struct region_request *q)
{
	return region_json_digest(io_random_u64(q->regions->stations->io));
}

/* `kinds` has a letter for the type of each key: s, i, b or a. A misspelt member must not be ignored. */
static bool body_check(json_t *body, const char *const *keys, const char *kinds, struct js_error *e)
{
	const char *key;
	json_t *v;
	json_object_foreach(body, key, v)
	{
		char kind = json_is_string(v) ? 's' : json_is_boolean(v) ? 'b' : json_is_array(v) ? 'a' : '?';
		size_t i = 0;
		if (json_is_integer(v) && json_integer_value(v) >= 0) kind = 'i';
		while (kinds[i] && strcmp(keys[i], key) != 0) i++;
		if (kinds[i] != kind)
			return js_error_set(e, JS_REGION_REFUSED, "the member %.40s is unknown or invalid", key);
	}
	return true;
}

static bool follow_take_text(struct buf *to, json_t *body, const char *key, size_t bytes_max)
{
	struct slice text = json_slice(json_object_get(body, key));
	buf_clear(to);
	buf_append_slice(to, text);
	return text.n <= bytes_max;
}

static bool follow_take_credentials(const struct region_request *q, struct region_state *s, struct js_error *e)
{
	struct slice jwt, seed;
	struct nkey_pair key;
	const bool fits = follow_take_text(&s->credentials, q->body, "credentials", CREDENTIALS_BYTES_MAX);
	if (s->credentials.n == 0) return true;
	if (s->user.n || s->password.n)
		return js_error_set(e, JS_REGION_REFUSED, "credentials exclude user and password");
	creds_parse(buf_slice(&s->credentials), &jwt, &seed);
	if (!fits || !nkey_seed_parse(seed, &key))
		return js_error_set(
			e, JS_REGION_REFUSED, "credentials must be a user's JWT and seed, of at most 16 KiB");
	nkey_pair_wipe(&key);
	return true;
}

/* Stations can only be added: one that is left out would be a copy of nothing. */
bool region_follow(const struct region_request *q, struct region_state *s, struct js_error *e)
{
	static const char *const keys[] = { "url", "user", "password", "ca", "stations", "replicas", "run_as",
		"credentials" };
	const json_t *stations = json_object_get(q->body, "stations");
	if (!body_check(q->body, keys, "ssssaiss", e)) return false;
	if (!follow_take_text(&s->url, q->body, "url", CA_BYTES_MAX) || !leaf_link_urls_are_valid(buf_slice(&s->url)))
		return js_error_set(e, JS_REGION_REFUSED,
			"url must be nats-leaf://HOST:PORT or tls://HOST:PORT, or up to 16 of one kind with commas");
	if (!follow_take_text(&s->user, q->body, "user", LOGIN_BYTES_MAX) ||
		!follow_take_text(&s->password, q->body, "password", LOGIN_BYTES_MAX) ||
		!follow_take_text(&s->ca, q->body, "ca", CA_BYTES_MAX))
		return js_error_set(e, JS_REGION_REFUSED, "user, password or ca is too long");
	if (!follow_take_credentials(q, s, e)) return false;
	if (s->ca.n && !slice_has_prefix(buf_slice(&s->url), SLICE("tls://")))
		return js_error_set(e, JS_REGION_REFUSED, "ca needs a URL with tls://");
	if (s->role == REGION_NONE) buf_clear(&s->stations);
	if (stations && !globs_add(&s->stations, stations))
		return js_error_set(e, JS_REGION_REFUSED,
			"stations has up to %d names of letters, digits, '_', '-', '.' and '*'", REGION_STATIONS_MAX);
	if (s->stations.n == 0) buf_append_str(&s->stations, "*,");
	if (json_object_get(q->body, "replicas")) s->replicas = json_get_count(q->body, "replicas");
	if (s->replicas > (q->regions->membership ? CATALOGUE_REPLICAS_MAX : 1))
		return js_error_set(e, JS_REGION_REFUSED, "replicas is at most 5, and 1 on a single node");
	if (!s->side) s->side = region_new_id(q);
	if (s->role == REGION_PROMOTING) s->role = REGION_FOLLOWING;
	s->is_joining = s->role != REGION_FOLLOWING;
	s->owes_fence = false;
	return !s->is_joining || region_check_empty(q->regions, q->account, s, q->user, e);
}

void region_take_over(struct region_state *s, bool is_unplanned, int64_t contact_ns)
{
	s->owes_fence = is_unplanned && region_role_copies(s->role);
	s->role = REGION_PRIMARY;
	s->epoch++;
	s->fenced_by = 0;
	s->is_joining = false;
	s->is_unplanned = is_unplanned;
	s->contact_ns = (uint64_t)contact_ns;
	if (!s->owes_fence) region_drop_address(s);
}

void region_drop_address(struct region_state *s)
{
	region_wipe_login(s);
	s->url.n = s->user.n = s->password.n = s->credentials.n = s->ca.n = 0;
}

bool region_promote(const struct region_request *q, struct region_state *s, struct js_error *e)
{
	static const char *const keys[] = { "force", "planned", "wait_ms" };
	const struct controller *ctl = region_task_state(q->regions->stations, q->account, SLICE_NULL);
	bool is_forced = json_get_flag(q->body, "force"), is_planned = json_get_flag(q->body, "planned");
	uint64_t wait_ms = u64_min(json_get_count(q->body, "wait_ms"), PROMOTION_WAIT_MAX_MS);
	if (!body_check(q->body, keys, "bbi", e)) return false;
	if (is_forced && is_planned) return js_error_set(e, JS_REGION_REFUSED, "force and planned exclude each other");
	if (s->role == REGION_NONE)
		return js_error_set(e, JS_REGION_REFUSED, "the account is no copy of another region");
	if (s->role == REGION_FENCED && !is_forced)
		return js_error_set(e, JS_REGION_REFUSED,
			"another region has taken over: follow it first. If it is lost, promote this one with --force");
	if (ctl && ctl->contact_wall_ns && s->role != REGION_PRIMARY) s->contact_ns = (uint64_t)ctl->contact_wall_ns;

	if (s->role == REGION_PRIMARY) {
		if (s->is_joining) region_drop_address(s);
		s->is_joining = false;
	} else if (is_forced) {
		region_take_over(s, true, region_role_copies(s->role) ? (int64_t)s->contact_ns : 0);
	} else {
		if (controller_has_outdated_origin(ctl)) return js_error_set(e, JS_REGION_REFUSED, SWITCH_REFUSAL_TEXT);
		s->patience_ms = is_planned ? 0 : wait_ms ? wait_ms : PROMOTION_WAIT_MS;
		if (ctl && !controller_is_connected(ctl) && controller_finds_origin_silent(ctl, s->patience_ms))
			return js_error_set(e, JS_REGION_REFUSED, SILENT_ORIGIN_TEXT);
		s->role = REGION_PROMOTING;
	}
	return true;
}

bool region_forget(const struct region_request *q, struct region_state *s, struct js_error *e)
{
	size_t count;
	struct station **all = region_stations(q->regions->stations, q->account, &count);
	bool is_frozen = region_role_is_frozen(s->role);
	for (size_t i = 0; i < count; i++) is_frozen |= station_is_frozen(all[i]);
	mem_free(all);
	if (is_frozen) return js_error_set(e, JS_REGION_REFUSED, "the account is read-only: promote it first");
	uint64_t revision = s->revision;
	region_state_deinit(s);
	*s = (struct region_state) { .revision = revision };
	return true;
}

/* ---- from the other side ---- */

/* An origin that has lost its store must not make its copy remove everything. */
bool region_check_id(const struct region_request *q, const struct region_state *s, struct js_error *e)
{
	return (s->id && json_get_count(q->body, "id") == s->id) ||
	       js_error_set(e, JS_REGION_REFUSED,
		       "that account is not the one of which this is a copy, or has lost its data; nothing is changed");
}

bool region_greet(const struct region_request *q, struct region_state *s, struct js_error *e)
{
	if (json_get_count(q->body, "id")) return region_check_id(q, s, e);
	if (s->role != REGION_NONE) return true;
	if (s->is_joining) return js_error_set(e, JS_REGION_REFUSED, "that account is about to follow a region itself");
	s->role = REGION_PRIMARY;
	s->id = region_new_id(q);
	s->side = region_new_id(q);
	s->epoch = 1;
	return true;
}

struct stream_search {
	const struct region_request *request;
	bool is_found;
};

static bool stream_search_visit(void *arg, const struct catalogue_stream *row)
{
	struct stream_search *search = arg;
	const json_t *ids = json_object_get(search->request->body, "streams");
	if (!slice_eq(row->account, search->request->account)) return true;
	const uint64_t id = region_stream_id(row);
	for (size_t i = 0; i < size_min(json_array_size(ids), REGION_LISTED_MAX); i++)
		search->is_found |= (uint64_t)json_integer_value(json_array_get(ids, i)) == id;
	return !search->is_found;
}

/* An account that was put back to before its first copy has never had a role, but has a stream that the requester has
 * copied. */
static bool region_is_from_before_copy(const struct region_request *q, const struct region_state *s)
{
	struct stream_search search = { q, false };
	if (s->revision == 0 && json_get_count(q->body, "id") && json_get_count(q->body, "epoch"))
		catalogue_each(q->regions->catalogue, stream_search_visit, &search);
	return search.is_found;
}

/* The answer has the role and the epoch, which show the requester whether it has succeeded. */
bool region_fence(const struct region_request *q, struct region_state *s, struct js_error *e)
{
	uint64_t epoch = json_get_count(q->body, "epoch");
	if (region_is_from_before_copy(q, s)) {
		s->id = json_get_count(q->body, "id");
		s->side = region_new_id(q);
	}
	if (!region_check_id(q, s, e)) return false;
	if (epoch <= s->epoch || region_role_copies(s->role)) return true;

	/* An outdated copy would never drain this region. It would take an error for silence, and switch unplanned. */
	if (json_get_flag(q->body, "awaits_drain") && !json_get_flag(q->body, "has_checked_groups")) {
		regions_note_outdated_copy(q->regions, q->account);
		return true;
	}

	if (epoch > EPOCH_MAX || !globs_add(&s->stations, json_object_get(q->body, "stations")))
		return js_error_set(e, JS_REGION_REFUSED, "the epoch or the stations are invalid");
	s->role = REGION_FENCED;
	s->epoch = epoch;
	s->fenced_by = json_get_count(q->body, "side");
	s->patience_ms = json_get_flag(q->body, "awaits_drain") ? TASK_FINISH_NS / NS_PER_MS : 0;
	s->owes_fence = s->is_unplanned = false;
	if (!s->is_joining) region_drop_address(s);
	return true;
}

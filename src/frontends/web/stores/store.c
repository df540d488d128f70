/* SPDX-License-Identifier: Apache-2.0 */
/* Buckets and object stores as a whole: their names, and the routes that list, create, show and remove them. */
#include "store.h"

#include "thebes/station_requests.h"

enum { STORE_NAME_BYTES_MAX = 200 };
#define BUCKET_DUPLICATE_WINDOW_NS SECONDS(120)

static const struct {
	const char *noun, *parameter, *member, *stream_prefix, *subject_prefix;
} kinds[] = {
	[STORE_BUCKET] = { "bucket", "bucket", "buckets", "KV_", "$KV." },
	[STORE_OBJECTS] = { "object store", "store", "object_stores", "OBJ_", "$O." },
};

const char *store_noun(enum store_kind kind) { return kinds[kind].noun; }

static bool store_name_is_valid(struct slice name)
{
	for (size_t i = 0; i < name.n; i++) {
		uint8_t c = name.p[i], lower = c | 0x20;
		if (!(lower >= 'a' && lower <= 'z') && !(c >= '0' && c <= '9') && c != '_' && c != '-') return false;
	}
	return name.n > 0 && name.n <= STORE_NAME_BYTES_MAX;
}

bool store_set_name(struct store *s, struct slice name)
{
	if (!store_name_is_valid(name)) return false;
	buf_clear(&s->name);
	buf_append_slice(&s->name, name);
	buf_clear(&s->stream);
	buf_printf(&s->stream, "%s%.*s", kinds[s->kind].stream_prefix, SLICE_FMT(name));
	s->lacks_direct_get = false;
	return true;
}

void store_subject_begin(struct store *s, const char *infix)
{
	buf_clear(&s->subject);
	buf_printf(&s->subject, "%s%s%s", kinds[s->kind].subject_prefix, buf_str(&s->name), infix);
}

void store_deinit(void *state)
{
	struct store *s = state;
	buf_deinit(&s->name);
	buf_deinit(&s->stream);
	buf_deinit(&s->subject);
}

static void *store_open_named(
	struct web_call *c, enum store_kind kind, const char *name, size_t state_bytes, void (*deinit)(void *state))
{
	ASSERT(state_bytes >= sizeof(struct store));
	struct store *s = web_state(c, state_bytes, deinit);
	s->call = c;
	s->kind = kind;
	if (store_set_name(s, slice_of_str(name))) return s;
	web_fail(c, 400, "the name of the %s must be at most %d letters, digits, - and _", kinds[kind].noun,
		STORE_NAME_BYTES_MAX);
	return NULL;
}

void *store_open(struct web_call *c, enum store_kind kind, size_t state_bytes, void (*deinit)(void *state))
{
	return store_open_named(c, kind, web_text(c, kinds[kind].parameter), state_bytes, deinit);
}

bool store_fail_answer(struct store *s, json_t *answer)
{
	if (!reply_is_error(answer, JS_STREAM_NOT_FOUND)) return web_fail_answer(s->call, answer);
	web_fail(s->call, 404, "there is no %s %s", kinds[s->kind].noun, buf_str(&s->name));
	return true;
}

/* ---- one store ---- */

static json_t *store_describe(enum store_kind kind, json_t *info)
{
	json_t *store = json_pack("{s:s,s:s,s:I,s:I,s:I,s:I,s:s}", "name",
		reply_text(info, "config.name") + strlen(kinds[kind].stream_prefix), "description",
		reply_text(info, "config.description"), "bytes", reply_number(info, "state.bytes"), "ttl",
		reply_number(info, "config.max_age"), "max_bytes", reply_number(info, "config.max_bytes"), "replicas",
		reply_number(info, "config.num_replicas"), "created", reply_text(info, "created"));
	if (kind == STORE_OBJECTS) {
		reply_set(store, "sealed", json_boolean(reply_flag(info, "config.sealed")));
		return store;
	}
	reply_set(store, "keys", json_integer(reply_number(info, "state.num_subjects")));
	reply_set(store, "values", json_integer(reply_number(info, "state.messages")));
	reply_set(store, "history", json_integer(reply_number(info, "config.max_msgs_per_subject")));
	reply_set(store, "max_value_size", json_integer(reply_number(info, "config.max_msg_size")));
	return store;
}

static void store_answered(struct web_call *c, json_t *answer, size_t tag)
{
	struct store *s = c->state;
	(void)tag;
	if (store_fail_answer(s, answer)) return;
	bool has_info = reply_field(answer, "config") != NULL;
	web_reply(c, has_info ? store_describe(s->kind, answer) : json_pack("{s:b}", "success", true));
}

static void store_ask(struct web_call *c, enum store_kind kind, const char *request)
{
	struct store *s = store_open(c, kind, sizeof *s, store_deinit);
	if (s) web_api_try(c, store_answered, 0, NULL, "STREAM.%s.%s", request, buf_str(&s->stream));
}

void rest_bucket_info(struct web_call *c) { store_ask(c, STORE_BUCKET, "INFO"); }
void rest_bucket_remove(struct web_call *c) { store_ask(c, STORE_BUCKET, "DELETE"); }
void rest_object_store_info(struct web_call *c) { store_ask(c, STORE_OBJECTS, "INFO"); }
void rest_object_store_remove(struct web_call *c) { store_ask(c, STORE_OBJECTS, "DELETE"); }

static void config_take(json_t *config, const char *key, json_t *body, const char *member)
{
	json_t *value = json_object_get(body, member);
	if (value) reply_set(config, key, json_incref(value));
}

static void config_add_subject(json_t *config, struct store *s, const char *infix)
{
	store_subject_begin(s, infix);
	(void)json_array_append_new(json_object_get(config, "subjects"), json_string(buf_str(&s->subject)));
}

/* One that exists keeps its replicas, so that a request can be repeated after the default has changed. */
static unsigned store_default_replicas(const struct web_call *c, const struct store *s)
{
	struct stations *stations = c->parts->monitor->store.stations;
	const struct station *old =
		stations ? stations_find(stations, c->client.account->name, buf_slice(&s->stream)) : NULL;
	return old ? (unsigned)station_listed_config(old)->num_replicas
		   : stations_default_replicas(stations, c->client.account, c->parts->conf);
}

static void store_add(struct web_call *c, enum store_kind kind)
{
	struct store *s = store_open_named(c, kind, reply_text(c->json, "name"), sizeof *s, store_deinit);
	if (!s) return;
	json_t *config = json_pack("{s:s,s:[],s:s,s:b,s:b}", "name", buf_str(&s->stream), "subjects", "discard", "new",
		"allow_rollup_hdrs", true, "allow_direct", true);
	if (kind == STORE_BUCKET) {
		uint64_t ttl_ns = (uint64_t)reply_number(c->json, "ttl");
		uint64_t window_ns = ttl_ns ? u64_min(ttl_ns, BUCKET_DUPLICATE_WINDOW_NS) : BUCKET_DUPLICATE_WINDOW_NS;
		config_add_subject(config, s, ".>");
		reply_set(config, "deny_delete", json_true());
		reply_set(config, "duplicate_window", json_integer((json_int_t)window_ns));
		reply_set(config, "max_msgs_per_subject", json_integer(1));
		config_take(config, "max_msgs_per_subject", c->json, "history");
		config_take(config, "max_msg_size", c->json, "max_value_size");
	} else {
		config_add_subject(config, s, ".C.>");
		config_add_subject(config, s, ".M.>");
	}
	config_take(config, "description", c->json, "description");
	config_take(config, "max_age", c->json, "ttl");
	config_take(config, "max_bytes", c->json, "max_bytes");
	reply_set(config, "num_replicas", json_integer(store_default_replicas(c, s)));
	config_take(config, "num_replicas", c->json, "replicas");
	web_api_try(c, store_answered, 0, config, "STREAM.CREATE.%s", buf_str(&s->stream));
}

void rest_bucket_add(struct web_call *c) { store_add(c, STORE_BUCKET); }
void rest_object_store_add(struct web_call *c) { store_add(c, STORE_OBJECTS); }

/* ---- the list ---- */

struct store_list {
	enum store_kind kind;
	uint64_t names_seen, total;
	size_t waiting; /* requests */
	json_t *page;   /* owned; an element is null until its answer */
};

static void list_deinit(void *state) { json_decref(((struct store_list *)state)->page); }

static void list_end_request(struct web_call *c)
{
	struct store_list *l = c->state;
	ASSERT(l->waiting > 0);
	if (--l->waiting) return;
	for (size_t i = json_array_size(l->page); i-- > 0;) {
		if (!json_is_null(json_array_get(l->page, i))) continue;
		(void)json_array_remove(l->page, i);
		l->total--;
	}
	web_reply(c, json_pack("{s:O,s:I,s:I}", kinds[l->kind].member, l->page, "total", (json_int_t)l->total, "offset",
			     (json_int_t)web_number(c, "offset")));
}

/* A store without a leader, or in doubt, must not hide the others: it is listed with its error. */
static void list_info_answered(struct web_call *c, json_t *info, size_t index)
{
	struct store_list *l = c->state;
	json_t *row = json_array_get(l->page, index);
	if (reply_is_error(info, JS_STREAM_NOT_FOUND))
		(void)json_array_set_new(l->page, index, json_null());
	else if (reply_field(info, "error"))
		reply_set(row, "error", json_string(reply_text(info, "error.description")));
	else
		(void)json_array_set_new(l->page, index, store_describe(l->kind, info));
	list_end_request(c);
}

static void list_consider(struct web_call *c, const char *stream)
{
	struct store_list *l = c->state;
	struct slice prefix = slice_of_str(kinds[l->kind].stream_prefix);
	if (!slice_has_prefix(slice_of_str(stream), prefix)) return;
	const char *name = stream + prefix.n;
	if (!store_name_is_valid(slice_of_str(name)) || !strcasestr(name, web_text(c, "search"))) return;
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.STREAM.INFO.%s", stream);
	bool is_visible = local_may_publish(&c->client, buf_slice(&subject));
	buf_deinit(&subject);
	if (!is_visible) return;
	size_t index = json_array_size(l->page);
	if (l->total++ < web_number(c, "offset") || index == web_number(c, "limit")) return;
	(void)json_array_append_new(l->page, json_pack("{s:s}", "name", name));
	l->waiting++;
	web_api_try(c, list_info_answered, index, NULL, "STREAM.INFO.%s", stream);
}

static void list_names_answered(struct web_call *c, json_t *answer)
{
	struct store_list *l = c->state;
	json_t *names = json_object_get(answer, "streams");
	for (size_t i = 0; i < json_array_size(names); i++)
		list_consider(c, json_string_value(json_array_get(names, i)));
	l->names_seen += json_array_size(names);
	if (json_array_size(names) && l->names_seen < (uint64_t)reply_number(answer, "total"))
		web_api(c, list_names_answered, json_pack("{s:I}", "offset", (json_int_t)l->names_seen),
			"STREAM.NAMES");
	else
		list_end_request(c);
}

static void list_start(struct web_call *c, enum store_kind kind)
{
	struct store_list *l = web_state(c, sizeof *l, list_deinit);
	*l = (struct store_list) { .kind = kind, .waiting = 1, .page = json_array() };
	web_api(c, list_names_answered, NULL, "STREAM.NAMES");
}

void rest_buckets_list(struct web_call *c) { list_start(c, STORE_BUCKET); }
void rest_object_stores_list(struct web_call *c) { list_start(c, STORE_OBJECTS); }

/* SPDX-License-Identifier: Apache-2.0 */
/* Events must stay within limits and be found by time and name, so they are kept as JSON text with an index. */
#include "thebes/timeline.h"

#include <stdlib.h>

#include "thebes/history_file.h"

static const char *const name_members[] = { "station", "group", "flow", "node" };

struct timeline_account {
	struct buf name;
	size_t bytes, topic_bytes[TOPIC_COUNT];
	struct list topics[TOPIC_COUNT]; /* of timeline_event.link_by_topic (owned) */
};

struct timeline_key {
	uint64_t hash;
	struct list events;
	unsigned count;
};

struct timeline_event {
	struct list link, link_by_topic, link_by_key;
	struct timeline_account *account; /* borrowed, like `key`; both end with their last event */
	struct timeline_key *key;
	enum timeline_topic topic;
	int64_t time_ns;
	uint64_t serial; /* from 1, in the order of recording */
	uint64_t name_hashes[COUNT_OF(name_members)];
	size_t json_bytes;
	char json[];
};

struct timeline {
	struct map accounts, keys; /* own their items */
	struct list events;        /* in the order of recording */
	size_t bytes, count;
	uint64_t last_serial;
};

/* ---- kinds ---- */

/* The end of a condition follows its beginning. */
static const struct timeline_kind kinds[] = {
	{ "node_started", TOPIC_RUNS, EVENT_HAPPENS },
	{ "node_stopped", TOPIC_RUNS, EVENT_HAPPENS },
	{ "node_down", TOPIC_NODES, EVENT_BEGINS },
	{ "node_up", TOPIC_NODES, EVENT_ENDS },
	{ "leader_changed", TOPIC_LEADERS, EVENT_HAPPENS },
	{ "group_stalled", TOPIC_GROUPS, EVENT_BEGINS },
	{ "group_recovered", TOPIC_GROUPS, EVENT_ENDS },
	{ "flow_waiting", TOPIC_FLOWS, EVENT_BEGINS },
	{ "flow_resumed", TOPIC_FLOWS, EVENT_ENDS },
	{ "alert_fired", TOPIC_ALERTS, EVENT_BEGINS },
	{ "alert_resolved", TOPIC_ALERTS, EVENT_ENDS },
	{ "disk_full", TOPIC_DISKS, EVENT_BEGINS },
	{ "disk_ok", TOPIC_DISKS, EVENT_ENDS },
	{ "repair", TOPIC_REPAIRS, EVENT_HAPPENS },
	{ "problem", TOPIC_PROBLEMS, EVENT_BEGINS },
	{ "problem_ended", TOPIC_PROBLEMS, EVENT_ENDS },
	{ "change", TOPIC_CHANGES, EVENT_HAPPENS },
};

const struct timeline_kind *timeline_kind_find(struct slice name)
{
	for (size_t i = 0; i < COUNT_OF(kinds); i++)
		if (slice_eq_str(name, kinds[i].name)) return &kinds[i];
	return NULL;
}

const struct timeline_kind *timeline_kind_of_end(const struct timeline_kind *beginning)
{
	ASSERT(beginning->phase == EVENT_BEGINS && beginning[1].phase == EVENT_ENDS);
	return beginning + 1;
}

/* ---- removing ---- */

static size_t timeline_event_cost(const struct timeline_event *e) { return sizeof *e + sizeof *e->key + e->json_bytes; }

static void timeline_remove(struct timeline *t, struct timeline_event *e)
{
	const size_t cost = timeline_event_cost(e);
	ASSERT(e->account->topic_bytes[e->topic] >= cost && e->key->count > 0);
	list_remove(&e->link);
	list_remove(&e->link_by_topic);
	list_remove(&e->link_by_key);
	t->count--;
	t->bytes -= cost;
	e->account->bytes -= cost;
	e->account->topic_bytes[e->topic] -= cost;
	if (--e->key->count == 0) mem_free(map_del(&t->keys, map_key_u64(&e->key->hash)));
	if (e->account->bytes == 0) {
		(void)map_del(&t->accounts, buf_slice(&e->account->name));
		buf_deinit(&e->account->name);
		mem_free(e->account);
	}
	mem_free(e);
}

static void timeline_shrink(struct timeline *t)
{
	struct timeline_account *largest = NULL, *account;
	size_t topic = 0;
	for (size_t at = 0; (account = map_next(&t->accounts, &at)) != NULL;)
		if (!largest || account->bytes > largest->bytes) largest = account;
	ASSERT(largest);
	for (size_t i = 1; i < TOPIC_COUNT; i++)
		if (largest->topic_bytes[i] > largest->topic_bytes[topic]) topic = i;
	timeline_remove(t, CONTAINER_OF(largest->topics[topic].next, struct timeline_event, link_by_topic));
}

/* Keeps the first events, which show when the flapping began. Removes two, so that beginnings and ends still alternate. */
static unsigned timeline_thin_key(struct timeline *t, struct timeline_key *key)
{
	if (key->count <= TIMELINE_KEY_EVENTS_MAX) return 0;
	struct list *first = key->events.next;
	for (unsigned i = 0; i < TIMELINE_KEY_EVENTS_MAX / 4; i++) first = first->next;
	timeline_remove(t, CONTAINER_OF(first->next, struct timeline_event, link_by_key));
	timeline_remove(t, CONTAINER_OF(first, struct timeline_event, link_by_key));
	return 2;
}

void timeline_expire(struct timeline *t, int64_t wall_ns)
{
	LIST_EACH_SAFE (at, &t->events) {
		struct timeline_event *e = CONTAINER_OF(at, struct timeline_event, link);
		if (e->time_ns < wall_ns - (int64_t)TIMELINE_AGE_MAX_NS) timeline_remove(t, e);
	}
}

bool timeline_forget_account(struct timeline *t, struct slice account, int64_t until_ns)
{
	const size_t count = t->count;
	LIST_EACH_SAFE (at, &t->events) {
		struct timeline_event *e = CONTAINER_OF(at, struct timeline_event, link);
		if (e->time_ns <= until_ns && slice_eq(buf_slice(&e->account->name), account)) timeline_remove(t, e);
	}
	return t->count < count;
}

/* ---- adding ---- */

/* Ignores case, as the names of stations do. Returns 0 for an empty name. */
static uint64_t timeline_name_hash(struct slice name)
{
	uint64_t hash = 0;
	for (size_t i = 0; i < name.n; i++) {
		const uint8_t lower = name.p[i] >= 'A' && name.p[i] <= 'Z' ? (uint8_t)(name.p[i] | 0x20) : name.p[i];
		hash = hash_bytes(&lower, 1, hash);
	}
	return hash;
}

static struct timeline_account *timeline_account_get(struct timeline *t, struct slice name)
{
	struct timeline_account *account = map_get(&t->accounts, name);
	if (account) return account;
	account = NEW(struct timeline_account);
	buf_append_slice(&account->name, name);
	for (size_t i = 0; i < TOPIC_COUNT; i++) list_init(&account->topics[i]);
	(void)map_put(&t->accounts, account);
	return account;
}

static struct timeline_key *timeline_key_get(struct timeline *t, struct slice text)
{
	const uint64_t hash = map_hash(&t->keys, text);
	struct timeline_key *key = map_get(&t->keys, map_key_u64(&hash));
	if (key) return key;
	key = NEW(struct timeline_key);
	key->hash = hash;
	list_init(&key->events);
	(void)map_put(&t->keys, key);
	return key;
}

unsigned timeline_add(struct timeline *t, const json_t *event, struct buf *file)
{
	char json[TIMELINE_EVENT_BYTES_MAX];
	const struct timeline_kind *kind = timeline_kind_find(json_get_slice(event, "kind"));
	if (!kind || json_get_number(event, "ns") <= 0 || !*json_get_text(event, "key")) return 1;
	const size_t bytes = json_dumpb(event, json, sizeof json, JSON_COMPACT);
	if (bytes == 0 || bytes > sizeof json) return 1;
	struct timeline_event *e = mem_alloc(sizeof *e + bytes);
	*e = (struct timeline_event) { .account = timeline_account_get(t, json_get_slice(event, "account")),
		.key = timeline_key_get(t, json_get_slice(event, "key")),
		.topic = kind->topic,
		.time_ns = json_get_number(event, "ns"),
		.serial = ++t->last_serial,
		.json_bytes = bytes };
	memcpy(e->json, json, bytes);
	for (size_t i = 0; i < COUNT_OF(name_members); i++)
		e->name_hashes[i] = timeline_name_hash(json_get_slice(event, name_members[i]));
	list_push_back(&t->events, &e->link);
	list_push_back(&e->account->topics[e->topic], &e->link_by_topic);
	list_push_back(&e->key->events, &e->link_by_key);
	e->key->count++;
	e->account->topic_bytes[e->topic] += timeline_event_cost(e);
	e->account->bytes += timeline_event_cost(e);
	t->bytes += timeline_event_cost(e);
	t->count++;
	if (file) history_block_append(file, slice_of(json, bytes));
	unsigned dropped = timeline_thin_key(t, e->key);
	for (; t->bytes > TIMELINE_BYTES_MAX; dropped++) timeline_shrink(t);
	return dropped;
}

/* ---- reading ---- */

void timeline_each_last(const struct timeline *t, void (*each)(void *arg, json_t *event), void *arg)
{
	LIST_EACH (at, &t->events) {
		const struct timeline_event *e = CONTAINER_OF(at, struct timeline_event, link);
		if (e->key->events.prev != &e->link_by_key) continue;
		json_t *event = json_loadb(e->json, e->json_bytes, 0, NULL);
		if (event) each(arg, event);
		json_decref(event);
	}
}

bool timeline_query_has_names_of(const json_t *query, const json_t *event)
{
	for (size_t i = 0; i < COUNT_OF(name_members); i++) {
		const struct slice wanted = json_get_slice(query, name_members[i]);
		if (wanted.n && !slice_eq_nocase(wanted, json_get_slice(event, name_members[i]))) return false;
	}
	return true;
}

static size_t timeline_select(const struct timeline *t, const json_t *query, const struct timeline_event **found)
{
	const struct slice account = json_get_slice(query, "account");
	const int64_t since_ns = json_get_number(query, "since"), until_ns = json_get_number(query, "until");
	uint64_t topics = json_get_count(query, "topics"), hashes[COUNT_OF(name_members)];
	size_t count = 0;
	for (size_t i = 0; i < COUNT_OF(hashes); i++)
		hashes[i] = timeline_name_hash(json_get_slice(query, name_members[i]));
	LIST_EACH (at, &t->events) {
		const struct timeline_event *e = CONTAINER_OF(at, struct timeline_event, link);
		bool matches = e->time_ns >= since_ns && e->time_ns < until_ns && (topics >> e->topic & 1) &&
			       (!account.n || !e->account->name.n || slice_eq(account, buf_slice(&e->account->name)));
		for (size_t i = 0; i < COUNT_OF(hashes); i++) matches &= !hashes[i] || hashes[i] == e->name_hashes[i];
		if (matches) found[count++] = e;
	}
	return count;
}

static int timeline_event_compare(const void *a, const void *b)
{
	const struct timeline_event *const *first = a, *const *second = b;
	return ((*first)->time_ns < (*second)->time_ns) - ((*first)->time_ns > (*second)->time_ns);
}

json_t *timeline_page(const struct timeline *t, const json_t *query)
{
	const struct timeline_event **found = mem_alloc((t->count + 1) * sizeof(void *));
	const size_t count = timeline_select(t, query, found);
	json_t *events = json_array(), *page = json_pack("{s:o}", "events", events);
	qsort(found, count, sizeof(void *), timeline_event_compare);
	for (size_t i = 0, bytes = 0; i < count; bytes += found[i++]->json_bytes) {
		if (bytes >= TIMELINE_PAGE_BYTES && found[i]->time_ns < found[i - 1]->time_ns) {
			json_field_set(page, "horizon", json_integer(found[i - 1]->time_ns));
			break;
		}
		(void)json_array_append_new(events, json_loadb(found[i]->json, found[i]->json_bytes, 0, NULL));
	}
	mem_free(found);
	return page;
}

bool timeline_read_after(const struct timeline *t, uint64_t *serial, json_t *events)
{
	struct list *at = t->events.prev;
	while (at != &t->events && CONTAINER_OF(at, struct timeline_event, link)->serial > *serial) at = at->prev;
	at = at->next;

	for (size_t bytes = 0; at != &t->events && bytes < TIMELINE_PAGE_BYTES; at = at->next) {
		const struct timeline_event *e = CONTAINER_OF(at, struct timeline_event, link);
		(void)json_array_append_new(events, json_loadb(e->json, e->json_bytes, 0, NULL));
		bytes += e->json_bytes;
		*serial = e->serial;
	}
	return at != &t->events;
}

/* ---- the file, and life ---- */

void timeline_encode(const struct timeline *t, struct buf *file)
{
	LIST_EACH (at, &t->events) {
		const struct timeline_event *e = CONTAINER_OF(at, struct timeline_event, link);
		history_block_append(file, slice_of(e->json, e->json_bytes));
	}
}

void timeline_decode(struct timeline *t, struct slice file)
{
	for (struct slice body; history_block_next(&file, &body);) {
		json_t *event = json_loadb((const char *)body.p, body.n, 0, NULL);
		(void)timeline_add(t, event, NULL);
		json_decref(event);
	}
}

static struct slice timeline_account_name(const void *item)
{
	return buf_slice(&((const struct timeline_account *)item)->name);
}

static struct slice timeline_key_hash(const void *item)
{
	return map_key_u64(&((const struct timeline_key *)item)->hash);
}

struct timeline *timeline_new(uint64_t seed)
{
	struct timeline *t = NEW(struct timeline);
	map_init(&t->accounts, seed, timeline_account_name);
	map_init(&t->keys, seed, timeline_key_hash);
	list_init(&t->events);
	return t;
}

void timeline_free(struct timeline *t)
{
	LIST_EACH_SAFE (at, &t->events) timeline_remove(t, CONTAINER_OF(at, struct timeline_event, link));
	ASSERT(t->bytes == 0 && t->accounts.count == 0 && t->keys.count == 0);
	map_deinit(&t->accounts);
	map_deinit(&t->keys);
	mem_free(t);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The log in the catalogue. A page is the object `SECTION-SLOT` of the kind `audit`:
 *
 *   {"first":ID,"senders":{"SENDER":BATCH},"entries":[{"id":ID,…},…],"own_from":ID}
 *
 * A batch is appended to the newest page of its section, or replaces the page in the next slot. Ids count the entries
 * of an account. `senders` has the last batch of each node in the page, by which a repeated batch is recognised. The
 * entries before `own_from`, or all without it, were stored by a version up to 0.6.0. */
#include <stdio.h>
#include <stdlib.h>

#include "audit_internal.h"
#include "thebes/audit_stations.h"
#include "thebes/js_json.h"
#include "thebes/json.h"
#include "thebes/json_writer.h"

#define PAGE_KIND SLICE("audit")
#define PAGE_START SLICE("{\"first\":")
#define ENTRY_START "{\"id\":"
#define PAGE_OWN_FROM_KEY "own_from"
enum { QUERY_PAGES_MAX = 32, GAP_SLOTS_MAX = 16, BATCH_BYTES_LIMIT = 4 * AUDIT_PAGE_BYTES };

static const struct {
	const char *name;
	unsigned page_count;
} sections[AUDIT_SECTION_COUNT] = { { "setup", AUDIT_SETUP_PAGES }, { "use", AUDIT_USE_PAGES },
	{ "logins", AUDIT_LOGIN_PAGES }, { "others_setup", AUDIT_SETUP_PAGES }, { "others_use", AUDIT_USE_PAGES } };

bool audit_page_check(struct slice name, const struct json_t *fields, struct js_error *e)
{
	(void)name;
	return json_is_array(json_object_get(fields, "entries")) ||
	       js_error_set(e, JS_OBJECT_INVALID, "entries are missing");
}

/* ---- searching the text of a page, in which the quotes inside strings are escaped ---- */

/* Returns what follows the first `start`; empty if there is none. */
static struct slice text_after(struct slice text, const char *start)
{
	const uint8_t *at = text.n ? memmem(text.p, text.n, start, strlen(start)) : NULL;
	return at ? slice_from(text, (size_t)(at - text.p) + strlen(start)) : SLICE_NULL;
}

static struct slice text_between(struct slice text, const char *start, uint8_t end)
{
	const struct slice rest = text_after(text, start);
	const ptrdiff_t n = rest.n ? slice_find(rest, end) : -1;
	return n < 0 ? SLICE_NULL : slice_first(rest, (size_t)n);
}

/* ---- rings ---- */

struct page_ring {
	const struct catalogue *catalogue;
	struct slice account;
	enum audit_section section;
	const struct object *newest; /* NULL: the ring is empty */
	unsigned newest_slot;
};

static void page_name_print(struct buf *b, enum audit_section section, unsigned slot)
{
	buf_append_str(b, sections[section].name);
	buf_append_byte(b, '-');
	buf_append_u64(b, slot);
}

static const struct object *ring_page(const struct page_ring *ring, unsigned slot)
{
	struct buf name = { 0 };
	page_name_print(&name, ring->section, slot % sections[ring->section].page_count);
	const struct object *page = object_find(ring->catalogue, PAGE_KIND, ring->account, buf_slice(&name));
	buf_deinit(&name);
	return page;
}

/* Slots are filled in order, but damage of the catalogue may have removed some pages. */
static struct page_ring ring_open(const struct catalogue *catalogue, struct slice account, enum audit_section section)
{
	struct page_ring ring = { .catalogue = catalogue, .account = account, .section = section };
	for (unsigned slot = 0, missing = 0; slot < sections[section].page_count && missing < GAP_SLOTS_MAX; slot++) {
		const struct object *page = ring_page(&ring, slot);
		missing = page ? 0 : missing + 1;
		if (!page || (ring.newest && page->revision < ring.newest->revision)) continue;
		ring.newest = page;
		ring.newest_slot = slot;
	}
	return ring;
}

static json_t *page_load(const struct object *page) { return page ? js_json_load_reply(page->json) : NULL; }

static uint64_t entry_id(const json_t *entry) { return (uint64_t)json_integer_value(json_object_get(entry, "id")); }

/* Reads the id without parsing the page. */
static uint64_t page_first_id(const struct object *page)
{
	struct slice rest = slice_from(page->json, PAGE_START.n);
	ptrdiff_t comma = slice_find(rest, ',');
	uint64_t id;
	return comma > 0 && slice_to_u64(slice_first(rest, (size_t)comma), &id) == OK ? id : 0;
}

/* The same for its last entry. */
static uint64_t page_last_id(const struct object *page)
{
	struct slice last = SLICE_NULL;
	for (struct slice rest = page->json; (rest = text_after(rest, ENTRY_START)).n;) last = rest;
	uint64_t id;
	return slice_to_u64(text_between(last, "", ','), &id) == OK ? id : 0;
}

/* ---- appending ---- */

static bool ring_has_batch(const struct page_ring *ring, const char *sender, uint64_t number)
{
	for (unsigned left = sections[ring->section].page_count; left > 0; left--) {
		const struct object *page = ring_page(ring, ring->newest_slot + left);
		if (!page || !memmem(page->json.p, page->json.n, sender, strlen(sender))) continue;
		json_t *root = page_load(page);
		json_int_t last = json_integer_value(json_object_get(json_object_get(root, "senders"), sender));
		json_decref(root);
		if (last) return (uint64_t)last >= number;
	}
	return false;
}

static uint64_t account_last_id(const struct page_ring *own)
{
	const struct object *newest = own->newest;
	for (enum audit_section section = 0; section < AUDIT_SECTION_COUNT; section++) {
		if (section == own->section) continue;
		const struct object *page = ring_open(own->catalogue, own->account, section).newest;
		if (page && (!newest || page->revision > newest->revision)) newest = page;
	}
	return newest ? page_last_id(newest) : 0;
}

/* Returns the page that takes `bytes` more, and sets its slot. */
static json_t *ring_page_to_fill(const struct page_ring *ring, size_t bytes, uint64_t next_id, unsigned *slot)
{
	json_t *page =
		ring->newest && ring->newest->json.n + bytes <= AUDIT_PAGE_BYTES ? page_load(ring->newest) : NULL;
	*slot = ring->newest_slot;
	if (json_is_array(json_object_get(page, "entries"))) return page;
	json_decref(page);
	if (ring->newest) *slot = (*slot + 1) % sections[ring->section].page_count;
	return json_pack("{s:I,s:{},s:[]}", "first", (json_int_t)next_id, "senders", "entries");
}

enum err audit_page_append(const struct catalogue *catalogue, const struct audit_batch *batch,
	struct object_change *change, struct buf *name, struct buf *json)
{
	char sender[17];
	const struct page_ring ring = ring_open(catalogue, batch->account, batch->section);
	(void)snprintf(sender, sizeof sender, "%016llx", (unsigned long long)batch->sender);
	if (batch->is_repeated && ring_has_batch(&ring, sender, batch->number)) return ERR_EXISTS;
	if (batch->entries.n > BATCH_BYTES_LIMIT) return ERR_INVALID;
	json_t *added = json_loadb((const char *)batch->entries.p, batch->entries.n, 0, NULL);
	if (json_array_size(added) == 0) {
		json_decref(added);
		return ERR_INVALID;
	}
	unsigned slot;
	uint64_t id = account_last_id(&ring);
	json_t *page = ring_page_to_fill(&ring, batch->entries.n, id + 1, &slot);
	if (batch->section >= AUDIT_OTHERS_SETUP && !json_object_get(page, PAGE_OWN_FROM_KEY))
		json_field_set(page, PAGE_OWN_FROM_KEY, json_integer((json_int_t)id + 1));
	for (size_t i = 0; i < json_array_size(added); i++) {
		json_t *entry = json_pack("{s:I}", "id", (json_int_t)++id);
		(void)json_object_update_missing(entry, json_array_get(added, i));
		(void)json_array_append_new(json_object_get(page, "entries"), entry);
	}
	(void)json_object_set_new(json_object_get(page, "senders"), sender, json_integer((json_int_t)batch->number));
	(void)json_dump_append(json, page, JSON_COMPACT);
	json_decref(page);
	json_decref(added);
	const struct object *replaced = ring_page(&ring, slot);
	page_name_print(name, batch->section, slot);
	*change = (struct object_change) { .kind = PAGE_KIND,
		.account = batch->account,
		.name = buf_slice(name),
		.json = buf_slice(json),
		.expected_revision = replaced ? replaced->revision : 0 };
	return OK;
}

/* ---- reading ---- */

/* Walks a ring from its newest entry to its oldest. */
struct ring_cursor {
	struct page_ring ring;
	unsigned slots_left;
	json_t *page;        /* owned; may be NULL */
	size_t entries_left; /* of that page */
};

/* Returns the newest entry with an id below `before`, or NULL. Counts the pages that it parses. */
static json_t *cursor_peek(struct ring_cursor *c, uint64_t before, unsigned *page_count)
{
	for (;;) {
		for (; c->entries_left; c->entries_left--) {
			json_t *entry = json_array_get(json_object_get(c->page, "entries"), c->entries_left - 1);
			if (entry_id(entry) && entry_id(entry) < before) return entry;
		}
		if (c->slots_left == 0) return NULL;
		const struct object *page = ring_page(&c->ring, c->ring.newest_slot + c->slots_left--);
		if (!page || page_first_id(page) >= before) continue;
		json_decref(c->page);
		c->page = page_load(page);
		c->entries_left = json_array_size(json_object_get(c->page, "entries"));
		++*page_count;
	}
}

static bool entry_has(const json_t *entry, const char *key, struct slice wanted)
{
	return wanted.n == 0 || slice_eq_nocase(json_get_slice(entry, key), wanted);
}

/* The entries of a bucket or an object store have the name of its stream. */
static bool entry_is_of_store(const json_t *entry, struct slice prefix, struct slice wanted)
{
	const struct slice name = json_get_slice(entry, "name");
	return slice_has_prefix(name, prefix) && slice_eq_nocase(slice_from(name, prefix.n), wanted);
}

static bool entry_is_named(const json_t *entry, struct slice wanted)
{
	return entry_has(entry, "name", wanted) || entry_has(entry, "group", wanted) ||
	       entry_is_of_store(entry, SLICE("KV_"), wanted) || entry_is_of_store(entry, SLICE("OBJ_"), wanted);
}

static bool entry_matches(const json_t *entry, const struct audit_query *q)
{
	int64_t time_ns;
	if (time_parse(slice_of_str(json_string_value(json_object_get(entry, "time"))), &time_ns) != OK) return false;
	return time_ns >= q->since_ns && (!q->until_ns || time_ns < q->until_ns) && entry_has(entry, "user", q->user) &&
	       entry_has(entry, "action", q->action) && entry_has(entry, "kind", q->kind) &&
	       entry_is_named(entry, q->name);
}

void audit_print(struct buf *b, const struct catalogue *catalogue, const struct audit_query *query)
{
	struct ring_cursor cursors[AUDIT_SECTION_COUNT];
	uint64_t before = query->before ? query->before : UINT64_MAX, count = 0;
	unsigned page_count = 0;
	json_t *newest;
	ASSERT(query->limit > 0 && query->limit <= AUDIT_ANSWER_ENTRIES_MAX);
	for (enum audit_section i = 0; i < AUDIT_SECTION_COUNT; i++)
		cursors[i] = (struct ring_cursor) { ring_open(catalogue, query->account, i), sections[i].page_count,
			NULL, 0 };
	json_begin_array(b, "entries");
	for (;;) {
		newest = NULL;
		for (size_t i = 0; i < AUDIT_SECTION_COUNT; i++) {
			json_t *entry = cursor_peek(&cursors[i], before, &page_count);
			if (entry_id(entry) > entry_id(newest)) newest = entry;
		}
		if (!newest || count == query->limit || page_count > QUERY_PAGES_MAX) break;
		before = entry_id(newest);
		if (!entry_matches(newest, query)) continue;
		json_key(b, NULL);
		(void)json_dump_append(b, newest, JSON_COMPACT);
		count++;
	}
	json_end_array(b);
	if (newest) json_put_u64(b, "next", entry_id(newest) + 1);
	for (size_t i = 0; i < AUDIT_SECTION_COUNT; i++) json_decref(cursors[i].page);
}

/* ---- entries of earlier versions. Parsing megabytes would stall the loop, so these search the text ---- */

static uint64_t page_own_from(const struct object *page)
{
	enum { TAIL_BYTES = 40 };
	const struct slice tail = slice_from(page->json, page->json.n - size_min(page->json.n, TAIL_BYTES));
	uint64_t id;
	return slice_to_u64(text_between(tail, "\"" PAGE_OWN_FROM_KEY "\":", '}'), &id) == OK ? id : UINT64_MAX;
}

static void page_each_earlier(const struct object *page, int64_t since_ns, audit_earlier_fn *each, void *arg)
{
	const uint64_t own_from = page_own_from(page);
	uint64_t id = page_first_id(page);
	for (struct slice rest = id < own_from ? text_after(page->json, ENTRY_START) : SLICE_NULL, next; rest.n;
		rest = next) {
		next = text_after(rest, ENTRY_START);
		const struct slice text = slice_first(rest, rest.n - next.n);
		int64_t time_ns;
		if (slice_to_u64(text_between(text, "", ','), &id) != OK || id >= own_from) return;
		if (time_parse(text_between(text, "\"time\":\"", '"'), &time_ns) != OK || time_ns < since_ns) continue;

		const struct audit_earlier_entry entry = { .user = text_between(text, "\"user\":\"", '"'),
			.action = text_between(text, "\"action\":\"", '"'),
			.kind = text_between(text, "\"kind\":\"", '"'),
			.name = text_between(text, "\"name\":\"", '"'),
			.is_of_partition = text_after(text, "\"partition\":").n > 0 };
		if (entry.user.n && entry.name.n) each(arg, &entry);
	}
}

void audit_each_earlier(
	const struct catalogue *catalogue, struct slice account, int64_t since_ns, audit_earlier_fn *each, void *arg)
{
	for (enum audit_section section = AUDIT_OTHERS_SETUP; section <= AUDIT_OTHERS_USE; section++) {
		const struct page_ring ring = ring_open(catalogue, account, section);
		for (unsigned left = ring.newest ? sections[section].page_count : 0; left > 0; left--) {
			const struct object *page = ring_page(&ring, ring.newest_slot + left);
			if (page) page_each_earlier(page, since_ns, each, arg);
		}
	}
}

/* ---- the setup of stations, which is found in the text too ---- */

static int64_t entry_text_time_ns(struct slice text)
{
	int64_t time_ns;
	return time_parse(text_between(text, "\"time\":\"", '"'), &time_ns) == OK ? time_ns : 0;
}

static void page_each_station_setup(const struct object *page, bool is_by_management, audit_station_fn *each, void *arg)
{
	for (struct slice rest = text_after(page->json, ENTRY_START), next; rest.n; rest = next) {
		next = text_after(rest, ENTRY_START);
		const struct slice text = slice_first(rest, rest.n - next.n);
		uint64_t id, partition;
		if (slice_to_u64(text_between(text, "\"partition\":", ','), &partition) != OK) continue;
		if (slice_to_u64(text_between(text, "", ','), &id) != OK) continue;

		each(arg, &(struct audit_station_entry) { .id = id,
				  .time_ns = entry_text_time_ns(text),
				  .user = text_between(text, "\"user\":\"", '"'),
				  .action = text_between(text, "\"action\":\"", '"'),
				  .station = text_between(text, "\"name\":\"", '"'),
				  .partition = (unsigned)partition,
				  .details = text_after(text, "\"details\":\""),
				  .is_by_management = is_by_management });
	}
}

int64_t audit_each_station_setup(
	const struct catalogue *catalogue, struct slice account, audit_station_fn *each, void *arg)
{
	const struct page_ring managers = ring_open(catalogue, account, AUDIT_SETUP);
	const struct page_ring others = ring_open(catalogue, account, AUDIT_OTHERS_SETUP);
	for (unsigned slot = 0; slot < AUDIT_SETUP_PAGES; slot++) {
		const struct object *page = managers.newest ? ring_page(&managers, slot) : nullptr;
		if (page) page_each_station_setup(page, true, each, arg);
		page = others.newest ? ring_page(&others, slot) : nullptr;
		if (page) page_each_station_setup(page, false, each, arg);
	}

	/* The slot after the newest page is taken only in a full ring. */
	const struct object *oldest = managers.newest ? ring_page(&managers, managers.newest_slot + 1) : nullptr;
	return oldest ? entry_text_time_ns(oldest->json) : 0;
}

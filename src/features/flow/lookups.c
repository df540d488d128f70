/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the keys that the expressions of a batch look up, several at a time, and keeps their values for that batch. */
#include "context.h"

#include "thebes/bucket_lookup.h"

enum { READERS_MAX = 32, KEPT_BYTES_MAX = 4 * 1024 * 1024 };

struct looked_up {
	struct slice name; /* the bucket, a space and the key */
	struct slice value;
	enum expr_key_state state;
};

struct key_reader {
	struct bucket_lookup lookup;
	struct flow_lookups *owner;
	struct looked_up *entry; /* NULL: it is free */
};

struct flow_lookups {
	struct flow_context *context; /* borrowed */
	struct arena arena;           /* the entries and their texts */
	struct map entries;
	struct buf name;
	struct key_reader readers[READERS_MAX];
	unsigned busy_count;
	size_t trimmed_item;
};

static struct slice looked_up_name(const void *entry) { return ((const struct looked_up *)entry)->name; }

static struct slice lookups_copy(struct flow_lookups *l, struct slice text)
{
	return text.n ? slice_of(memcpy(arena_alloc(&l->arena, text.n), text.p, text.n), text.n) : SLICE("");
}

static void key_reader_done(struct bucket_lookup *lookup, const struct slice *value, const char *problem)
{
	struct key_reader *reader = CONTAINER_OF(lookup, struct key_reader, lookup);
	struct flow_lookups *l = reader->owner;
	struct flow_context *c = l->context;
	if (problem && c->problem.n == 0) buf_append_str(&c->problem, problem);
	if (!problem) reader->entry->state = value ? EXPR_KEY_FOUND : EXPR_KEY_ABSENT;
	if (value) reader->entry->value = lookups_copy(l, *value);
	reader->entry = NULL;
	l->busy_count--;
	if (!c->is_waiting || (l->busy_count > 0 && !problem)) return;
	c->is_waiting = false;
	io_timer_start(c->stations->io, c->timer, 0);
}

static void lookups_init_entries(struct flow_lookups *l)
{
	arena_init(&l->arena, 0);
	map_init(&l->entries, l->context->stations->auth->seed, looked_up_name);
}

struct flow_lookups *flow_lookups_new(struct flow_context *c)
{
	struct flow_lookups *l = NEW(struct flow_lookups);
	l->context = c;
	for (size_t i = 0; i < READERS_MAX; i++)
		l->readers[i] = (struct key_reader) { .lookup.done = key_reader_done, .owner = l };
	lookups_init_entries(l);
	return l;
}

void flow_lookups_free(struct flow_lookups *l)
{
	if (!l) return;
	for (size_t i = 0; i < READERS_MAX; i++) bucket_lookup_cancel(&l->readers[i].lookup);
	map_deinit(&l->entries);
	arena_deinit(&l->arena);
	buf_deinit(&l->name);
	mem_free(l);
}

enum expr_key_state flow_lookups_get(void *arg, struct slice bucket, struct slice key, struct slice *value)
{
	struct flow_lookups *l = arg;
	if (!bucket_key_is_valid(key)) return EXPR_KEY_ABSENT;
	buf_clear(&l->name);
	buf_append_slice(&l->name, bucket);
	buf_append_byte(&l->name, ' ');
	buf_append_slice(&l->name, key);
	struct looked_up *entry = map_get(&l->entries, buf_slice(&l->name));
	if (entry) {
		*value = entry->value;
		return entry->state;
	}
	if (l->busy_count == READERS_MAX) return EXPR_KEY_UNREAD;
	struct key_reader *reader = l->readers;
	while (reader->entry) reader++;
	entry = reader->entry = arena_alloc(&l->arena, sizeof *entry);
	*entry = (struct looked_up) { .name = lookups_copy(l, buf_slice(&l->name)), .state = EXPR_KEY_UNREAD };
	map_put(&l->entries, entry);
	l->busy_count++;
	bucket_lookup_start(&reader->lookup, l->context->client, slice_first(entry->name, bucket.n), key);
	return EXPR_KEY_UNREAD;
}

bool flow_lookups_are_busy(const struct flow_lookups *l) { return l->busy_count > 0; }

bool flow_lookups_have_room(const struct flow_lookups *l)
{
	return l->busy_count < READERS_MAX && l->arena.used_bytes < KEPT_BYTES_MAX;
}

void flow_lookups_trim(struct flow_lookups *l, size_t item)
{
	if (l->arena.used_bytes < KEPT_BYTES_MAX || l->trimmed_item == item) return;
	l->trimmed_item = item;
	for (size_t i = 0; i < READERS_MAX; i++) {
		bucket_lookup_cancel(&l->readers[i].lookup);
		l->readers[i].entry = NULL;
	}
	l->busy_count = 0;
	map_deinit(&l->entries);
	arena_deinit(&l->arena);
	lookups_init_entries(l);
}

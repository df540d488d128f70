/* SPDX-License-Identifier: Apache-2.0 */
#include "prefix_index.h"

#include "thebes/subject_shape.h"

enum { SECTION_WORDS = PREFIX_SECTION_IDS / 2, GROUP_WORDS = PREFIX_GROUP_IDS / 2 };
enum { FILTER_BYTES = SECTION_WORDS * 8 }; /* of a section, and of all its groups together */
/* A Bloom filter cannot remove a prefix. So a section is indexed again when it has lost as many names as it still has,
 * and at least so many, which spreads the cost. */
enum { STALE_MIN = 128 };

/* A search reads the same word of each section. So the filters of several sections are interleaved, and share that cache
 * line: each probe would otherwise wait for another page of memory. */
enum { INTERLEAVED_SECTIONS = 8 };

struct prefix_section {
	uint64_t *words;  /* its filter, at every INTERLEAVED_SECTIONS-th place; owned by the first of these sections */
	uint64_t *groups; /* owned: their filters, one after the other */
	uint32_t live_count, stale_count;
};

/* Returns eight bytes from a multiple of eight on; behind the end they are letters. */
static inline uint64_t prefix_word_at(struct slice name, size_t at)
{
	return name.n - at >= 8 ? le64_get(name.p + at) : word_at_end(name, at);
}

/* The hash goes word by word, so that one pass over a name gives that of each prefix. */
static inline uint64_t prefix_hash_add(uint64_t hash, uint64_t word)
{
	const __uint128_t product = (__uint128_t)(hash ^ word) * 0x9e3779b97f4a7c15u;
	return (uint64_t)(product >> 64) ^ (uint64_t)product;
}

static inline struct prefix_key prefix_key_of_hash(uint64_t hash)
{
	return (struct prefix_key) { .bits = 1ULL << hash % 64 | 1ULL << (hash >> 8) % 64 | 1ULL << (hash >> 16) % 64 |
					     1ULL << (hash >> 24) % 64,
		.section_word = (hash >> 32) % SECTION_WORDS,
		.group_word = (uint32_t)(hash >> 60) % GROUP_WORDS };
}

/* `hash` is that of the earlier words; the prefix ends in `word`, with the lowest bit of `end`. */
static inline struct prefix_key prefix_key_of(uint64_t hash, uint64_t word, uint64_t end)
{
	return prefix_key_of_hash(prefix_hash_add(prefix_hash_add(hash, word & (end ^ (end - 1))), 0));
}

struct prefix_key prefix_key_of_token(const struct subject_table *t, size_t number, struct slice token)
{
	uint64_t hash = prefix_hash_add(t->seed, number << 16 | token.n);
	for (size_t at = 0; at < token.n; at += 8) hash = prefix_hash_add(hash, prefix_word_at(token, at));
	return prefix_key_of_hash(prefix_hash_add(hash, 0));
}

struct prefix_key prefix_key_make(const struct subject_table *t, struct slice prefix)
{
	uint64_t hash = t->seed;
	size_t at = 0;
	ASSERT(prefix.n > 0 && prefix.n <= PREFIX_BYTES_MAX);
	for (; prefix.n - at > 8; at += 8) hash = prefix_hash_add(hash, prefix_word_at(prefix, at));
	return prefix_key_of(hash, prefix_word_at(prefix, at), 0x80ULL << 8 * ((prefix.n - 1) % 8));
}

/* Returns NULL if the section of the id is not complete. */
static struct prefix_section *prefix_section_of(const struct subject_table *t, uint32_t id)
{
	return id / PREFIX_SECTION_IDS < t->section_count ? &t->sections[id / PREFIX_SECTION_IDS] : NULL;
}

static uint64_t *prefix_group_of(const struct prefix_section *s, uint32_t id)
{
	return s->groups + (size_t)(id % PREFIX_SECTION_IDS / PREFIX_GROUP_IDS) * GROUP_WORDS;
}

static uint64_t *prefix_section_word(const struct prefix_section *s, size_t word)
{
	return &s->words[word * INTERLEAVED_SECTIONS];
}

bool prefix_index_section_may_have(const struct subject_table *t, uint32_t id, const struct prefix_key *key)
{
	const struct prefix_section *s = prefix_section_of(t, id);
	return !s || (s->live_count && (*prefix_section_word(s, key->section_word) & key->bits) == key->bits);
}

bool prefix_index_group_may_have(const struct subject_table *t, uint32_t id, const struct prefix_key *key)
{
	const struct prefix_section *s = prefix_section_of(t, id);
	return !s || (prefix_group_of(s, id)[key->group_word] & key->bits) == key->bits;
}

/* ---- changes ---- */

static inline void prefix_section_set(struct prefix_section *s, uint32_t id, struct prefix_key key)
{
	*prefix_section_word(s, key.section_word) |= key.bits;
	prefix_group_of(s, id)[key.group_word] |= key.bits;
}

static void prefix_section_add_token(
	const struct subject_table *t, struct prefix_section *s, uint32_t id, size_t number, struct slice token)
{
	if (number > 0 && number < PREFIX_TOKENS_MAX) prefix_section_set(s, id, prefix_key_of_token(t, number, token));
}

/* Adds the keys of a name, except those in the prefix that it shares with `indexed`, a name of the same group (may be
 * empty). */
static void prefix_section_add(
	const struct subject_table *t, struct prefix_section *s, uint32_t id, struct slice name, struct slice indexed)
{
	uint64_t hash = t->seed;
	size_t token_number = 0, token_at = 0;
	for (size_t at = 0; at < name.n; at += 8) {
		const uint64_t word = prefix_word_at(name, at);
		const uint64_t different = at < indexed.n ? word ^ prefix_word_at(indexed, at) : UINT64_MAX;
		if (different) indexed.n = 0;
		for (uint64_t dots = word_find_byte(word, '.'); dots; dots &= dots - 1, token_number++) {
			const size_t dot_at = at + (size_t)__builtin_ctzll(dots) / 8;
			const struct slice token = slice_of(name.p + token_at, dot_at - token_at);
			token_at = dot_at + 1;
			if (!(dots & -dots & (different | -different))) continue;
			if (dot_at < PREFIX_BYTES_MAX) prefix_section_set(s, id, prefix_key_of(hash, word, dots));
			prefix_section_add_token(t, s, id, token_number, token);
		}
		hash = prefix_hash_add(hash, word);
	}
	prefix_section_add_token(t, s, id, token_number, slice_from(name, token_at));
	s->live_count++;
}

static void prefix_section_build(const struct subject_table *t, uint32_t number)
{
	struct prefix_section *s = &t->sections[number];
	struct slice previous = SLICE_NULL;
	for (size_t i = 0; i < SECTION_WORDS; i++) *prefix_section_word(s, i) = 0;
	memset(s->groups, 0, FILTER_BYTES);
	s->live_count = s->stale_count = 0;
	for (uint32_t i = 0; i < PREFIX_SECTION_IDS; i++) {
		const uint32_t id = number * PREFIX_SECTION_IDS + i;
		const struct subject_entry *e = subject_table_at(t, id);
		if (i % PREFIX_GROUP_IDS == 0) previous = SLICE_NULL;
		if (!e) continue;
		const struct slice name = subject_table_name(t, e);
		prefix_section_add(t, s, id, name, previous);
		previous = name;
	}
}

void prefix_index_extend(struct subject_table *t)
{
	while (t->section_count < t->id_next / PREFIX_SECTION_IDS) {
		const uint32_t number = t->section_count++;
		if ((number & (number + 1)) == 0) /* the array has 1, 3, 7… places */
			t->sections = mem_realloc(t->sections, (2 * (size_t)number + 1) * sizeof *t->sections);
		ASSERT(t->sections != NULL);
		struct prefix_section *s = &t->sections[number];
		s->words = number % INTERLEAVED_SECTIONS ? s[-1].words + 1
							 : mem_alloc((size_t)INTERLEAVED_SECTIONS * FILTER_BYTES);
		s->groups = mem_alloc(FILTER_BYTES);
		prefix_section_build(t, number);
	}
}

void prefix_index_on_added(struct subject_table *t, uint32_t id)
{
	struct prefix_section *s = prefix_section_of(t, id);
	if (!s) {
		prefix_index_extend(t);
		return;
	}
	const struct subject_entry *neighbour = subject_table_at(t, id % PREFIX_GROUP_IDS ? id - 1 : id + 1);
	prefix_section_add(t, s, id, subject_table_name(t, subject_table_at(t, id)),
		neighbour ? subject_table_name(t, neighbour) : SLICE_NULL);
}

void prefix_index_on_removed(struct subject_table *t, uint32_t id)
{
	struct prefix_section *s = prefix_section_of(t, id);
	if (!s) return;
	ASSERT(s->live_count > 0);
	s->live_count--;
	if (++s->stale_count >= u64_max(s->live_count, STALE_MIN)) prefix_section_build(t, id / PREFIX_SECTION_IDS);
}

void prefix_index_deinit(struct subject_table *t)
{
	for (uint32_t i = 0; i < t->section_count; i++) {
		if (i % INTERLEAVED_SECTIONS == 0) mem_free(t->sections[i].words);
		mem_free(t->sections[i].groups);
	}
	mem_free(t->sections);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Loads the parts of objects for reads, and keeps them for some seconds. The cache belongs to the node.
 *
 * A load is short, with one part, unless a scan continues behind another load and the cache has space. Then it is long: it
 * has the rest of the object, and its reader starts the loads of the next objects. So a get transfers 256 KiB, a replay
 * does not wait for the bucket, and many readers do not evict what the others have not read yet. */
#include "tier_internal.h"

#define IDLE_NS SECONDS(10)
#define LOAD_RETRY_NS MILLIS(100)
enum { CACHE_BYTES_MAX = 128 * 1024 * 1024, BUDGET_SHARE = 4, LOADS_MAX = 512 };
enum { STREAM_LOADS_MAX = 8 }; /* in progress */
enum { AHEAD_OBJECTS = 2, TRIES_MAX = 3 };

struct load {
	struct list link;
	struct tiers *tiers;
	uint64_t group;
	struct tier_place place;
	struct tier_object object;
	uint64_t first, last; /* it has these sequences, or will have at least these */
	bool is_long, was_read;
	bool is_passed; /* a scan has continued behind it */
	size_t bytes;   /* an estimate until it is ready */
	uint64_t used_ns;
	struct tier_part **parts; /* owned array of references; NULL until it is ready */
	uint32_t part_count;
	/* until it is ready */
	struct tier_row *rows; /* owned; NULL until the head is read */
	struct list waits;
	struct s3_request *request;
	struct tier_job *job; /* borrowed */
	struct io_timer timer;
	unsigned tries;
};

struct decode_job {
	struct tier_job base;
	struct buf answer;
	struct slice stored;   /* in `answer` */
	struct tier_row *rows; /* owned; consecutive, the first one begins `stored` */
	struct tier_part **parts;
	uint32_t count, decoded;
	struct tier_cipher cipher;
	bool lacks_key;
};

static struct load *load_of(struct list *at) { return CONTAINER_OF(at, struct load, link); }

static void parts_free(struct tier_part **parts, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) tier_part_unref(parts[i]);
	mem_free(parts);
}

static void load_set_bytes(struct load *l, size_t bytes)
{
	struct tiers *t = l->tiers;
	ASSERT(t->cache.bytes >= l->bytes);
	mem_quota_release(t->parts.stations->memory, l->bytes);
	mem_quota_charge_unchecked(t->parts.stations->memory, bytes);
	t->cache.bytes = t->cache.bytes - l->bytes + bytes;
	l->bytes = bytes;
}

static void waits_complete(struct list *waits, enum err result)
{
	for (struct list *at; (at = list_pop_front(waits)) != NULL;) {
		struct tier_wait *w = CONTAINER_OF(at, struct tier_wait, link);
		w->done(w, result);
	}
}

/* Reads that still wait for it fail. */
static void load_free(struct load *l)
{
	struct list waits;
	list_init(&waits);
	list_splice_back(&waits, &l->waits);
	list_remove(&l->link);
	load_set_bytes(l, 0);
	if (l->request) s3_cancel(l->request);
	if (l->job) l->job->owner = NULL;
	io_timer_stop(l->tiers->io, &l->timer);
	parts_free(l->parts, l->part_count);
	tier_place_deinit(&l->place);
	mem_free(l->rows);
	mem_free(l);
	waits_complete(&waits, ERR_IO);
}

static void load_touch(struct load *l)
{
	l->used_ns = io_now_ns(l->tiers->io);
	list_remove(&l->link);
	list_push_front(&l->tiers->cache.loads, &l->link);
}

/* ---- space ---- */

static size_t cache_bytes_max(const struct tiers *t)
{
	const struct mem_quota *memory = t->parts.stations->memory;
	return memory && memory->limit_bytes ? size_min(CACHE_BYTES_MAX, memory->limit_bytes / BUDGET_SHARE)
					     : CACHE_BYTES_MAX;
}

/* Frees the loads that scans have passed, and the least recently used ones while the cache is too large. */
static void cache_trim(struct tiers *t)
{
	size_t count = 0, bytes = 0;
	LIST_EACH_SAFE (at, &t->cache.loads) {
		struct load *l = load_of(at);
		bool is_beyond = count > 0 && (count >= LOADS_MAX || bytes + l->bytes > cache_bytes_max(t));
		if (l->parts && (is_beyond || (l->is_passed && l->is_long))) {
			load_free(l);
		} else {
			count++;
			bytes += l->bytes;
		}
	}
}

static bool cache_has_space_for_long(const struct tiers *t)
{
	size_t bytes = 2 * (size_t)TIER_OBJECT_BYTES; /* its own, and space for short loads */
	LIST_EACH (at, &t->cache.loads)
		if (load_of(at)->is_long && !load_of(at)->is_passed) bytes += load_of(at)->bytes;
	return bytes <= cache_bytes_max(t);
}

static void cache_on_timer(struct io_timer *timer)
{
	struct tiers *t = CONTAINER_OF(timer, struct tiers, cache.timer);
	LIST_EACH_SAFE (at, &t->cache.loads)
		if (load_of(at)->parts && io_now_ns(t->io) - load_of(at)->used_ns >= IDLE_NS) load_free(load_of(at));
	if (!list_is_empty(&t->cache.loads)) io_timer_start(t->io, timer, SECONDS(1));
}

/* ---- one load ---- */

static void load_request(struct load *l);

/* The pauses also keep a reader that tries again at once from spinning. */
static void load_failed(struct load *l, const char *why)
{
	struct tiers *t = l->tiers;
	struct buf text = { 0 };
	diag_add(t->diag, COUNTER_tier_failures, 1);
	if (++l->tries < TRIES_MAX) {
		io_timer_start(t->io, &l->timer, LOAD_RETRY_NS * l->tries * l->tries);
		return;
	}
	buf_printf(&text, "sequences %llu to %llu: %s", (unsigned long long)l->object.first,
		(unsigned long long)l->object.last, why);
	if (!list_is_empty(&l->waits)) movers_note_read(t, l->group, &l->object, buf_str(&text));
	buf_deinit(&text);
	load_free(l);
}

static void decode_job_run(struct io_job *job)
{
	struct decode_job *j = CONTAINER_OF(job, struct decode_job, base.job);
	for (; j->decoded < j->count; j->decoded++) {
		const struct tier_row *row = &j->rows[j->decoded];
		struct slice stored = slice_from(j->stored, row->offset - j->rows[0].offset);
		stored = slice_first(stored, row->stored_bytes);
		j->parts[j->decoded] = tier_part_decode(row, stored, &j->cipher);
		if (j->parts[j->decoded]) continue;
		j->lacks_key = tier_part_lacks_key(row, stored, &j->cipher);
		break;
	}
	buf_deinit(&j->answer);
}

/* The parts before a damaged one are served. */
static void decode_job_done(struct tier_job *base)
{
	struct decode_job *j = CONTAINER_OF(base, struct decode_job, base);
	struct load *l = base->owner;
	struct list waits;
	size_t bytes = 0;
	l->job = NULL;
	if (j->decoded == 0) {
		load_failed(l, j->lacks_key ? "the object is intact, but the tier lacks its key: give it with `thebes "
					      "tier set --key-file`"
					    : "the object is damaged");
		return;
	}
	l->parts = j->parts;
	l->part_count = j->decoded;
	j->parts = NULL;
	j->decoded = 0;
	l->first = l->parts[0]->first;
	l->last = l->parts[l->part_count - 1]->last;
	for (uint32_t i = 0; i < l->part_count; i++) bytes += l->parts[i]->body.n;
	load_set_bytes(l, bytes);
	load_touch(l);
	movers_note_read(l->tiers, l->group, &l->object, NULL);
	list_init(&waits);
	list_splice_back(&waits, &l->waits);
	waits_complete(&waits, OK);
}

static void decode_job_deinit(struct tier_job *base)
{
	struct decode_job *j = CONTAINER_OF(base, struct decode_job, base);
	parts_free(j->parts, j->decoded);
	buf_deinit(&j->answer);
	tier_cipher_deinit(&j->cipher);
	mem_free(j->rows);
}

/* Returns the first row that the load needs, and their number. */
static const struct tier_row *load_rows(const struct load *l, uint32_t *count)
{
	uint32_t at = 0;
	while (l->rows[at].last < l->first) at++;
	*count = l->is_long ? l->object.part_count - at : 1;
	return &l->rows[at];
}

static void load_decode(struct load *l, const struct s3_result *r, uint64_t offset)
{
	struct decode_job *j = NEW(struct decode_job);
	const struct tier_row *rows = load_rows(l, &j->count);
	j->base = (struct tier_job) {
		.job.run = decode_job_run, .owner = l, .done = decode_job_done, .deinit = decode_job_deinit
	};
	j->rows = mem_dup(rows, j->count * sizeof *rows);
	j->parts = mem_alloc(j->count * sizeof(struct tier_part *));
	tier_cipher_init(&j->cipher, l->tiers, &l->place, &l->object);
	j->stored = slice_from(r->body, offset);
	j->answer = *r->body_owner;
	*r->body_owner = (struct buf) { 0 };
	tier_job_submit(l->tiers, l->job = &j->base);
}

/* One request gets the head and the parts. */
static bool load_is_whole(const struct load *l)
{
	return l->object.part_count == 1 || (l->is_long && l->first == l->object.first);
}

static void load_answered(void *arg, const struct s3_result *r)
{
	struct load *l = arg;
	l->request = NULL;
	diag_add(l->tiers->diag, COUNTER_tier_downloads, 1);
	diag_add(l->tiers->diag, COUNTER_tier_downloaded_bytes, r->body.n);
	if (r->error != OK)
		load_failed(l, r->why);
	else if (l->rows)
		load_decode(l, r, 0);
	else if ((l->rows = tier_head_parse(r->body, &l->object)) == NULL)
		load_failed(l, "the head of the object is damaged");
	else if (load_is_whole(l))
		load_decode(l, r, l->rows[0].offset);
	else
		load_request(l);
}

static void load_request(struct load *l)
{
	struct s3_bucket bucket;
	struct buf key = { 0 };
	const char *why;
	enum err e = tier_bucket(l->tiers, &l->place, &bucket, &why);
	if (e == ERR_AGAIN) io_timer_start(l->tiers->io, &l->timer, LOAD_RETRY_NS / 10);
	if (e == ERR_INVALID) load_failed(l, why);
	if (e != OK) return;
	tier_key_print(&key, &l->place, &l->object);
	struct s3_range range = { .key = buf_slice(&key),
		.bytes = size_max(load_is_whole(l) ? l->object.bytes : 0, tier_head_bytes(l->object.part_count)) };
	if (l->rows) {
		uint32_t count;
		const struct tier_row *rows = load_rows(l, &count);
		range.offset = rows[0].offset;
		range.bytes = rows[count - 1].offset + rows[count - 1].stored_bytes - range.offset;
	}
	if (range.bytes > 2 * (size_t)TIER_PART_BYTES) bucket.timeout_ns = TIER_TRANSFER_NS;
	l->request = s3_get(&bucket, &range, load_answered, l);
	buf_deinit(&key);
}

static void load_on_timer(struct io_timer *timer) { load_request(CONTAINER_OF(timer, struct load, timer)); }

static struct load *load_new(struct tiers *t, const struct tier_want *want, bool is_long)
{
	const struct station *station = want->user;
	struct load *l = NEW(struct load);
	struct tier_state state;
	stream_tier_state(want->stream, &state);
	*l = (struct load) { .tiers = t,
		.group = station_group(station),
		.object = *want->object,
		.first = want->seq,
		.last = is_long || want->object->part_count == 1 ? want->object->last : want->seq,
		.is_long = is_long,
		.timer.fire = load_on_timer };
	tier_place_init(&l->place, station_account(station)->name,
		slice_of_str(stream_config(want->stream)->stages.tier.name), state.folder);
	list_init(&l->waits);
	load_set_bytes(l, (size_t)(is_long ? l->object.part_count : 1) * TIER_PART_BYTES);
	cache_trim(t);
	list_push_front(&t->cache.loads, &l->link);
	io_timer_start(t->io, &l->timer, 0);
	if (!io_timer_is_armed(&t->cache.timer)) io_timer_start(t->io, &t->cache.timer, SECONDS(1));
	return l;
}

/* ---- the port of the streams ---- */

static struct load *cache_search(const struct tiers *t, const struct tier_want *want, bool needs_ready)
{
	uint64_t group = station_group(want->user);
	LIST_EACH (at, &t->cache.loads) {
		struct load *l = load_of(at);
		if (l->group == group && l->first <= want->seq && want->seq <= l->last && (l->parts || !needs_ready) &&
			tier_object_is_same(&l->object, want->object))
			return l;
	}
	return NULL;
}

/* Returns the load that a scan has read just before the sequence; NULL: there is none. */
static struct load *cache_predecessor(const struct tiers *t, const struct tier_want *want)
{
	uint64_t group = station_group(want->user);
	LIST_EACH (at, &t->cache.loads) {
		struct load *l = load_of(at);
		if (l->group == group && l->was_read && l->last < want->seq &&
			(want->seq - l->last <= STREAM_BLOCK_SEQS ||
				stream_next_stored(want->stream, l->last + 1) >= want->seq))
			return l;
	}
	return NULL;
}

static void cache_read_ahead(struct tiers *t, struct tier_want want)
{
	struct tier_state state;
	struct load *before = cache_predecessor(t, &want);
	if (before) before->is_passed = true;
	stream_tier_state(want.stream, &state);
	for (unsigned i = 0; i < AHEAD_OBJECTS; i++) {
		want.object = stream_tier_object_from(want.stream, want.object->last + 1);
		if (!want.object || want.object->last > state.released_to) return;
		want.seq = want.object->first;
		if (!cache_search(t, &want, false) && cache_has_space_for_long(t)) (void)load_new(t, &want, true);
	}
}

static struct tier_part *cache_find(void *arg, const struct tier_want *want)
{
	struct tiers *t = arg;
	struct load *l = cache_search(t, want, true);
	if (!l) return NULL;
	struct tier_part **part = l->parts;
	while ((*part)->last < want->seq) part++;
	struct tier_part *found = *part;
	bool is_first = !l->was_read;
	ASSERT(found->first <= want->seq);
	found->refs++;
	l->was_read = true;
	l->is_passed = false;
	load_touch(l);
	if (is_first && l->is_long && want->is_scan) cache_read_ahead(t, *want);
	return found;
}

/* Returns the newest load of the stream that is in progress, if it may not have another one. */
static struct load *cache_too_busy(const struct tiers *t, uint64_t group)
{
	struct load *newest = NULL;
	unsigned count = 0;
	LIST_EACH (at, &t->cache.loads)
		if (load_of(at)->group == group && !load_of(at)->parts && count++ == 0) newest = load_of(at);
	return count >= STREAM_LOADS_MAX ? newest : NULL;
}

static void cache_load(void *arg, const struct tier_want *want, struct tier_wait *wait)
{
	struct tiers *t = arg;
	struct load *l = cache_search(t, want, false);
	if (!l || l->parts) l = cache_too_busy(t, station_group(want->user));
	if (!l) {
		struct load *before = want->is_scan ? cache_predecessor(t, want) : NULL;
		if (before) before->is_passed = true;
		l = load_new(t, want, before && cache_has_space_for_long(t));
	}
	ASSERT(!l->parts); /* a ready load would never complete the wait */
	list_push_back(&l->waits, &wait->link);
}

void tier_cache_init(struct tiers *t)
{
	list_init(&t->cache.loads);
	list_init(&t->cache.left_waits);
	t->cache.timer.fire = cache_on_timer;
	t->parts.stations->tier_port = (struct tier_port) { cache_find, cache_load, tiers_on_stream_removed, t };
}

/* Reads that wait are left to their streams, which cancel them when they close. */
void tier_cache_close(struct tiers *t)
{
	io_timer_stop(t->io, &t->cache.timer);
	t->parts.stations->tier_port = (struct tier_port) { 0 };
	LIST_EACH_SAFE (at, &t->cache.loads) {
		list_splice_back(&t->cache.left_waits, &load_of(at)->waits);
		load_free(load_of(at));
	}
}

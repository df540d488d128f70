/* SPDX-License-Identifier: Apache-2.0 */
/* The S3 source: a message for each line of each new object.
 *
 *   list the objects behind the position ─> get a range of the first ─> emit its lines ─> the next range, or object
 *      └──<── after the interval, if there is none
 *
 * A position names an object, its version, and the first byte that is not emitted. Objects are in order of their time and name,
 * or of their name alone. An object can appear late, behind the newest one that was read; so the position also has that one,
 * and the read set.
 *
 * Only a full listing, which begins at the first name, finds late objects. In order of name, a full listing with N pages of
 * earlier names is followed by N short ones, which begin behind the newest object. So it costs about one request a listing. */
#include <stdlib.h>

#include "store.h"
#include "store_read_set.h"
#include "thebes/base/map.h"

#define OBJECT_DONE UINT64_MAX /* as an offset */
#define LAG_REPORTS_APART_NS SECONDS(2)
#define LAG_AGE_NS_MAX SECONDS(10) /* beyond the interval between listings; then a probe measures it */
enum { RANGE_BYTES = 1024 * 1024, QUEUE_MAX = 4096 };
enum { PLAIN_POSITION_MAGIC = 0x31335323, READ_SET_POSITION_MAGIC = 0x32335323 };

struct listed {
	struct s3_object object;
	uint8_t texts[];
};

struct store_reader {
	bool is_by_time;
	struct listed *current; /* owned: of the position; NULL before the first object */
	struct listed *newest;  /* owned: the same, unless `current` has appeared late */
	uint64_t offset;        /* in `current`, of the first byte that is not emitted */
	struct buf range;       /* the fetched bytes, of which `used_bytes` lie before the offset */
	size_t used_bytes;
	bool has_end;          /* the range reaches the end of the object */
	uint64_t skipped_from; /* the offset of a line above the limit whose end is looked for; else OBJECT_DONE */
	struct listed **queue; /* owned: the objects after it, from `queue_at` on */
	size_t queue_at, queue_count;
	int64_t settled_ns; /* of the listing in progress: later objects wait; 0 before its first page */
	uint64_t listed_ns; /* when the last complete listing began; 0: list again at once */
	struct read_set read_set;
	bool is_listing_full;
	uint64_t short_listing_count; /* until the next full one */
	bool has_listed_any;
	uint64_t unread_bytes; /* of the listed objects that are not begun */
	uint64_t measured_ns;  /* when a listing ended that has seen them all; else 0 */
};

static void reader_continue(struct store *s);

static struct listed *listed_new(const struct s3_object *o)
{
	struct listed *x = mem_alloc(sizeof *x + o->key.n + o->etag.n);
	memcpy(x->texts, o->key.p, o->key.n);
	if (o->etag.n) memcpy(x->texts + o->key.n, o->etag.p, o->etag.n);
	x->object = (struct s3_object) { slice_of(x->texts, o->key.n), slice_of(x->texts + o->key.n, o->etag.n),
		o->bytes, o->changed_ns };
	return x;
}

static int object_compare(const struct s3_object *a, const struct s3_object *b)
{
	if (a->changed_ns != b->changed_ns) return a->changed_ns < b->changed_ns ? -1 : 1;
	return slice_cmp(a->key, b->key);
}

static int listed_compare(const void *a, const void *b)
{
	return object_compare(&(*(struct listed *const *)a)->object, &(*(struct listed *const *)b)->object);
}

void s3_store_reader_free(struct store_reader *r)
{
	if (!r) return;
	for (size_t i = r->queue_at; i < r->queue_count; i++) mem_free(r->queue[i]);
	mem_free(r->queue);
	mem_free(r->current);
	mem_free(r->newest);
	read_set_deinit(&r->read_set);
	buf_deinit(&r->range);
	mem_free(r);
}

static bool reader_is_past(const struct store_reader *r, const struct s3_object *o)
{
	if (!r->newest) return false;
	return (r->is_by_time ? object_compare(o, &r->newest->object) : slice_cmp(o->key, r->newest->object.key)) <= 0;
}

/* ---- the position: magic, time, offset, tag, key, the newest's key and time, and the read set ----
 * One with PLAIN_POSITION_MAGIC ends with the first key, and is only read. */

static void reader_end_batch(struct store *s)
{
	const struct store_reader *r = s->reader;
	struct buf position = { 0 };
	buf_append_le32(&position, READ_SET_POSITION_MAGIC);
	buf_append_le64(&position, (uint64_t)r->current->object.changed_ns);
	buf_append_le64(&position, r->offset);
	frame_put_text(&position, r->current->object.etag);
	frame_put_text(&position, r->current->object.key);
	frame_put_text(&position, r->newest->object.key);
	buf_append_le64(&position, (uint64_t)r->newest->object.changed_ns);
	read_set_encode(&position, &r->read_set);
	link_batch_done(s->link, buf_slice(&position));
	buf_deinit(&position);
}

static bool key_is_valid(struct slice key) { return key.n > 0 && key.n <= S3_KEY_BYTES_MAX; }

static bool reader_seek(struct store_reader *r, struct slice position)
{
	enum { HEAD_BYTES = 20, TIME_BYTES = 8 };
	struct slice left = slice_from(position, HEAD_BYTES);
	struct s3_object o = { 0 };
	if (position.n == 0) return true;
	if (position.n < HEAD_BYTES || !frame_take_text(&left, &o.etag) || o.etag.n > S3_ETAG_BYTES_MAX) return false;
	o.changed_ns = (int64_t)le64_get(position.p + 4);
	o.key = left;
	struct s3_object newest = o;
	if (le32_get(position.p) == READ_SET_POSITION_MAGIC) {
		if (!frame_take_text(&left, &o.key) || !frame_take_text(&left, &newest.key) || left.n < TIME_BYTES ||
			!read_set_decode(&r->read_set, slice_from(left, TIME_BYTES)))
			return false;
		newest.changed_ns = (int64_t)le64_get(left.p);
	} else if (le32_get(position.p) != PLAIN_POSITION_MAGIC) {
		return false;
	}
	if (!key_is_valid(o.key) || !key_is_valid(newest.key)) return false;
	r->offset = le64_get(position.p + 12);
	r->current = listed_new(&o);
	r->newest = listed_new(&newest);
	return true;
}

/* ---- the lag ---- */

static uint64_t reader_interval_ns(const struct store *s)
{
	return MILLIS(connector_option_number(&s->link->definition, "interval_ms"));
}

/* The number of lines is known only if it is 0. */
static void reader_report_lag(struct store *s)
{
	const struct store_reader *r = s->reader;
	if (!r->measured_ns || io_now_ns(s->link->io) - r->measured_ns > reader_interval_ns(s) + LAG_AGE_NS_MAX) return;
	uint64_t bytes = r->unread_bytes;
	if (r->current && r->offset < r->current->object.bytes) bytes += r->current->object.bytes - r->offset;
	link_set_lag(s->link,
		(struct source_lag) {
			.msgs = bytes ? -1 : 0, .bytes = (int64_t)u64_min(bytes, INT64_MAX), .held_bytes = -1 });
}

/* ---- listing ---- */

static bool key_has_suffix(struct slice key, struct slice suffix)
{
	return key.n >= suffix.n && slice_eq(slice_from(key, key.n - suffix.n), suffix);
}

static void reader_take_listed(struct store *s, const struct s3_object *o)
{
	struct store_reader *r = s->reader;
	struct s3_object *current = r->current ? &r->current->object : NULL;
	if (o->bytes == 0 || !slice_has_prefix(o->key, buf_slice(&s->prefix)) ||
		!key_has_suffix(o->key, slice_of_str(connector_option(&s->link->definition, "suffix"))))
		return;
	r->has_listed_any = true;
	if (current && slice_eq(o->key, current->key) && slice_eq(o->etag, current->etag)) current->bytes = o->bytes;
	bool is_past = reader_is_past(r, o);
	if (is_past && (!r->is_listing_full || !read_set_take_listed(&r->read_set, o))) return;
	r->unread_bytes += o->bytes;
	if (is_past && !r->is_by_time && r->queue_count >= QUEUE_MAX) return; /* the next listing finds it again */
	if (!s->link->is_probe && (!r->is_by_time || is_past || o->changed_ns < r->settled_ns))
		r->queue[r->queue_count++] = listed_new(o);
}

static void reader_report_gap(struct store *s, const struct read_set_outcome *found)
{
	if (found->lost_count)
		link_missed(s->link, 0,
			"at least %llu objects under \"%s\" were completed late, and are too many or too old "
			"to find: copy each to a new name to have it read",
			(unsigned long long)found->lost_count, buf_str(&s->prefix));
	else
		link_missed(s->link, 0,
			"so many objects under \"%s\" were removed or replaced while the source was stopped "
			"that it cannot tell whether an upload was completed late",
			buf_str(&s->prefix));
}

/* Keeps the oldest objects. A later listing finds the others. */
static void reader_sort_queue(struct store_reader *r)
{
	qsort(r->queue, r->queue_count, sizeof(struct listed *), listed_compare);
	if (r->queue_count > QUEUE_MAX) r->listed_ns = 0;
	while (r->queue_count > QUEUE_MAX) mem_free(r->queue[--r->queue_count]);
}

static void reader_list_page(struct store *s, struct slice token);
static void reader_list(struct store *s);

/* An empty listing changes no read set: a store that is starting may show none of its objects. */
static void reader_end_listing(struct store *s, bool is_complete)
{
	struct store_reader *r = s->reader;
	struct read_set_outcome found = { 0 };
	if (r->is_listing_full && r->has_listed_any)
		found = read_set_end_listing(&r->read_set, r->newest ? r->newest->object.changed_ns : 0);
	if (found.has_unread || r->queue_count >= QUEUE_MAX) r->short_listing_count = 0;
	if (is_complete && !found.has_unread)
		r->measured_ns = io_now_ns(s->link->io);
	else
		r->listed_ns = 0;
	reader_report_lag(s);
	if (s->link->is_probe) {
		if (found.has_unread)
			reader_list(s);
		else
			link_passed(s->link);
		return;
	}
	if (found.has_gap) reader_report_gap(s, &found);
	if (found.has_changed && r->current)
		reader_end_batch(s);
	else if (r->queue_count || !link_note_recovery(s->link))
		reader_continue(s);
}

static void reader_list_done(void *arg, const struct s3_result *result)
{
	struct store *s = arg;
	struct store_reader *r = s->reader;
	s->request = NULL;
	if (result->error != OK) {
		s3_store_fail(s, "listing", result);
		return;
	}
	if (r->settled_ns == 0)
		r->settled_ns = (result->service_ns ? result->service_ns : io_wall_ns(s->link->io)) -
				(int64_t)SECONDS(connector_option_number(&s->link->definition, "settle_s"));
	for (size_t i = 0; i < result->count; i++) reader_take_listed(s, &result->objects[i]);
	if (r->is_by_time && (r->queue_count > QUEUE_MAX || result->next_page.n == 0)) reader_sort_queue(r);
	bool is_page_past = r->is_listing_full; /* the next page may have earlier names too */
	for (size_t i = 0; i < result->count; i++) is_page_past &= reader_is_past(r, &result->objects[i]);
	r->short_listing_count += !r->is_by_time && is_page_past && result->next_page.n;
	if (result->next_page.n && (r->is_by_time || is_page_past || r->queue_count == 0))
		reader_list_page(s, result->next_page);
	else
		reader_end_listing(s, result->next_page.n == 0);
}

static void reader_list_page(struct store *s, struct slice token)
{
	const struct store_reader *r = s->reader;
	const struct s3_page page = { .prefix = buf_slice(&s->prefix),
		.after = r->newest && !r->is_listing_full ? r->newest->object.key : SLICE_NULL,
		.token = token };
	s->request = s3_list(&s->bucket, &page, reader_list_done, s);
}

static void reader_list(struct store *s)
{
	struct store_reader *r = s->reader;
	ASSERT(r->queue_at == r->queue_count);
	r->queue_at = r->queue_count = 0;
	r->settled_ns = 0;
	r->unread_bytes = r->measured_ns = 0;
	r->has_listed_any = false;
	const bool is_due = r->short_listing_count == 0 || read_set_needs_listing(&r->read_set);
	r->is_listing_full = r->is_by_time || (is_due && !s->link->is_probe);
	r->short_listing_count = is_due ? 0 : r->short_listing_count - 1;
	if (r->is_listing_full) read_set_begin_listing(&r->read_set);
	r->listed_ns = io_now_ns(s->link->io);
	reader_list_page(s, SLICE_NULL);
}

/* Waits for the time of the next listing, and keeps the lag from becoming unknown meanwhile. */
static void reader_wait(struct io_timer *t)
{
	struct store *s = CONTAINER_OF(t, struct store, timer);
	const struct store_reader *r = s->reader;
	uint64_t due_ns = r->listed_ns ? r->listed_ns + reader_interval_ns(s) : 0, now_ns = io_now_ns(s->link->io);
	reader_report_lag(s);
	if (due_ns <= now_ns)
		reader_list(s);
	else
		io_timer_start(s->link->io, t, u64_min(due_ns - now_ns, LAG_REPORTS_APART_NS));
}

/* ---- lines ---- */

static void reader_leave_object(struct store_reader *r)
{
	r->offset = r->skipped_from = OBJECT_DONE;
	r->used_bytes = 0;
	r->has_end = false;
	buf_deinit(&r->range);
}

static void reader_get_done(void *arg, const struct s3_result *result)
{
	struct store *s = arg;
	struct store_reader *r = s->reader;
	s->request = NULL;
	if (result->error == ERR_NOT_FOUND || result->error == ERR_EXISTS || result->is_archived) {
		link_missed(s->link, 0, "the object %.*s was %s after %llu of its bytes were read%s",
			SLICE_FMT(r->current->object.key),
			result->is_archived           ? "found archived"
			: result->error == ERR_EXISTS ? "replaced"
						      : "removed",
			(unsigned long long)r->offset,
			result->is_archived ? ": restore it, and copy it to a new name to have it read" : "");
		reader_leave_object(r);
		reader_end_batch(s);
	} else if (result->error != OK) {
		s3_store_fail(s, "reading from", result);
	} else if (r->offset == 0 && r->range.n == 0 && slice_has_prefix(result->body, SLICE("\x1f\x8b"))) {
		link_fail(s->link, "the object %.*s is compressed: remove it, or choose others with the option suffix",
			SLICE_FMT(r->current->object.key));
	} else {
		buf_append_slice(&r->range, result->body);
		r->has_end = result->body.n == 0 || r->offset + r->range.n >= result->object.bytes;
		reader_continue(s);
	}
}

static void reader_get(struct store *s)
{
	struct store_reader *r = s->reader;
	if (r->used_bytes) buf_consume(&r->range, r->used_bytes);
	r->used_bytes = 0;
	const struct s3_range range = { r->current->object.key, r->current->object.etag, r->offset + r->range.n,
		RANGE_BYTES };
	s->request = s3_get(&s->bucket, &range, reader_get_done, s);
}

/* `is_whole`: the line has its end. Empty lines are left out. */
static enum link_emitted reader_emit_line(struct store *s, struct slice line, bool is_whole)
{
	struct store_reader *r = s->reader;
	struct buf header = { 0 };
	char offset[U64_TEXT_MAX];
	if (is_whole && line.n && line.p[line.n - 1] == '\r') line.n--;
	if (r->offset == 0 && slice_has_prefix(line, SLICE("\xef\xbb\xbf")))
		line = slice_from(line, 3); /* a byte order mark */
	if (line.n == 0 || r->skipped_from != OBJECT_DONE) return LINK_TAKEN;
	connector_header_add(&header, SLICE("S3-Key"), r->current->object.key);
	connector_header_add(&header, SLICE("S3-Offset"), slice_of(offset, u64_text(offset, r->offset)));
	enum link_emitted emitted = is_whole ? link_emit(s->link, buf_slice(&header), line)
					     : link_emit_oversize(s->link, buf_slice(&header));
	buf_deinit(&header);
	return emitted;
}

/* Returns LINK_TAKEN when the range has no further line. */
static enum link_emitted reader_emit_range(struct store *s)
{
	struct store_reader *r = s->reader;
	while (r->used_bytes < r->range.n) {
		struct slice left = slice_from(buf_slice(&r->range), r->used_bytes);
		ptrdiff_t end = slice_find(left, '\n');
		bool is_whole = end >= 0 || r->has_end;
		if (!is_whole && left.n <= s->link->batch.msg_bytes_max && r->skipped_from == OBJECT_DONE) break;
		enum link_emitted emitted =
			reader_emit_line(s, end < 0 ? left : slice_first(left, (size_t)end), is_whole);
		if (emitted != LINK_TAKEN) return emitted;
		r->skipped_from = is_whole ? OBJECT_DONE : u64_min(r->skipped_from, r->offset);
		size_t bytes = end < 0 ? left.n : (size_t)end + 1;
		r->used_bytes += bytes;
		r->offset += bytes;
	}
	if (r->has_end) reader_leave_object(r);
	return LINK_TAKEN;
}

static void reader_begin_object(struct store *s, struct listed *next /* taken */)
{
	struct store_reader *r = s->reader;
	r->unread_bytes -= next->object.bytes;
	read_set_add(&r->read_set, &next->object);
	if (!reader_is_past(r, &next->object)) { /* else it has appeared late */
		mem_free(r->newest);
		r->newest = listed_new(&next->object);
	}
	mem_free(r->current);
	r->current = next;
	r->offset = 0;
	reader_get(s);
}

static void reader_continue(struct store *s)
{
	struct store_reader *r = s->reader;
	struct link *l = s->link;
	if (r->offset != OBJECT_DONE) {
		if (reader_emit_range(s) == LINK_FAILED) return;
		ASSERT(l->batch.count == 0 || r->skipped_from == OBJECT_DONE); /* no position inside a line */
		reader_report_lag(s);
		if (l->batch.count || r->offset == OBJECT_DONE)
			reader_end_batch(s);
		else
			reader_get(s);
	} else if (r->queue_at < r->queue_count) {
		reader_begin_object(s, r->queue[r->queue_at++]);
	} else {
		s->timer.fire = reader_wait;
		io_timer_start(l->io, &s->timer, 0);
	}
}

/* After a change of these settings, the objects before the position count as read. */
static uint64_t store_scope(const struct store *s)
{
	const struct slice parts[] = { s->bucket.name, buf_slice(&s->prefix),
		slice_of_str(connector_option(&s->link->definition, "suffix")),
		slice_of_str(connector_option(&s->link->definition, "order")) };
	struct buf all = { 0 };
	for (size_t i = 0; i < COUNT_OF(parts); i++) frame_put_text(&all, parts[i]);
	uint64_t scope = hash_bytes(all.p, all.n, 0);
	buf_deinit(&all);
	return scope;
}

/* Returns false after link_fail. */
static bool reader_open(struct store *s)
{
	struct store_reader *r = s->reader = NEW(struct store_reader);
	r->is_by_time = strcmp(connector_option(&s->link->definition, "order"), "time") == 0;
	r->queue = mem_alloc((QUEUE_MAX + S3_LIST_KEYS_MAX) * sizeof(struct listed *));
	r->read_set.is_by_name = !r->is_by_time;
	r->read_set.scope = store_scope(s);
	reader_leave_object(r);
	if (reader_seek(r, buf_slice(&s->link->position))) return true;
	link_fail(s->link, "the flow's position is of another kind of connector: remove the flow, and add it again");
	return false;
}

void s3_store_read(struct link *l)
{
	struct store *s = l->state;
	if (s->reader || reader_open(s)) reader_continue(s);
}

void s3_store_measure(struct link *l)
{
	struct store *s = l->state;
	if (s->reader || reader_open(s)) reader_list(s);
}

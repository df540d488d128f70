/* SPDX-License-Identifier: Apache-2.0 */
/* The state machine under random records: two machines agree, and a capture (with aborted ones in between) restores
 * to the same state and hash. Then tests of single records. */
#include "check.h"

#include <stdlib.h>

#include "machine.h"
#include "state_table.h"
#include "thebes/stream/cancel.h"

/* ---- a state store in memory ---- */

struct pair {
	struct buf key, value;
};
struct store {
	struct pair *pairs;
	size_t count, cap;
};

static struct pair *store_find(struct store *t, struct slice key)
{
	for (size_t i = 0; i < t->count; i++)
		if (slice_eq(buf_slice(&t->pairs[i].key), key)) return &t->pairs[i];
	return NULL;
}

static void store_take(struct store *t, const struct state_batch *batch)
{
	struct slice in = buf_slice(&batch->ops), key, value;
	bool put;
	while (state_batch_next(&in, &put, &key, &value) == OK) {
		struct pair *p = store_find(t, key);
		if (!put) {
			if (!p) continue;
			buf_deinit(&p->key);
			buf_deinit(&p->value);
			*p = t->pairs[--t->count];
			continue;
		}
		if (!p) {
			if (t->count == t->cap) {
				t->cap = t->cap ? t->cap * 2 : 64;
				t->pairs = mem_realloc(t->pairs, t->cap * sizeof *t->pairs);
			}
			p = &t->pairs[t->count++];
			*p = (struct pair) { 0 };
			buf_append_slice(&p->key, key);
		}
		buf_clear(&p->value);
		buf_append_slice(&p->value, value);
	}
}

static int by_key(const void *a, const void *b)
{
	return slice_cmp(buf_slice(&((const struct pair *)a)->key), buf_slice(&((const struct pair *)b)->key));
}

static void store_deinit(struct store *t)
{
	for (size_t i = 0; i < t->count; i++) {
		buf_deinit(&t->pairs[i].key);
		buf_deinit(&t->pairs[i].value);
	}
	mem_free(t->pairs);
}

static enum err restore(struct machine *m, struct store *t, const struct stream_config *c)
{
	enum err e = OK;
	struct machine made; /* separate, as for a worker */
	(void)c;
	machine_init(&made, &(struct stream_config) { 0 }, 99);
	qsort(t->pairs, t->count, sizeof *t->pairs, by_key);
	for (size_t i = 0; i < t->count && e == OK; i++)
		e = machine_restore(&made, buf_slice(&t->pairs[i].key), buf_slice(&t->pairs[i].value));
	if (e == OK) e = machine_restored(&made);
	machine_move(m, &made);
	machine_deinit(&made);
	return e;
}

/* ---- histories ---- */

struct history {
	uint64_t random, index;
	int64_t time_ns;
	struct machine m;
	struct store store;
	struct buf subject_of; /* of each sequence: u8 subject, u8 payload bytes; 255 = none */
	struct machine
		/* gets the same records, but those of a capture in progress only after it: they are in `late` */
		*still;
	struct buf late;
	bool is_capturing;
};

static uint64_t below(struct history *h, uint64_t bound)
{
	h->random ^= h->random << 13;
	h->random ^= h->random >> 7;
	h->random ^= h->random << 17;
	return h->random % bound;
}

static struct stream_config config_of(const char *json)
{
	struct stream_config c;
	struct js_error e;
	if (!stream_config_parse(&c, slice_of_str(json), &e)) fail_msg("%s: %s", json, e.text);
	return c;
}

static void apply_still(struct history *h, const struct record *r)
{
	struct machine_event ev;
	if (!h->still) return;
	if (!h->is_capturing) {
		assert_int_equal(machine_apply(h->still, h->index, r, &ev), OK);
		return;
	}
	struct buf b = { 0 };
	batch_begin(&b);
	batch_add(&b, r);
	batch_end(&b, r->seq);
	buf_append_le32(&h->late, (uint32_t)b.n);
	buf_append_slice(&h->late, buf_slice(&b));
	buf_deinit(&b);
}

static void catch_up(struct history *h)
{
	struct batch_head head;
	struct slice records;
	struct record r;
	h->is_capturing = false;
	for (struct slice in = buf_slice(&h->late); in.n; in = slice_from(in, 4 + le32_get(in.p))) {
		assert_int_equal(batch_open(slice_of(in.p + 4, le32_get(in.p)), &head, &records), OK);
		assert_int_equal(record_next(&records, &r), OK);
		apply_still(h, &r);
	}
	buf_clear(&h->late);
}

static struct machine_event apply(struct history *h, struct record r)
{
	struct machine_event ev;
	h->time_ns += 1 + (int64_t)below(h, 1000000000);
	r.time_ns = h->time_ns;
	assert_int_equal(machine_apply(&h->m, ++h->index, &r, &ev), OK);
	h->m.index = h->index;
	apply_still(h, &r);
	return ev;
}

static const char payload[256];

static void publish(struct history *h, unsigned subject, size_t n, const char *headers, uint8_t flags)
{
	char name[16];
	int len = snprintf(name, sizeof name, "s.%u", subject);
	uint8_t note[2] = { (uint8_t)subject, (uint8_t)n },
		trailer[RECORD_TRAILER_MAX] = { note[0], note[1], [FINGERPRINT_BYTES] = 1 };
	apply(h, (struct record) { .kind = RECORD_MSG,
			 .flags = flags,
			 .seq = h->m.seqs.last_seq + 1,
			 .subject = slice_of(name, (size_t)len),
			 .headers = headers ? slice_of_str(headers) : SLICE_NULL,
			 .payload = slice_of(payload, n),
			 .trailer = slice_of(trailer, h->still ? n % 3 * RECORD_TRAILER_UNIT : 0) });
	buf_append(&h->subject_of, note, 2);
}

static void consume(struct history *h)
{
	apply(h, (struct record) { .kind = RECORD_SKIP, .seq = h->m.seqs.last_seq + 1 });
	buf_append(&h->subject_of, "\xff\0", 2);
}

static void drop_some(struct history *h)
{
	struct buf b = { 0 };
	uint64_t first = h->m.seqs.first_seq, span = h->m.seqs.last_seq - first + 1;
	drop_begin(&b, below(h, 20) ? 0 : (first + below(h, span + 1)) >> SEQ_BLOCK_SHIFT);
	for (uint64_t n = below(h, 30); n > 0 && span; n--) {
		uint64_t seq = first + below(h, span);
		char name[16];
		if (seq == 0) continue;
		const uint8_t *note = h->subject_of.p + (seq - 1) * 2;
		if (note[0] == 255) continue;
		int len = snprintf(name, sizeof name, "s.%u", note[0]);
		drop_add(&b, seq, stream_msg_bytes(&h->m.config, (size_t)len, 0, note[1]), slice_of(name, (size_t)len));
	}
	apply(h, (struct record) { .kind = RECORD_DROP, .payload = buf_slice(&b) });
	buf_deinit(&b);
}

static void any_record(struct history *h)
{
	uint64_t what = below(h, 1000);
	char headers[64];
	if (what < 800) {
		publish(h, (unsigned)below(h, 60), (size_t)below(h, 200), NULL, 0);
	} else if (what < 850) {
		(void)snprintf(headers, sizeof headers, "NATS/1.0\r\nNats-Msg-Id: %u\r\nNats-TTL: %u\r\n\r\n",
			(unsigned)below(h, 500), 1 + (unsigned)below(h, 500));
		publish(h, 200 + (unsigned)below(h, 3), 0, headers, 0);
		/* its headers count, too: left to removals of whole blocks */
		h->subject_of.p[h->subject_of.n - 2] = 255;
	} else if (what < 870) {
		consume(h);
	} else if (what < 990) {
		drop_some(h);
	} else if (what < 994) {
		publish(h, (unsigned)below(h, 60), 10, NULL, MACHINE_ROLLUP_SUBJECT);
	} else if (what == 995 && below(h, 4) == 0) {
		publish(h, 1, 10, NULL, MACHINE_ROLLUP_ALL);
	} else if (what == 996 && below(h, 4) == 0) {
		apply(h, (struct record) { .kind = RECORD_CLEAR });
	} else if (what == 998 && below(h, 4) == 0) {
		uint64_t far = below(h, 3000);
		apply(h, (struct record) { .kind = RECORD_JUMP, .seq = h->m.seqs.last_seq + far });
		for (; far; far--) buf_append(&h->subject_of, "\xff\0", 2);
	} else if (what == 997) {
		char json[200];
		(void)snprintf(json, sizeof json,
			"{\"name\":\"S\",\"max_msgs_per_subject\":%d,\"allow_rollup_hdrs\":true,\"duplicate_window\":"
			"60000000000,\"allow_msg_ttl\":true,\"metadata\":{\"thebes.dedup_content\":\"5m\"}}",
			(int)below(h, 60) - 10);
		apply(h, (struct record) { .kind = RECORD_CONFIG, .payload = slice_of_str(json) });
	}
}

/* Both have the same entries, and none of a message that was removed. */
static void check_expiries_equal(struct machine *a, struct machine *b)
{
	enum { MANY = 10000 };
	static struct expiry x[MANY], y[MANY];
	size_t n = expiries_due(&a->expiries, EXPIRY_NEVER, x, MANY);
	assert_int_equal(n, a->expiries.count);
	assert_int_equal(expiries_due(&b->expiries, EXPIRY_NEVER, y, MANY), n);
	for (size_t i = 0; i < n; i++) {
		assert_memory_equal(&x[i], &y[i], sizeof x[i]);
		assert_true(seq_index_is_live(&a->seqs, x[i].seq));
	}
}

static void check_fingerprints_equal(const struct dedup *a, const struct dedup *b)
{
	assert_int_equal(a->count, b->count);
	for (size_t i = 0; i < a->block_count; i++) {
		const struct dedup_block *block = &a->blocks[a->at + i];
		for (uint32_t k = 0; k < block->count; k++) {
			struct fingerprint f = fingerprint_get(dedup_block_fingerprint(block, k));
			assert_int_not_equal(dedup_find(a, f, 0), 0);
			assert_int_equal(dedup_find(a, f, 0), dedup_find(b, f, 0));
		}
	}
}

static void check_equal(struct machine *a, struct machine *b)
{
	assert_int_equal(a->hash, b->hash);
	assert_int_equal(a->seqs.live, b->seqs.live);
	assert_int_equal(a->seqs.bytes, b->seqs.bytes);
	assert_int_equal(a->seqs.first_seq, b->seqs.first_seq);
	assert_int_equal(a->seqs.last_seq, b->seqs.last_seq);
	assert_int_equal(a->time_ns, b->time_ns);
	assert_int_equal(a->last_time_ns, b->last_time_ns);
	assert_int_equal(a->subjects.table.count, b->subjects.table.count);
	check_fingerprints_equal(&a->ids, &b->ids);
	check_fingerprints_equal(&a->payloads, &b->payloads);
	assert_true(fingerprint_eq(a->payload_key, b->payload_key));
	assert_true(slice_eq(buf_slice(&a->last_msg_id), buf_slice(&b->last_msg_id)));
	check_expiries_equal(a, b);
	assert_true(stream_config_equal(&a->config, &b->config));
	for (uint64_t seq = 1; seq <= a->seqs.last_seq; seq++)
		assert_int_equal(seq_index_is_live(&a->seqs, seq), seq_index_is_live(&b->seqs, seq));
	for (uint32_t i = 0; i < a->subjects.table.id_next; i++) {
		const struct subject_entry *x = subjects_by_id(&a->subjects, i), *y = subjects_by_id(&b->subjects, i);
		assert_int_equal(x == NULL, y == NULL);
		if (!x) continue;
		assert_true(slice_eq(subjects_name(&a->subjects, x), subjects_name(&b->subjects, y)));
		assert_int_equal(subject_msg_count(x), subject_msg_count(y));
		assert_int_equal(subject_last_seq(x), subject_last_seq(y));
		assert_int_equal(subject_kept_count(x), subject_kept_count(y));
		for (uint32_t k = 0; k < subject_kept_count(x); k++) {
			assert_int_equal(subject_kept_at(x, k).seq, subject_kept_at(y, k).seq);
			assert_int_equal(subject_kept_at(x, k).bytes, subject_kept_at(y, k).bytes);
		}
	}
}

static void capture_whole(struct machine *m, struct state_batch *batch, bool all)
{
	uint64_t work = UINT64_MAX;
	machine_capture(m, batch, all);
	assert_true(machine_capture_more(m, batch, &work));
}

/* A checkpoint: the captured state reaches the store, or the capture is aborted. Records are applied meanwhile. */
static void capture(struct history *h, bool confirmed)
{
	struct state_batch batch = { 0 };
	capture_whole(&h->m, &batch, false);
	if (confirmed) store_take(&h->store, &batch);
	state_batch_deinit(&batch);
}

/* In slices, with records in between; some captures are aborted in the middle. */
static unsigned capture_slowly(struct history *h)
{
	struct state_batch batch = { 0 };
	unsigned slices = 0;
	machine_capture(&h->m, &batch, false);
	h->is_capturing = true;
	for (bool is_whole = false; !is_whole; slices++) {
		uint64_t work = below(h, 1500);
		is_whole = machine_capture_more(&h->m, &batch, &work);
		for (unsigned n = (unsigned)below(h, 12); !is_whole && n; n--) any_record(h);
		if (is_whole || below(h, 100)) continue;
		state_batch_deinit(&batch);
		catch_up(h);
		machine_capture(&h->m, &batch, false);
		h->is_capturing = true;
	}
	store_take(&h->store, &batch);
	state_batch_deinit(&batch);
	return slices;
}

static void captured_state_restores(void **state)
{
	struct stream_config c = config_of(
		"{\"name\":\"S\",\"allow_rollup_hdrs\":true,\"allow_msg_ttl\":true,\"duplicate_window\":60000000000}");
	(void)state;
	for (uint64_t seed = 1; seed <= 20; seed++) {
		struct history h = { .random = seed * 0x9e3779b97f4a7c15u, .time_ns = 1000 };
		struct machine still;
		machine_init(&h.m, &c, seed);
		machine_init(&still, &c, seed);
		h.still = &still;
		unsigned given_up = 0, restored = 0, slices = 0;
		for (unsigned checkpoint = 0; checkpoint < 25; checkpoint++) {
			for (unsigned n = 0; n < 200; n++) any_record(&h);
			if (below(&h, 3) == 0) { /* the checkpoint fails, and the next one must include its changes */
				capture(&h, false);
				for (unsigned n = 0; n < 50; n++) any_record(&h);
				given_up++;
			}
			slices += capture_slowly(&h);
			struct machine again;
			assert_int_equal(restore(&again, &h.store, &c), OK);
			check_equal(&still, &again);
			machine_deinit(&again);
			catch_up(&h);
			check_equal(&h.m, &still);
			restored++;
			/* records between a capture and its completion belong to the next one */
			for (unsigned n = 0; n < 20; n++) any_record(&h);
			machine_checkpointed(&h.m);
		}
		assert_true(given_up > 0 && restored == 25 && slices > 8 * restored);
		machine_deinit(&still);
		machine_deinit(&h.m);
		buf_deinit(&h.late);
		store_deinit(&h.store);
		buf_deinit(&h.subject_of);
	}
	stream_config_deinit(&c);
}

static void whole_capture_stands_alone(void **state)
{
	struct stream_config c = config_of("{\"name\":\"S\"}");
	struct history h = { .random = 77, .time_ns = 1000 };
	struct store whole = { 0 };
	struct state_batch batch = { 0 };
	(void)state;
	machine_init(&h.m, &c, 1);
	for (unsigned n = 0; n < 3000; n++) any_record(&h);
	capture(&h, true);
	machine_checkpointed(&h.m);
	capture_whole(&h.m, &batch, true); /* for a snapshot: everything, even if nothing has changed */
	store_take(&whole, &batch);
	state_batch_deinit(&batch);
	struct machine again;
	assert_int_equal(restore(&again, &whole, &c), OK);
	check_equal(&h.m, &again);
	machine_deinit(&again);
	machine_deinit(&h.m);
	store_deinit(&whole);
	store_deinit(&h.store);
	buf_deinit(&h.subject_of);
	stream_config_deinit(&c);
}

static void damaged_state_is_refused(void **state)
{
	struct stream_config c = config_of("{\"name\":\"S\"}");
	struct history h = { .random = 5, .time_ns = 1000 };
	struct machine again;
	(void)state;
	machine_init(&h.m, &c, 1);
	for (unsigned n = 0; n < 40; n++) publish(&h, n % 3, 10, NULL, 0);
	capture(&h, true);
	for (size_t i = 0; i < h.store.count; i++) { /* without one value the parts are inconsistent */
		struct pair removed = h.store.pairs[i];
		if (removed.key.p[0] == 'c' || removed.key.p[0] == 'e') continue; /* a state may lack these */
		h.store.pairs[i] = h.store.pairs[--h.store.count];
		assert_int_equal(restore(&again, &h.store, &c), removed.key.p[0] == 'h' ? OK : ERR_CORRUPT);
		machine_deinit(&again);
		h.store.pairs[h.store.count++] = removed;
	}
	machine_deinit(&h.m);
	store_deinit(&h.store);
	buf_deinit(&h.subject_of);
	stream_config_deinit(&c);
}

static void limits_per_subject(void **state)
{
	struct stream_config c = config_of("{\"name\":\"S\"}");
	struct history h = { .random = 5, .time_ns = 1000 };
	(void)state;
	machine_init(&h.m, &c, 1);
	for (unsigned n = 0; n < 5; n++) publish(&h, 7, 10, NULL, 0);
	const char *json = "{\"name\":\"S\",\"max_msgs_per_subject\":3}";
	apply(&h, (struct record) { .kind = RECORD_CONFIG, .payload = slice_of_str(json) });
	publish(&h, 7, 10, NULL, 0);
	/* the index does not have the older ones: nothing is removed here, least of all the newest (the leader reads
	 * and removes them) */
	assert_int_equal(h.m.seqs.live, 6);
	assert_true(seq_index_is_live(&h.m.seqs, 6));
	for (unsigned n = 0; n < 5; n++) publish(&h, 8, 10, NULL, 0);
	assert_int_equal(subject_msg_count(subjects_find(&h.m.subjects, SLICE("s.8"))), 3);
	assert_false(seq_index_is_live(&h.m.seqs, 7));
	assert_true(seq_index_is_live(&h.m.seqs, 11));
	json = "{\"name\":\"S\",\"max_msgs_per_subject\":1}";
	apply(&h, (struct record) { .kind = RECORD_CONFIG, .payload = slice_of_str(json) });
	/* the index has them: removed at once */
	assert_int_equal(subject_msg_count(subjects_find(&h.m.subjects, SLICE("s.8"))), 1);
	machine_deinit(&h.m);
	buf_deinit(&h.subject_of);
	stream_config_deinit(&c);
}

static void poison_is_refused(void **state)
{
	struct stream_config c = config_of("{\"name\":\"S\"}");
	struct machine m;
	struct machine_event ev;
	(void)state;
	machine_init(&m, &c, 1);
	static const uint8_t drop_far[8] = { 1 }, drop_cut[12] = { 0 };
	const struct record bad[] = {
		{ .kind = 0 },
		{ .kind = RECORD_KIND_END },
		{ .kind = RECORD_MSG, .seq = 2, .subject = SLICE("a") },
		{ .kind = RECORD_MSG, .seq = 1 },
		{ .kind = RECORD_SKIP, .seq = 3 },
		{ .kind = RECORD_DROP },
		{ .kind = RECORD_DROP, .payload = slice_of(drop_far, sizeof drop_far) },
		{ .kind = RECORD_DROP, .payload = slice_of(drop_cut, sizeof drop_cut) },
		{ .kind = RECORD_CONFIG, .payload = SLICE("{}") },
	};
	for (size_t i = 0; i < COUNT_OF(bad); i++) {
		uint64_t last_seq = 0;
		assert_int_equal(machine_check(&bad[i], &last_seq), ERR_CORRUPT);
		assert_int_equal(last_seq, 0);
		assert_int_equal(machine_apply(&m, 1, &bad[i], &ev), ERR_CORRUPT);
	}
	assert_int_equal(m.hash, 0);
	machine_deinit(&m);
	stream_config_deinit(&c);
}

/* The index is rebuilt from readable messages. It can be captured and restored, and its counts are right. */
static void rebuild_keeps_readable_messages(void **state)
{
	struct stream_config c = config_of("{\"name\":\"S\",\"max_msgs_per_subject\":2000}");
	struct machine m, back;
	struct machine_event ev;
	struct machine_rebuild v;
	struct store store = { 0 };
	struct state_batch batch = { 0 };
	static const struct slice subjects[] = { SLICE("a"), SLICE("b"), SLICE("c") };
	struct record r = { .kind = RECORD_MSG, .payload = SLICE("payload") };
	(void)state;
	machine_init(&m, &c, 1);
	for (uint64_t seq = 1; seq <= 3000; seq++) {
		r.seq = seq;
		r.subject = subjects[seq % 3];
		assert_int_equal(machine_apply(&m, seq, &r, &ev), OK);
	}
	machine_remove(&m, 7, subjects[7 % 3], m.seqs.bytes / 3000);
	uint64_t each = m.seqs.bytes / 2999;
	machine_rebuild_init(&v, 2);
	for (uint64_t seq = 1; seq <= 3000; seq++) {
		if ((seq >= 100 && seq < 1500) || seq > 2990) continue; /* damaged */
		r.seq = seq;
		r.subject = subjects[seq % 3];
		machine_rebuild_msg(&m, &v, &r); /* 7 among them, which was removed */
	}
	assert_int_equal(machine_rebuilt(&m, &v), 1400 + 10);
	machine_rebuild_deinit(&v);
	assert_int_equal(m.seqs.live, 2999 - 1410);
	assert_int_equal(m.seqs.bytes, m.seqs.live * each);
	assert_int_equal(m.seqs.last_seq, 3000);
	assert_false(
		seq_index_is_live(&m.seqs, 7) || seq_index_is_live(&m.seqs, 100) || seq_index_is_live(&m.seqs, 3000));
	assert_int_equal(subject_last_seq(subjects_find(&m.subjects, SLICE("a"))), 2988);
	seq_index_skip_to(&m.seqs, 5000);
	r.seq = 5001;
	assert_int_equal(machine_apply(&m, 3001, &r, &ev), OK);
	capture_whole(&m, &batch, true);
	store_take(&store, &batch);
	assert_int_equal(restore(&back, &store, &c), OK);
	assert_int_equal(back.seqs.live, m.seqs.live);
	assert_int_equal(back.seqs.last_seq, 5001);
	assert_int_equal(subject_msg_count(subjects_find(&back.subjects, SLICE("b"))),
		subject_msg_count(subjects_find(&m.subjects, SLICE("b"))));
	seq_index_skip_to(&m.seqs, (uint64_t)1 << 40); /* the size of a gap does not prove a purge */
	assert_int_equal(m.seqs.live, back.seqs.live);
	assert_int_equal(m.seqs.last_seq, (uint64_t)1 << 40);
	state_batch_deinit(&batch);
	store_deinit(&store);
	machine_deinit(&back);
	machine_deinit(&m);
	stream_config_deinit(&c);
}

/* Every message has its own subject, and only the newest stay: memory depends on the existing subjects. */
static void subjects_that_went_cost_nothing(void **state)
{
	enum { MSGS = 1000 * 1000, KEPT = 1000, CHECKPOINT = 100 * 1000 };
	(void)state;
	struct machine m, again;
	struct store store = { 0 };
	struct stream_config c;
	struct js_error error;
	struct machine_event ev;
	assert_true(stream_config_parse(&c, SLICE("{\"name\":\"S\",\"subjects\":[\"device.*\"]}"), &error));
	machine_init(&m, &c, 1);
	struct buf drop = { 0 };
	for (uint64_t seq = 1; seq <= MSGS; seq++) {
		char name[32];
		int n = snprintf(name, sizeof name, "device.%llu", (unsigned long long)seq);
		struct record r = {
			.kind = RECORD_MSG, .seq = seq, .time_ns = (int64_t)seq, .subject = slice_of(name, (size_t)n)
		};
		assert_int_equal(machine_apply(&m, seq, &r, &ev), OK);
		if (seq > KEPT) {
			n = snprintf(name, sizeof name, "device.%llu", (unsigned long long)(seq - KEPT));
			buf_clear(&drop);
			drop_begin(&drop, 0);
			drop_add(&drop, seq - KEPT, stream_msg_bytes(&c, (size_t)n, 0, 0), slice_of(name, (size_t)n));
			r = (struct record) {
				.kind = RECORD_DROP, .time_ns = (int64_t)seq, .payload = buf_slice(&drop)
			};
			assert_int_equal(machine_apply(&m, seq, &r, &ev), OK);
			assert_int_equal(ev.removed, 1);
		}
		if (seq % CHECKPOINT) continue;
		struct state_batch batch = { 0 };
		capture_whole(&m, &batch, false);
		store_take(&store, &batch);
		state_batch_deinit(&batch);
		machine_checkpointed(&m);
	}
	assert_int_equal(m.seqs.live, KEPT);
	assert_int_equal(restore(&again, &store, &c), OK);
	assert_int_equal(again.hash, m.hash);
	const struct subjects *both[] = { &m.subjects, &again.subjects };
	for (size_t i = 0; i < COUNT_OF(both); i++) {
		assert_int_equal(both[i]->table.count, KEPT);
		assert_true(both[i]->table.id_next <= KEPT + 1);
		assert_true(both[i]->table.id_cap <= 4 * KEPT && both[i]->free_cap <= 4 * KEPT);
		assert_true(both[i]->dirty.page_cap <= 1);
	}
	assert_true(store.count <= KEPT + 10);
	buf_deinit(&drop);
	store_deinit(&store);
	stream_config_deinit(&c);
	machine_deinit(&m);
	machine_deinit(&again);
}

/* More messages of one subject than a value of the state store can list. */
static void one_subject_has_most(void **state)
{
	enum { MSGS = 70 * 1000, LEFT = 1000 };
	struct stream_config c = config_of("{\"name\":\"S\",\"subjects\":[\"s\"],\"max_msgs_per_subject\":100000}");
	(void)state;
	struct store store = { 0 };
	struct machine m, again;
	struct machine_event ev;
	machine_init(&m, &c, 1);
	uint64_t bytes = stream_msg_bytes(&c, 1, 0, 0);
	for (uint64_t seq = 1; seq <= MSGS; seq++) {
		struct record r = { .kind = RECORD_MSG, .seq = seq, .time_ns = (int64_t)seq, .subject = SLICE("s") };
		assert_int_equal(machine_apply(&m, seq, &r, &ev), OK);
	}
	struct state_batch batch = { 0 };
	capture_whole(&m, &batch, false);
	store_take(&store, &batch);
	state_batch_deinit(&batch);
	machine_checkpointed(&m);
	assert_int_equal(restore(&again, &store, &c), OK);
	struct machine *both[] = { &m, &again };
	for (size_t i = 0; i < COUNT_OF(both); i++) {
		const struct subject_entry *e = subjects_find(&both[i]->subjects, SLICE("s"));
		assert_int_equal(subject_msg_count(e), MSGS);
		assert_false(subject_is_kept(e));
		for (uint64_t seq = 1; seq <= MSGS - LEFT; seq++) machine_remove(both[i], seq, SLICE("s"), bytes);
		assert_true(subject_is_kept(e)); /* the index has all of them again */
		assert_int_equal(subject_kept_at(e, 0).seq, MSGS - LEFT + 1);
		machine_deinit(both[i]);
	}
	store_deinit(&store);
	stream_config_deinit(&c);
}

/* Many message ids expire with the next message, maybe much later: no single record removes all of them. */
static void ids_go_by_and_by(void **state)
{
	enum { IDS = 5000, A_RECORD_MAX = DEDUP_BLOCK_ENTRIES };
	struct stream_config c = config_of("{\"name\":\"S\",\"subjects\":[\"s\"],\"duplicate_window\":1000000000}");
	(void)state;
	struct machine m;
	struct machine_event ev;
	machine_init(&m, &c, 1);
	struct record r = { .kind = RECORD_MSG, .subject = SLICE("s") };
	for (r.seq = r.time_ns = 1; r.seq <= IDS; r.seq++, r.time_ns++) {
		char headers[64];
		(void)snprintf(headers, sizeof headers, "NATS/1.0\r\nNats-Msg-Id: %u\r\n\r\n", (unsigned)r.seq);
		r.headers = slice_of_str(headers);
		assert_int_equal(machine_apply(&m, r.seq, &r, &ev), OK);
	}
	assert_int_equal(m.ids.count, IDS);
	r.headers = SLICE_NULL;
	for (r.time_ns += (int64_t)SECONDS(2); m.ids.count; r.seq++, r.time_ns++) {
		size_t before = m.ids.count;
		assert_int_equal(machine_apply(&m, r.seq, &r, &ev), OK);
		assert_in_range(before - m.ids.count, 1, A_RECORD_MAX);
	}
	machine_deinit(&m);
	stream_config_deinit(&c);
}

static void history_restart(struct history *h)
{
	struct state_batch batch = { 0 };
	machine_capture(&h->m, &batch, false);
	assert_true(machine_capture_more(&h->m, &batch, &(uint64_t) { UINT64_MAX }));
	store_take(&h->store, &batch);
	state_batch_deinit(&batch);
	machine_deinit(&h->m);
	assert_int_equal(restore(&h->m, &h->store, NULL), OK);
}

static void freed_sequences_are_stored_until_their_ids_expire(void **state)
{
	enum { JOBS = 1500 };
	const uint64_t base = UINT64_C(1) << 50;
	const char *headers = "NATS/1.0\r\nNats-Msg-Id: a\r\n\r\n";
	struct stream_config c = config_of("{\"name\":\"S\",\"duplicate_window\":3600000000000}");
	struct history h = { .random = 1 };
	struct buf drop = { 0 };
	bool is_freed[JOBS] = { 0 };
	(void)state;
	machine_init(&h.m, &c, 1);
	apply(&h, (struct record) { .kind = RECORD_JUMP, .seq = base - 1 });
	for (unsigned i = 0; i < JOBS; i++) publish(&h, 0, 1, headers, 0);
	for (unsigned i = 1; i <= JOBS / 3; i++, buf_clear(&drop)) {
		const uint64_t job = below(&h, JOBS);
		is_freed[job] = true;
		drop_begin(&drop, 0);
		drop_add(&drop, base + job, stream_msg_bytes(&c, 3, strlen(headers), 1), SLICE("s.0"));
		apply(&h, (struct record) { .kind = RECORD_DROP,
				  .flags = MACHINE_DROP_CANCELS | MACHINE_DROP_FREES,
				  .payload = buf_slice(&drop) });
		if (i % 100 == 0) history_restart(&h);
	}
	for (unsigned i = 0; i < JOBS; i++) {
		assert_int_equal(expiries_find(&h.m.freed, base + i) != NULL, is_freed[i]);
		assert_int_equal(seq_index_is_live(&h.m.seqs, base + i), !is_freed[i]);
	}

	h.time_ns += c.duplicate_window_ns;
	while (h.m.ids.count) consume(&h);
	history_restart(&h);
	assert_int_equal(h.m.freed.count, 0);
	machine_deinit(&h.m);
	store_deinit(&h.store);
	buf_deinit(&h.subject_of);
	buf_deinit(&drop);
	stream_config_deinit(&c);
}

static void tables_have_distinct_keys(void **state)
{
	bool has_items[UINT8_MAX + 1] = { [0] = true, ['k'] = true };
	struct buf keys = { 0 };
	(void)state;
	for (const struct state_table *t = state_tables; t < state_tables_end; t++) {
		assert_false(t->items.key && has_items[t->items.key]);
		has_items[t->items.key] = true;
		for (size_t i = 0; i < COUNT_OF(t->values) && t->values[i].key; i++) {
			const size_t start = keys.n;
			buf_printf(&keys, "<%s>", t->values[i].key);
			assert_ptr_equal(memmem(keys.p, keys.n, keys.p + start, keys.n - start), keys.p + start);
			assert_true(t->values[i].key[0] != 'k' && strlen(t->values[i].key) < 9);
		}
	}
	buf_deinit(&keys);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(captured_state_restores),
		cmocka_unit_test(subjects_that_went_cost_nothing),
		cmocka_unit_test(whole_capture_stands_alone),
		cmocka_unit_test(damaged_state_is_refused),
		cmocka_unit_test(limits_per_subject),
		cmocka_unit_test(one_subject_has_most),
		cmocka_unit_test(ids_go_by_and_by),
		cmocka_unit_test(freed_sequences_are_stored_until_their_ids_expire),
		cmocka_unit_test(tables_have_distinct_keys),
		cmocka_unit_test(poison_is_refused),
		cmocka_unit_test(rebuild_keeps_readable_messages),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

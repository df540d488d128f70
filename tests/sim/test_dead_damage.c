/* SPDX-License-Identifier: Apache-2.0 */
/* S27: whichever reader finds damage to a deleted message, the stream stays in service with all its other messages.
 * The same damage to a live message makes it read-only. */
#include "sim/node/node_fixture.h"

#include "log_internal.h"
#include "sim/sim_store.h"
#include "sim/stored_text.h"
#include "thebes/log_scrub.h"

/* Message N has the subject s.N.m. The fillers behind them have s.filler. */
enum { MESSAGES = 12, VICTIM = 6, FILLERS = 60, MESSAGE_BYTES = 600, SMALL_SEGMENT_BYTES = 16 * 1024 };

enum trait {
	HITS_HEAD = 1,    /* of the entry; else the payload */
	SHARES_ENTRY = 2, /* with the two messages beside the victim */
	IS_COMPRESSED = 4,
	IS_ENCRYPTED = 8,
	IS_LIVE = 16,
};

static struct bed bed;
static unsigned traits;

static struct log_group *bed_log(void)
{
	const struct station *s = stations_find(&server_node(&bed.w)->jetstream.stations, SLICE("$G"), SLICE("S"));
	return group_log(stream_group(station_stream(s)));
}

/* The request makes the loop take a turn after a direct call of the log. */
static void settle(void)
{
	(void)bed_ask(&bed, "$JS.API.INFO", "");
	sim_run_for(bed.w.s, SECONDS(1));
}

static void checkpoint(void)
{
	log_checkpoint_now(bed_log()->log, NULL);
	settle();
}

static const char *subject_of(unsigned seq)
{
	static char subject[20];
	(void)snprintf(subject, sizeof subject, "s.%u.m", seq);
	return subject;
}

/* Half of a payload can be compressed. */
static const char *payload_new(void)
{
	static char text[MESSAGE_BYTES + 1];
	for (size_t at = 0; at < MESSAGE_BYTES; at++)
		text[at] = (char)('a' + (at < MESSAGE_BYTES / 2 ? sim_below(bed.w.s, 26) : 0));
	return text;
}

static void publish(const char *subject) { bed_ask_for(&bed, subject, payload_new(), "\"seq\":"); }

/* Messages that arrive in one turn share an entry. */
static void publish_together(unsigned first, unsigned last)
{
	struct buf b = { 0 };
	for (unsigned seq = first; seq <= last; seq++)
		buf_printf(&b, "PUB %s %d\r\n%s\r\n", subject_of(seq), MESSAGE_BYTES, payload_new());
	sim_node_pause(bed.w.n, MILLIS(50)); /* the network may divide them */
	sim_client_send(bed.p.c, buf_slice(&b));
	buf_deinit(&b);
	settle();
}

static void ask_about(const char *subject, unsigned seq, const char *more, const char *want)
{
	char body[60];
	(void)snprintf(body, sizeof body, "{\"seq\":%u%s}", seq, more);
	bed_ask_for(&bed, subject, body, want);
}

/* ---- the disk ---- */

struct place {
	const char *files, *text; /* files: a part of their paths */
	char path[160];           /* "": not found */
	uint64_t at, packed_head_at;
};

static void place_search(void *arg, const char *path, uint64_t bytes)
{
	struct place *p = arg;
	size_t got = 0;
	if (!strstr(path, p->files) || p->path[0]) return;
	uint8_t *content = mem_alloc(bytes + 1);
	(void)sim_store_read(bed.w.n, path, 0, content, bytes, true, &got);
	size_t count;
	struct stored_text *found = stored_text_find(slice_of(content, got), slice_of_str(p->text), &count);
	for (size_t i = 0; i < count; i++) { /* the first one: the record of a deletion has the subject too */
		if (p->path[0] && found[i].at > p->at) continue;
		(void)snprintf(p->path, sizeof p->path, "%s", path);
		p->at = found[i].at;
		p->packed_head_at = found[i].head_at - STORED_TEXT_IN_HEAD;
	}
	mem_free(found);
	mem_free(content);
}

static struct place place_of(unsigned seq, const char *files)
{
	struct place p = { .files = files, .text = subject_of(seq) };
	sim_disk_each(bed.w.n, "data/jetstream", place_search, &p);
	return p;
}

/* A flip in an encrypted store destroys the 16 bytes around it, so it is far from the neighbours. */
static void victim_flip(const char *files)
{
	const struct place p = place_of(traits & HITS_HEAD && traits & SHARES_ENTRY ? VICTIM - 1 : VICTIM, files);
	const uint64_t head_at = traits & IS_COMPRESSED
					 ? p.packed_head_at
					 : p.at - RECORD_HEAD_BYTES - BATCH_HEAD_BYTES - ENTRY_HEAD_BYTES;
	const uint64_t payload_at = (traits & IS_COMPRESSED ? head_at + ENTRY_HEAD_BYTES : p.at) + 100;
	uint8_t head[ENTRY_HEAD_BYTES];
	struct entry_head h;
	size_t got;
	assert_true(p.path[0]);
	if (traits & HITS_HEAD) {
		assert_int_equal(sim_store_read(bed.w.n, p.path, head_at, head, sizeof head, true, &got), OK);
		assert_int_equal(entry_head_decode(slice_of(head, got), &h), OK);
		assert_int_equal(h.record_count, traits & SHARES_ENTRY ? 3 : 1);
	}
	assert_int_equal(sim_disk_flip(bed.w.n, p.path, traits & HITS_HEAD ? head_at + 24 : payload_at, 1), OK);
}

/* ---- the story ---- */

static void stream_fill(void)
{
	bed = (struct bed) {
		.w = { .s = sim_new(traits & IS_ENCRYPTED ? 2 : 1), .slot_bytes = 2 * MIB, .slot_count = 4 }
	};
	bed.w.n = sim_node_new(bed.w.s);
	peer_init(&bed.p, bed.w.s, 0, sim_node_host(bed.w.n));
	sim_net(bed.w.s)->split_ppm = 0;
	sim_net(bed.w.s)->segment_bytes_max = 1024 * MIB;
	bed_boot(&bed);
	assert_int_equal(sim_store_has_key(bed.w.s, NULL), (traits & IS_ENCRYPTED) != 0);
	bed_make(&bed, traits & IS_COMPRESSED ? ",\"compression\":\"s2\"" : "", "");
	sim_run_for(bed.w.s, SECONDS(6)); /* the new stream causes a checkpoint */
	const unsigned spread = traits & SHARES_ENTRY ? 1 : 0;
	for (unsigned seq = 1; seq < VICTIM - spread; seq++) publish(subject_of(seq));
	publish_together(VICTIM - spread, VICTIM + spread);
	for (unsigned seq = VICTIM + spread + 1; seq <= MESSAGES; seq++) publish(subject_of(seq));
	for (unsigned i = 0; i < FILLERS; i++) publish("s.filler");
}

/* The deletion reads the message, so the stream's cache has it for some seconds. */
static void victim_delete(void)
{
	if (!(traits & IS_LIVE)) ask_about("$JS.API.STREAM.MSG.DELETE.S", VICTIM, ",\"no_erase\":true", "success");
	sim_run_for(bed.w.s, SECONDS(6));
}

/* The restart empties the caches. */
static void damage_segment(void)
{
	stream_fill();
	checkpoint();
	bed_restart(&bed);
	victim_delete();
	victim_flip(".seg");
}

static void seal(void)
{
	bed_log()->log->options.segment_bytes_max = SMALL_SEGMENT_BYTES;
	publish("s.filler");
	checkpoint();
	assert_true(bed_log()->segments.rows[0].flags & SEGMENT_SEALED);
}

static void stream_fill_sealed(void)
{
	stream_fill();
	checkpoint();
	seal();
	victim_delete();
}

/* The log keeps no block in memory. */
static void damage_journal(void)
{
	stream_fill();
	bed_log()->log->options.cache_bytes_max = 0;
	publish("s.filler");
	victim_delete();
	victim_flip("/journal/");
}

static void expect_service(unsigned erased)
{
	assert_string_equal(log_group_doubt(bed_log()), "");
	bed_publish(&bed, "s.later");
	for (unsigned seq = 1; seq <= MESSAGES; seq++)
		ask_about("$JS.API.STREAM.MSG.GET.S", seq, "", seq == VICTIM || seq == erased ? "10037" : "\"data\"");
	assert_string_equal(log_group_doubt(bed_log()), "");
}

/* The head of an entry belongs to all its messages, and so does a packed batch. */
static bool is_reported(void)
{
	return traits & IS_LIVE || (traits & (HITS_HEAD | IS_COMPRESSED) && traits & SHARES_ENTRY);
}

/* `reason` is a part of the doubt about a live message. */
static void expect_outcome(const char *reason, unsigned erased)
{
	settle();
	if (is_reported()) {
		assert_non_null(strstr(log_group_doubt(bed_log()), reason));
		bed_restart(&bed);
		assert_string_not_equal(log_group_doubt(bed_log()), "");
		bed_close(&bed);
		return;
	}

	const uint64_t *counters = bed_log()->log->diag->counter;
	assert_true(counters[COUNTER_log_reads_damaged] + counters[COUNTER_scrub_findings] > 0);
	if (strstr(reason, "segment")) assert_true(bed_log()->segments.rows[0].rewrite > 0);
	expect_service(erased);
	bed_kill(&bed);
	expect_service(erased);
	bed_close(&bed);
}

static void with_all_traits(void (*story)(void))
{
	for (traits = 0; traits < 2 * IS_LIVE; traits++) {
		const bool is_repeated = traits & IS_COMPRESSED && traits & (IS_ENCRYPTED | IS_LIVE);
		if (!is_repeated) story();
	}
}

/* ---- the readers ---- */

static void seal_story(void)
{
	damage_segment();
	seal();
	expect_outcome("damaged in a segment", 0);
}

static void index_story(void)
{
	stream_fill_sealed();
	victim_flip(".seg");
	assert_true(read_rebuild_index(bed_log()->log, bed_log(), &bed_log()->segments.rows[0]));
	expect_outcome("damaged in a segment", 0);
}

static void compaction_story(void)
{
	stream_fill_sealed();
	bed_log()->log->options.segment_bytes_max = 4 * (uint64_t)SMALL_SEGMENT_BYTES;
	bed_ask_for(&bed, "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.filler\"}", "success");
	victim_flip(".seg"); /* not earlier, because the purge reads the messages */
	sim_run_for(bed.w.s, SECONDS(5));
	expect_outcome("damaged in a segment", 0);
}

static bool is_plan_read(void *arg)
{
	(void)arg;
	const struct checkpoints *t = &bed_log()->log->checkpoints;
	return t->phase == CHECKPOINT_WORK || rewrite_is_ready(bed_log()->log, NULL);
}

/* The damage comes after the plan has read the segment. */
static void late_story(void)
{
	stream_fill_sealed();
	rewrite_begin(bed_log()->log, bed_log(), 0, 2);
	assert_true(sim_run_until(bed.w.s, is_plan_read, NULL, SECONDS(5)));
	victim_flip(".seg");
	expect_outcome("damaged in a segment", 0);
}

static void erase_story(void)
{
	damage_segment();
	ask_about("$JS.API.STREAM.MSG.DELETE.S", MESSAGES, "", "success");
	sim_run_for(bed.w.s, SECONDS(10));
	if (!is_reported()) assert_string_equal(place_of(MESSAGES, ".seg").path, "");
	expect_outcome("damaged in a segment", MESSAGES);
}

static void consume(void)
{
	bed_pull(&bed, "C", "{\"batch\":11,\"expires\":1000000000}", MESSAGES - 1);
	for (unsigned i = 0; i < MESSAGES - 1 && !is_reported(); i++)
		assert_int_equal(bed.got[i].seq, i + 1 + (i + 1 >= VICTIM));
}

static void consumer_story(void)
{
	damage_segment();
	consume();
	expect_outcome(is_reported() ? "a read found" : "segment", 0);
}

static void read_done(struct log_read_req *r) { (void)r; }

/* Reads as a leader does for a backfill (without holes) or for a snapshot. Returns the result of the last read. */
static enum err read_for_replica(bool holes, unsigned *message_count)
{
	struct log_read_req r = { .done = read_done, .to = bed_log()->last_index, .bytes_max = MIB, .holes = holes };
	for (r.from = holes ? 1 : bed_log()->checkpointed_index + 1; r.result == OK && r.from <= r.to;
		r.from = r.next) {
		struct entry_head h;
		struct batch_head batch;
		struct record record;
		struct slice body, records;
		log_read(bed_log(), &r);
		settle();
		assert_false(r.is_partial);
		struct buf room = { 0 };
		for (struct slice in = buf_slice(&r.entries); entry_next(&in, &h, &body) == OK;) {
			if (h.kind != ENTRY_COMMAND ||
				batch_open(batch_plain(NULL, body, &room), &batch, &records) != OK)
				continue;
			while (record_next(&records, &record) == OK)
				*message_count += record.seq >= 1 && record.seq <= MESSAGES;
		}
		buf_deinit(&room);
		buf_deinit(&r.entries);
	}
	return r.result;
}

static void snapshot_story(void)
{
	unsigned count = 0;
	damage_segment();
	assert_int_equal(read_for_replica(true, &count), is_reported() ? ERR_CORRUPT : OK);
	if (!is_reported()) assert_int_equal(count, MESSAGES - 1);
	expect_outcome(is_reported() ? "a read found" : "segment", 0);
}

static void scrub_story(void)
{
	damage_segment();
	assert_true(log_scrub_start(bed_log()->log));
	expect_outcome(is_reported() ? "the scrub found" : "segment", 0);
}

static void journal_read_story(void)
{
	damage_journal();
	consume();
	expect_outcome("a read found", 0);
}

/* A replica must not apply an entry without some of its records. */
static void backfill_story(void)
{
	unsigned count = 0;
	damage_journal();
	assert_int_equal(read_for_replica(false, &count), is_reported() ? ERR_CORRUPT : ERR_COMPACTED);
	assert_int_equal(count, traits & SHARES_ENTRY ? VICTIM - 2 : VICTIM - 1);
	expect_outcome("a read found", 0);
}

static void journal_scrub_story(void)
{
	damage_journal();
	assert_true(log_scrub_start(bed_log()->log));
	expect_outcome("the scrub found", 0);
}

/* It copies an entry in which something is alive, and leaves out any other without reading it. */
static void checkpoint_story(void)
{
	if (!(traits & (SHARES_ENTRY | IS_LIVE))) return;
	damage_journal();
	checkpoint();
	expect_outcome("damaged in the journal", 0);
}

/* Version 0.6.0 has recorded such a doubt. */
static void old_doubt_story(void)
{
	damage_segment();
	const struct segment_info *s = &bed_log()->segments.rows[0];
	log_group_damaged(bed_log(), (struct segment_range) { s->first_index, s->last_index }, "damaged in a segment");
	settle();
	bed_restart(&bed);
	if (is_reported())
		assert_string_not_equal(log_group_doubt(bed_log()), "");
	else
		expect_service(0);
	bed_close(&bed);
}

/* Names the case in which a test has failed. */
static int traits_print(void **state)
{
	(void)state;
	if (traits < 2 * IS_LIVE) print_message("traits %u\n", traits);
	return 0;
}

#define STORY_TEST(name, story)                                                                                        \
	static void name(void **state)                                                                                 \
	{                                                                                                              \
		(void)state;                                                                                           \
		with_all_traits(story);                                                                                \
	}
STORY_TEST(sealing_passes_dead_damage, seal_story)
STORY_TEST(rebuilding_an_index_passes_dead_damage, index_story)
STORY_TEST(compaction_passes_dead_damage, compaction_story)
STORY_TEST(a_planned_rewrite_passes_new_dead_damage, late_story)
STORY_TEST(a_secure_delete_passes_dead_damage, erase_story)
STORY_TEST(a_consumer_passes_dead_damage, consumer_story)
STORY_TEST(a_snapshot_passes_dead_damage, snapshot_story)
STORY_TEST(the_scrub_removes_dead_damage, scrub_story)
STORY_TEST(a_consumer_passes_dead_damage_in_the_journal, journal_read_story)
STORY_TEST(a_backfill_stops_at_dead_damage_in_the_journal, backfill_story)
STORY_TEST(the_scrub_removes_dead_damage_in_the_journal, journal_scrub_story)
STORY_TEST(a_checkpoint_passes_dead_damage_in_the_journal, checkpoint_story)
STORY_TEST(a_start_ends_a_doubt_about_dead_damage, old_doubt_story)

/* The start finds the segment too short. */
static void a_start_passes_a_cut_through_deleted_messages(void **state)
{
	(void)state;
	for (traits = 0; traits <= IS_LIVE; traits += IS_LIVE) {
		stream_fill();
		checkpoint();
		ask_about("$JS.API.STREAM.MSG.DELETE.S", VICTIM, ",\"no_erase\":true", "success");
		if (!traits) bed_ask_for(&bed, "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.filler\"}", "success");
		bed_stop(&bed);
		const struct place p = place_of(MESSAGES, ".seg");
		assert_int_equal(sim_disk_truncate(bed.w.n, p.path, p.at + 2 * (uint64_t)MESSAGE_BYTES), OK);
		bed_boot(&bed);
		if (traits) {
			assert_non_null(strstr(log_group_doubt(bed_log()), "is too short"));
		} else {
			expect_service(0);
			bed_restart(&bed);
			expect_service(0);
		}
		bed_close(&bed);
	}
}

/* A scan cannot find the entries behind a damaged head, so the damage may reach to the end of the segment. */
static void damage_of_unknown_extent_is_reported(void **state)
{
	(void)state;
	traits = HITS_HEAD;
	damage_segment();
	struct place p = place_of(VICTIM, ".seg");
	memcpy(strstr(p.path, ".seg"), ".idx", 4);
	assert_int_equal(sim_disk_remove(bed.w.n, p.path), OK);
	seal();
	assert_non_null(strstr(log_group_doubt(bed_log()), "damaged in a segment"));
	bed_close(&bed);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_teardown(sealing_passes_dead_damage, traits_print),
		cmocka_unit_test_teardown(rebuilding_an_index_passes_dead_damage, traits_print),
		cmocka_unit_test_teardown(compaction_passes_dead_damage, traits_print),
		cmocka_unit_test_teardown(a_planned_rewrite_passes_new_dead_damage, traits_print),
		cmocka_unit_test_teardown(a_secure_delete_passes_dead_damage, traits_print),
		cmocka_unit_test_teardown(a_consumer_passes_dead_damage, traits_print),
		cmocka_unit_test_teardown(a_snapshot_passes_dead_damage, traits_print),
		cmocka_unit_test_teardown(the_scrub_removes_dead_damage, traits_print),
		cmocka_unit_test_teardown(a_consumer_passes_dead_damage_in_the_journal, traits_print),
		cmocka_unit_test_teardown(a_backfill_stops_at_dead_damage_in_the_journal, traits_print),
		cmocka_unit_test_teardown(the_scrub_removes_dead_damage_in_the_journal, traits_print),
		cmocka_unit_test_teardown(a_checkpoint_passes_dead_damage_in_the_journal, traits_print),
		cmocka_unit_test_teardown(a_start_ends_a_doubt_about_dead_damage, traits_print),
		cmocka_unit_test(a_start_passes_a_cut_through_deleted_messages),
		cmocka_unit_test(damage_of_unknown_extent_is_reported),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

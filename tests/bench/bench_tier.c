/* SPDX-License-Identifier: Apache-2.0 */
/* bench_tier [GB [MESSAGE_BYTES [SUBJECTS]]] — the memory of a replica whose messages are in a tier: by default a terabyte of
 * 1 KiB messages on one subject. Target: under 64 MiB. The index and the manifest are the server's, and are captured as in a
 * checkpoint. The simulated bucket stores nothing: it makes an object again when a read needs it. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "format.h"
#include "stream_internal.h"
#include "thebes/io_impl.h"

enum { TARGET_MIB = 64, SUBJECTS_MAX = 1024, READS = 200, OBJECTS_A_CHECKPOINT = 64 };

static struct {
	size_t msg_bytes, subject_count;
	char subjects[SUBJECTS_MAX][16];
	uint8_t payload[MIB];
	uint64_t requests;
} bench;

static struct stream_msg msg_of(uint64_t seq)
{
	le64_put(bench.payload, seq);
	return (struct stream_msg) { .seq = seq,
		.time_ns = (int64_t)seq,
		.subject = slice_of_str(bench.subjects[seq % bench.subject_count]),
		.payload = slice_of(bench.payload, bench.msg_bytes) };
}

static struct tier_part *bucket_find(void *arg, const struct tier_want *want)
{
	struct tier_builder b = { 0 };
	struct tier_object o = *want->object;
	struct buf bytes = { 0 };
	(void)arg;
	bench.requests++;
	for (uint64_t seq = o.first; seq <= o.last; seq++) {
		const struct stream_msg m = msg_of(seq);
		tier_builder_add(&b, &m);
	}
	tier_builder_finish(&b, &o, &bytes);
	struct tier_row *rows = tier_head_parse(buf_slice(&bytes), &o), *row = rows;
	ASSERT(rows != NULL);
	while (row->last < want->seq) row++;
	struct tier_part *part =
		tier_part_decode(row, slice_of(bytes.p + row->offset, row->stored_bytes), &(struct tier_cipher) { 0 });
	mem_free(rows);
	buf_deinit(&bytes);
	tier_builder_deinit(&b);
	return part;
}

static double resident_mib(void)
{
	char text[128] = "", *rest;
	FILE *file = fopen("/proc/self/statm", "re");
	ASSERT(file != NULL);
	(void)!fgets(text, sizeof text, file);
	(void)fclose(file);
	(void)strtol(text, &rest, 10);
	return (double)strtol(rest, NULL, 10) * (double)sysconf(_SC_PAGESIZE) / MIB;
}

static void manifest_change(struct machine *m, enum tier_op op, const struct tier_object *o)
{
	struct buf payload = { 0 };
	manifest_record_encode(&payload, op, o, op == TIER_BEGIN ? SLICE("lake/") : SLICE_NULL);
	manifest_apply(m, buf_slice(&payload));
	buf_deinit(&payload);
}

static void checkpoint(struct machine *m)
{
	struct state_batch batch = { 0 };
	uint64_t work = UINT64_MAX;
	machine_capture(m, &batch, false);
	bool is_whole = machine_capture_more(m, &batch, &work);
	ASSERT(is_whole);
	machine_checkpointed(m);
	state_batch_deinit(&batch);
}

/* It leaves out the hash over the payloads, which would take minutes. */
static void fill(struct machine *m, uint64_t count)
{
	uint64_t object_msgs = TIER_OBJECT_BYTES / (bench.msg_bytes + RECORD_HEAD_BYTES + 8) + 1;
	for (size_t i = 0; i < bench.subject_count; i++) {
		(void)snprintf(bench.subjects[i], sizeof bench.subjects[i], "s.%u", (unsigned)i % SUBJECTS_MAX);
		(void)subjects_get(&m->subjects, slice_of_str(bench.subjects[i]));
	}
	manifest_change(m, TIER_BEGIN, &(struct tier_object) { 0 });
	for (uint64_t first = 1; first <= count; first += object_msgs) {
		const struct tier_object o = { .first = first, .last = u64_min(first + object_msgs - 1, count) };
		for (uint64_t seq = first; seq <= o.last; seq++) {
			uint32_t id = bench.subject_count > 1 ? (uint32_t)(seq % bench.subject_count) : 0;
			seq_index_store(&m->seqs, seq, id, bench.msg_bytes);
			subjects_added(&m->subjects, subjects_by_id(&m->subjects, id), seq, bench.msg_bytes, false);
		}
		manifest_change(m, TIER_ADD, &o);
		manifest_change(m, TIER_RELEASE, &o);
		if (m->manifest.count % OBJECTS_A_CHECKPOINT == 0) checkpoint(m);
	}
	checkpoint(m);
}

static uint64_t argument(int argc, char **argv, int at, uint64_t fallback, uint64_t min, uint64_t max)
{
	return at < argc ? u64_max(min, u64_min(max, strtoull(argv[at], NULL, 10))) : fallback;
}

int main(int argc, char **argv)
{
	static struct tier_port port = { .find = bucket_find };
	static struct io io = { .turn_start_ns = 1 }; /* one endless turn */
	static struct fair_steps steps;
	static struct step_share share;
	static struct stream s = { .options = { .tier_port = &port, .share = &share } };
	fair_steps_init(&steps, &io);
	step_share_init(&share, &steps);
	struct stream_config config;
	uint64_t gb = argument(argc, argv, 1, 1000, 1, 100000);
	bench.msg_bytes = argument(argc, argv, 2, KIB, 8, MIB);
	bench.subject_count = argument(argc, argv, 3, 1, 1, SUBJECTS_MAX);
	uint64_t count = gb * 1000 * 1000 * 1000 / bench.msg_bytes;
	bool is_parsed = stream_config_parse(&config, SLICE("{\"name\":\"S\"}"), &(struct js_error) { 0 });
	ASSERT(is_parsed);
	machine_init(&s.machine, &config, 1);
	stream_config_deinit(&config);
	double before = resident_mib();
	fill(&s.machine, count);
	double used = resident_mib() - before, for_tb = used * 1000 / (double)gb;
	for (uint64_t i = 0; i < READS; i++) {
		struct stream_read r = { .from = 1 + hash_bytes(&i, sizeof i, 0) % count, .max_msgs = 1 };
		enum err e = stream_read_now(&s, &r);
		ASSERT(e == OK && r.msgs[0].seq == r.from && le64_get(r.msgs[0].payload.p) == r.from);
		stream_read_release(&r);
	}
	(void)printf("%llu GB: %llu messages in %zu objects; %llu random reads came from the bucket\n",
		(unsigned long long)gb, (unsigned long long)count, s.machine.manifest.count,
		(unsigned long long)bench.requests);
	(void)printf("memory: %.1f MiB, or %.1f MiB a terabyte (target: under %d)\n", used, for_tb, TARGET_MIB);
	return for_tb < (double)TARGET_MIB ? 0 : 1;
}

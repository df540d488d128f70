/* SPDX-License-Identifier: Apache-2.0 */
/* Records and stored values about dead letters, from a malicious peer or a damaged disk. The input is a list of
 * u8 kind | u8 n | n bytes. Whatever the state is afterwards, a capture of it must restore to the same dead letters. */
#include "state/records.h"
#include "machine.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void record_feed(struct machine *m, struct record r)
{
	uint64_t last_seq = m->seqs.last_seq;
	r.time_ns = m->time_ns + 1;
	if (machine_check(&r, &last_seq) != OK) return;
	enum err e = machine_apply(m, 1, &r, &(struct machine_event) { 0 });
	ASSERT(e == OK);
}

static void acks_feed(struct machine *m, struct slice body)
{
	struct record_summary summary;
	struct record_message message;
	record_summary(&summary, body);
	while (record_summary_next(&summary, &message)) {
		const struct dead_letter l = { .seq = message.sseq % 8 + 1,
			.cause = DEAD_REFUSED,
			.group = SLICE("g"),
			.subject = message.subject };
		dead_letters_apply_failure(&m->dead_letters, &l);
	}
}

static void values_feed(struct slice bytes)
{
	struct dead_letters d;
	dead_letters_init(&d, 1);
	if (dead_letters_restore_head(&d, bytes) != OK) d.state.last_id = d.last_order = INT64_MAX;
	(void)dead_letters_restore(&d, 1, bytes);
	(void)dead_letters_restore(&d, 2, slice_from(bytes, bytes.n / 2));
	dead_letters_deinit(&d);
}

static void capture_check(struct machine *m)
{
	struct state_batch batch = { 0 };
	struct machine again;
	struct slice key, value;
	uint64_t work = UINT64_MAX;
	bool put;
	machine_capture(m, &batch, true);
	bool is_whole = machine_capture_more(m, &batch, &work);
	ASSERT(is_whole);
	machine_init(&again, &m->config, 2);
	for (struct slice in = buf_slice(&batch.ops); state_batch_next(&in, &put, &key, &value) == OK;) {
		enum err e = put && (key.p[0] == 'j' || key.p[0] == 'l') ? machine_restore(&again, key, value) : OK;
		ASSERT(e == OK);
	}
	ASSERT(again.dead_letters.hash == m->dead_letters.hash);
	ASSERT(again.dead_letters.state.job.done == m->dead_letters.state.job.done);
	machine_deinit(&again);
	state_batch_deinit(&batch);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct stream_config config;
	struct machine m;
	bool is_parsed = stream_config_parse(&config, SLICE("{\"name\":\"S\"}"), &(struct js_error) { 0 });
	ASSERT(is_parsed);
	machine_init(&m, &config, 1);
	for (struct slice in = slice_of(data, size); in.n >= 2;) {
		struct slice bytes = slice_first(slice_from(in, 2), in.p[1]);
		const struct record rejected = {
			.kind = RECORD_REJECTED, .seq = m.seqs.last_seq + 1, .subject = SLICE("s"), .headers = bytes
		};
		switch (in.p[0] % 4) {
		case 0: record_feed(&m, (struct record) { .kind = RECORD_DEAD_LETTERS, .payload = bytes }); break;
		case 1: record_feed(&m, rejected); break;
		case 2: acks_feed(&m, bytes); break;
		default: values_feed(bytes); break;
		}
		in = slice_from(in, 2 + bytes.n);
	}
	capture_check(&m);
	machine_deinit(&m);
	stream_config_deinit(&config);
	return 0;
}

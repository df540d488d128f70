/* SPDX-License-Identifier: Apache-2.0 */
/* Records and stored values of finished jobs, from a malicious backup or peer, or a damaged disk. The input is a list of
 * u8 kind | u8 n | n bytes. Whatever the state is afterwards, a capture of it must restore to the same finished jobs. */
#include "machine.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void record_feed(struct machine *m, struct record r)
{
	uint64_t last_seq = m->seqs.last_seq;
	r.time_ns = m->time_ns + 1;
	if (record_takes_seq(&r)) r.seq = last_seq + 1;
	if (machine_check(&r, &last_seq) != OK) return;
	const enum err e = machine_apply(m, 1, &r, &(struct machine_event) { 0 });
	ASSERT(e == OK);
}

static void payload_check(struct slice payload)
{
	const struct stream_msg m = { .seq = UINT64_MAX, .subject = FINISHED_SUBJECT, .payload = payload };
	struct finished_job job, again;
	struct buf list = { 0 };
	if (!finished_job_parse(&m, &job)) return;
	(void)finished_job_is_restorable(&m);
	finished_job_append(&list, &job);
	struct slice rest = buf_slice(&list), name;
	const bool is_valid = finished_payload_parse(finished_list_take(&rest, &name), &again);
	ASSERT(is_valid && rest.n == 0 && slice_eq(again.id, job.id) && slice_eq(again.result, job.result));
	buf_deinit(&list);
}

static void values_feed(struct slice bytes)
{
	struct finished_table t = { 0 };
	(void)finished_table_restore(&t, 1, bytes);
	(void)finished_table_restore(&t, UINT64_MAX >> 8, slice_from(bytes, bytes.n / 2));
	finished_table_deinit(&t);
}

static void capture_check(struct machine *m)
{
	struct state_batch batch = { 0 };
	struct machine again;
	struct slice key, value;
	uint64_t work = UINT64_MAX;
	bool put;
	machine_capture(m, &batch, true);
	const bool is_whole = machine_capture_more(m, &batch, &work);
	ASSERT(is_whole);
	machine_init(&again, &m->config, 2);
	for (struct slice in = buf_slice(&batch.ops); state_batch_next(&in, &put, &key, &value) == OK;) {
		const enum err e = put && key.p[0] == FINISHED_KEY ? machine_restore(&again, key, value) : OK;
		ASSERT(e == OK);
	}
	ASSERT(memcmp(&again.finished.totals, &m->finished.totals, sizeof m->finished.totals) == 0);
	machine_deinit(&again);
	state_batch_deinit(&batch);
}

static void input_feed(struct machine *m, uint8_t kind, struct slice bytes)
{
	struct record r = {
		.kind = RECORD_DELAYED, .flags = MACHINE_FINISHED, .subject = FINISHED_SUBJECT, .payload = bytes
	};
	if (kind % 6 == 1) r.flags |= MACHINE_FINISHED_COPY;
	if (kind % 6 == 2)
		r = (struct record) {
			.kind = RECORD_MSG, .flags = MACHINE_JOB_ID, .subject = SLICE("s"), .headers = bytes
		};
	if (kind % 6 == 3)
		r = (struct record) { .kind = RECORD_SCHEDULE, .flags = kind & MACHINE_FINISHED, .payload = bytes };
	if (kind % 6 == 4) r = (struct record) { .kind = RECORD_DROP, .flags = MACHINE_DROP_ERASES, .payload = bytes };
	if (kind % 6 == 5)
		values_feed(bytes);
	else
		record_feed(m, r);
	payload_check(bytes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct stream_config config;
	struct machine m;
	const bool is_parsed = stream_config_parse(&config, SLICE("{\"name\":\"S\"}"), &(struct js_error) { 0 });
	ASSERT(is_parsed);
	machine_init(&m, &config, 1);
	for (struct slice in = slice_of(data, size); in.n >= 2;) {
		const struct slice bytes = slice_first(slice_from(in, 2), in.p[1]);
		input_feed(&m, in.p[0], bytes);
		in = slice_from(in, 2 + bytes.n);
	}
	capture_check(&m);
	machine_deinit(&m);
	stream_config_deinit(&config);
	return 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The publish pipeline: runs the stages of stages.def on a message, counts their verdicts and samples their times. */
#include "station_internal.h"

/* Reading the clock costs more than most stages, so only every n-th message is timed. A prime does not fall into step
 * with a publisher that sends in cycles. */
enum { TIMED_EVERY = 251 };

static const struct {
	const char *name;
	stage_fn *run;
} stages[STAGE_COUNT] = {
#define STAGE(name) { #name, stage_##name },
#include "thebes/stages.def"
#undef STAGE
};

const char *stage_name(enum stage stage) { return stages[stage].name; }

enum admit_verdict stage_run(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	return stages[a->stage].run(s, m, a, e);
}

static __attribute__((cold)) enum admit_verdict stages_run_timed(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	struct stations *t = s->stations;
	for (; a->stage < STAGE_COUNT; a->stage++) {
		uint64_t begin_ns = io_now_precise_ns(t->io);
		enum admit_verdict verdict = stages[a->stage].run(s, m, a, e);
		histogram_add(&t->stage_times[a->stage], io_now_precise_ns(t->io) - begin_ns);
		if (verdict != ADMIT_PASS) return verdict;
	}
	return ADMIT_PASS;
}

enum admit_verdict station_admit(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	admission_init(a, m);
	if (s->stations->stage_counts.entered % TIMED_EVERY == 0) return stages_run_timed(s, m, a, e);

	/* Calls through the table would cost more than most stages. */
	enum admit_verdict verdict = ADMIT_PASS;
#define STAGE(name)                                                                                                    \
	if (verdict == ADMIT_PASS) verdict = stage_##name(s, m, a, e);                                                 \
	if (verdict == ADMIT_PASS) a->stage++;
#include "thebes/stages.def"
#undef STAGE
	return verdict;
}

enum admit_verdict station_readmit(struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	admission_init(a, m);
	if (stream_config(s->stream)->allow_msg_counter) { /* an old value must not replace the current one */
		(void)js_error_set(e, JS_COUNTER_PAYLOAD, NULL);
		return ADMIT_REJECT;
	}
	for (; a->stage < STAGE_COUNT; a->stage++) {
		enum admit_verdict verdict = stages[a->stage].run(s, m, a, e);
		if (verdict != ADMIT_PASS && verdict != ADMIT_DUPLICATE) return verdict;
	}
	return ADMIT_PASS;
}

static void stage_counts_add(struct stage_counts *counts, enum stage stage, enum admit_verdict verdict)
{
	counts->entered++;
	if (verdict != ADMIT_PASS) counts->stopped[stage][verdict]++;
}

void station_count_verdict(struct station *s, const struct admission *a, enum admit_verdict verdict)
{
	stage_counts_add(&s->stage_counts, a->stage, verdict);
	stage_counts_add(&s->stations->stage_counts, a->stage, verdict);
	if (a->has_priority_header && verdict == ADMIT_PASS) station_note_priority(s);
}

const struct stage_counts *station_stage_counts(const struct station *s) { return &s->stage_counts; }

void stage_counts_print(struct buf *b, const struct stage_counts *counts)
{
	uint64_t passed = counts->entered;
	json_begin(b);
	for (unsigned i = 0; i < STAGE_COUNT; i++) {
		const uint64_t *stopped = counts->stopped[i];
		passed -= stopped[ADMIT_DUPLICATE] + stopped[ADMIT_REJECT] + stopped[ADMIT_DEAD_LETTER];
		json_begin_object(b, stages[i].name);
		json_put_u64(b, "passed", passed);
		json_put_u64(b, "duplicate", stopped[ADMIT_DUPLICATE]);
		json_put_u64(b, "rejected", stopped[ADMIT_REJECT]);
		json_put_u64(b, "dead_letter", stopped[ADMIT_DEAD_LETTER]);
		json_end_object(b);
	}
	json_end_object(b);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* scrub — schedules passes over the store, limits their rate, and reports what they find (S27).
 *
 *   IDLE ──due, or requested──> IDENTITY ─> STATE ─> NAMES ─> BLOCKS ─> ENTRIES ─> SEGMENTS ─> IDLE
 *
 * A pass stores only its findings, so a crash costs only the pass. Each repair is an operation that the log has anyway. After a
 * start, a recheck goes through the places of these findings, and so begins their repairs again. */
#include "scrub/scrub.h"

#define FIRST_PASS_NS SECONDS(60) /* the start of a server has other work for the disk */
#define RECHECK_NS MILLIS(200)    /* after the start; the groups have their owners by then */
#define WAIT_NS MILLIS(100)
enum {
	SLICES_PER_S = 32,
	SLICE_BYTES_MIN = 16 * 1024, /* also the least cost of a job, which opens files and seeks */
	SLICE_BYTES_MAX = 1024 * 1024,
};

/* ---- findings ---- */

static struct finding_place phase_place(const struct scrub *s, enum scrub_phase phase)
{
	static const enum store_part parts[SCRUB_SEGMENTS] = { [SCRUB_IDENTITY] = PART_IDENTITY,
		[SCRUB_STATE] = PART_STATE,
		[SCRUB_NAMES] = PART_JOURNAL,
		[SCRUB_BLOCKS] = PART_JOURNAL,
		[SCRUB_ENTRIES] = PART_JOURNAL };
	ASSERT(phase != SCRUB_IDLE);
	return phase < SCRUB_SEGMENTS ? (struct finding_place) { .part = parts[phase] } : scrub_segment_place(s);
}

bool scrub_report(struct scrub *s, const char *remedy, const char *format, ...)
{
	struct log *l = s->log;
	bool repairs = remedy && s->options.repairs;
	va_list ap;
	buf_clear(&s->finding);
	va_start(ap, format);
	buf_vprintf(&s->finding, format, ap);
	va_end(ap);
	s->finding_wall_ns = io_wall_ns(l->io);
	s->current.findings++;
	s->current.unrepaired += !repairs;
	const struct finding_place place = phase_place(s, s->phase);
	scrub_findings_add(s, &place, repairs);
	diag_count(l->diag, COUNTER_scrub_findings);
	diag_line(l->diag, repairs ? DIAG_WARN : DIAG_ERROR, "scrub: %s. %s", buf_str(&s->finding),
		repairs  ? remedy
		: remedy ? "It is not repaired, because scrub.repair is off"
			 : "It cannot be repaired: back up the streams before you restart the server");
	return repairs;
}

bool scrub_can_judge(const struct log_group *g) { return g->ops && !g->install && !g->is_installed; }

void scrub_doubt(struct scrub *s, struct log_group *g, struct segment_range range, const char *place)
{
	if (g->damaged.from && range.from >= g->damaged.from && range.to <= g->damaged.to) return; /* known */
	if (scrub_report(s, SCRUB_REMEDY_REPLICAS, "%s: entries %llu..%llu are damaged in %s", g->label,
		    (unsigned long long)range.from, (unsigned long long)range.to, place))
		log_group_damaged(g, range, "the scrub found a wrong checksum or a missing file");
}

/* ---- passes ---- */

/* Returns UINT64_MAX if no pass is planned. */
static uint64_t scrub_due_ns(const struct scrub *s)
{
	if (!s->options.is_enabled) return UINT64_MAX;
	if (s->retry_ns) return s->retry_ns;
	if (s->begun_ns) return s->begun_ns + s->options.interval_ns;
	return s->opened_ns + u64_min(FIRST_PASS_NS, s->options.interval_ns);
}

static uint64_t recheck_due_ns(const struct scrub *s)
{
	return !s->needs_recheck ? UINT64_MAX : s->retry_ns ? s->retry_ns : s->opened_ns + RECHECK_NS;
}

static uint64_t scrub_next_ns(const struct scrub *s) { return u64_min(scrub_due_ns(s), recheck_due_ns(s)); }

static void scrub_wake_at(struct scrub *s, uint64_t at_ns)
{
	struct io *io = s->log->io;
	io_timer_stop(io, &s->timer);
	if (at_ns != UINT64_MAX && !s->log->is_closing && !s->log->is_dead)
		io_timer_start(io, &s->timer, saturating_sub(at_ns, io_now_ns(io)));
}

static uint64_t store_bytes(const struct log *l)
{
	uint64_t bytes = l->uncheckpointed_bytes;
	for (uint32_t i = 0; i < l->groups_count; i++) {
		const struct segment_list *list = &l->groups[i]->segments;
		for (uint32_t k = 0; k < list->count; k++) bytes += list->rows[k].bytes;
	}
	return bytes;
}

static void pass_clear(struct scrub *s)
{
	mem_free(s->journal.files);
	array_deinit(&s->journal.fetches);
	buf_deinit(&s->journal.intact);
	segment_survey_deinit(&s->segments.survey);
	array_deinit(&s->segments.gaps);
	s->files = (struct scrub_files) { 0 };
	s->journal = (struct scrub_journal) { 0 };
	s->segments = (struct scrub_segments) { 0 };
	s->current = (struct log_scrub_pass) { 0 };
	s->phase = SCRUB_IDLE;
	s->is_cancelled = s->is_recheck = false;
}

static void recheck_begin(struct scrub *s)
{
	diag_line(s->log->diag, DIAG_INFO, "scrub: verifying the places in which damage was found before the start");
	s->phase = SCRUB_IDENTITY;
	s->pass_number++;
	s->is_recheck = true;
	s->retry_ns = 0;
}

static void pass_begin(struct scrub *s)
{
	struct log *l = s->log;
	s->phase = SCRUB_IDENTITY;
	s->pass_number++;
	s->current = (struct log_scrub_pass) { .begun_wall_ns = io_wall_ns(l->io), .bytes_total = store_bytes(l) };
	diag_line(l->diag, DIAG_INFO, "scrub: verifying the store, %s",
		s->is_requested ? "as an operator has requested"
		: s->retry_ns   ? "because the last pass ended early"
		: s->begun_ns   ? "because scrub.interval has passed"
				: "because the server has started");
	s->begun_ns = u64_max(io_now_ns(l->io), 1);
	s->is_requested = false;
	s->retry_ns = 0;
}

static void pass_end(struct scrub *s)
{
	struct log *l = s->log;
	s->needs_recheck = false;
	scrub_findings_trim(s);
	if (s->is_recheck) {
		pass_clear(s);
		return;
	}
	scrub_findings_verified(s, &(struct finding_place) { .part = PART_ANY });
	s->last = s->current;
	s->last.ended_wall_ns = io_wall_ns(l->io);
	s->last.bytes_total = s->last.bytes;
	diag_count(l->diag, COUNTER_scrub_passes);
	diag_line(l->diag, DIAG_INFO, "scrub: verified %llu bytes in %llu s, damaged places: %llu",
		(unsigned long long)s->last.bytes, (unsigned long long)((io_now_ns(l->io) - s->begun_ns) / NS_PER_S),
		(unsigned long long)s->last.findings);
	pass_clear(s);
}

/* Only a whole pass finds the places that the findings do not name. */
static void scrub_begin_due(struct scrub *s, uint64_t now)
{
	bool rechecks = now >= recheck_due_ns(s);
	if (s->is_requested || now >= scrub_due_ns(s) ||
		(rechecks && findings_find(&s->findings, &(struct finding_place) { .part = PART_ANY })))
		pass_begin(s);
	else if (rechecks)
		recheck_begin(s);
}

static bool phase_is_skipped(const struct scrub *s)
{
	const struct finding_place place = phase_place(s, s->phase);
	return s->is_recheck && s->phase != SCRUB_SEGMENTS && !findings_find(&s->findings, &place);
}

static void phase_end(struct scrub *s)
{
	const struct finding_place place = phase_place(s, s->phase);
	if (s->phase != SCRUB_SEGMENTS && phase_place(s, s->phase + 1).part != place.part)
		scrub_findings_verified(s, &place);
	s->files.has_read = false;
	if (++s->phase == SCRUB_IDLE) pass_end(s);
}

static void scrub_run(struct io_timer *timer)
{
	static enum scrub_step (*const steps[SCRUB_IDLE])(struct scrub *) = {
		[SCRUB_IDENTITY] = scrub_identity_step,
		[SCRUB_STATE] = scrub_state_step,
		[SCRUB_NAMES] = scrub_names_step,
		[SCRUB_BLOCKS] = scrub_blocks_step,
		[SCRUB_ENTRIES] = scrub_entries_step,
		[SCRUB_SEGMENTS] = scrub_segments_step,
	};
	struct scrub *s = CONTAINER_OF(timer, struct scrub, timer);
	uint64_t now = io_now_ns(s->log->io);
	ASSERT(!s->is_reading);
	if (s->log->is_dead) return;
	if (s->is_cancelled) pass_clear(s);
	if (s->phase == SCRUB_IDLE) scrub_begin_due(s, now);
	s->slice_bytes = u64_min(s->options.rate_bytes / SLICES_PER_S, 2 * pacer_piece_bytes(s->log));
	s->slice_bytes = u64_min(u64_max(s->slice_bytes, SLICE_BYTES_MIN), SLICE_BYTES_MAX);
	while (s->phase != SCRUB_IDLE) {
		enum scrub_step step = phase_is_skipped(s) ? SCRUB_PHASE_ENDS : steps[s->phase](s);
		if (step == SCRUB_WAITS) scrub_wake_at(s, now + WAIT_NS);
		if (step != SCRUB_PHASE_ENDS) return;
		phase_end(s);
	}
	scrub_wake_at(s, s->is_requested ? 0 : scrub_next_ns(s));
}

/* ---- jobs ---- */

void scrub_job_begin(struct scrub *s, void (*take)(struct scrub *s))
{
	ASSERT(!s->is_reading);
	s->is_reading = true;
	s->job_take = take;
	s->job_begun_ns = io_now_ns(s->log->io);
	s->job_bytes = 0;
	s->job_result = OK;
}

void scrub_job_done(struct scrub *s)
{
	struct log *l = s->log;
	s->is_reading = false;
	if (l->is_closing || l->is_dead) return;
	s->current.bytes += s->job_bytes;
	s->current.bytes_total = u64_max(s->current.bytes_total, s->current.bytes);
	diag_add(l->diag, COUNTER_scrub_bytes, s->job_bytes);
	obstacle_note(l, s->job_result);
	if (!s->is_cancelled && s->job_result != OK) {
		diag_line(l->diag, DIAG_WARN, "scrub: the pass ends early, because a file cannot be read now: %s",
			err_text(s->job_result));
		s->retry_ns = io_now_ns(l->io) + u64_min(FIRST_PASS_NS, s->options.interval_ns);
		s->is_cancelled = true;
	}
	if (!s->is_cancelled) s->job_take(s);
	double seconds = (double)u64_max(s->job_bytes, SLICE_BYTES_MIN) / (double)s->options.rate_bytes;
	scrub_wake_at(s, s->is_cancelled ? 0 : s->job_begun_ns + (uint64_t)(seconds * (double)NS_PER_S));
}

static void scrub_read_done(struct io_job *job)
{
	struct scrub *s = CONTAINER_OF(job, struct scrub, job);
	pace_end(&s->pace);
	scrub_job_done(s);
	log_job_done(s->log);
}

static void scrub_read_run(struct io_job *job)
{
	struct scrub *s = CONTAINER_OF(job, struct scrub, job);
	pace_work(&s->pace, LOG_WORK_SCRUB);
	s->job_read(job);
}

enum scrub_step scrub_submit(struct scrub *s, void (*run)(struct io_job *job), void (*take)(struct scrub *s))
{
	scrub_job_begin(s, take);
	s->job = (struct io_job) { .run = scrub_read_run, .done = scrub_read_done };
	s->job_read = run;
	pace_init(&s->pace, s->log);
	log_job(s->log, IO_POOL_DISK, &s->job);
	return SCRUB_READS;
}

/* ---- the interface ---- */

static bool scrub_is_passing(const struct scrub *s)
{
	return s->phase != SCRUB_IDLE && !s->is_cancelled && !s->is_recheck;
}

void log_scrub_configure(struct log *l, const struct log_scrub_options *options)
{
	ASSERT(options->rate_bytes > 0);
	if (!l->scrub) {
		l->scrub = NEW(struct scrub);
		*l->scrub = (struct scrub) {
			.log = l, .phase = SCRUB_IDLE, .timer.fire = scrub_run, .opened_ns = io_now_ns(l->io)
		};
		scrub_findings_load(l->scrub);
		l->scrub->needs_recheck = l->scrub->findings.count > 0;
	}
	struct scrub *s = l->scrub;
	if (s->options.is_enabled && !options->is_enabled && scrub_is_passing(s)) {
		diag_line(l->diag, DIAG_INFO, "scrub: the pass ends early, because scrub.enabled is off");
		s->is_cancelled = true;
	}
	s->options = *options;
	if (!s->is_reading) scrub_wake_at(s, s->phase == SCRUB_IDLE && !s->is_requested ? scrub_next_ns(s) : 0);
}

bool log_scrub_start(struct log *l)
{
	struct scrub *s = l->scrub;
	if (!s || scrub_is_passing(s) || s->is_requested) return false;
	s->is_requested = true;
	if (!s->is_reading) scrub_wake_at(s, 0);
	return true;
}

struct log_scrub_status log_scrub_status(const struct log *l)
{
	struct scrub *s = l->scrub;
	if (!s) return (struct log_scrub_status) { .finding = "", .unrepaired_finding = "" };
	struct log_scrub_status status = { .options = s->options,
		.last = s->last,
		.finding_wall_ns = s->finding_wall_ns,
		.finding = buf_str(&s->finding),
		.unrepaired_finding = "" };
	scrub_findings_status(s, &status);
	if (scrub_is_passing(s))
		status.current = s->current;
	else if (s->is_requested)
		status.current =
			(struct log_scrub_pass) { .begun_wall_ns = io_wall_ns(l->io), .bytes_total = store_bytes(l) };
	else if (s->options.is_enabled)
		status.next_wall_ns = io_wall_ns(l->io) + (int64_t)saturating_sub(scrub_due_ns(s), io_now_ns(l->io));
	return status;
}

void scrub_stop(struct log *l)
{
	if (!l->scrub) return;
	io_timer_stop(l->io, &l->scrub->timer);
	scrub_findings_save(l->scrub);
}

void scrub_free(struct log *l)
{
	if (!l->scrub) return;
	io_timer_stop(l->io, &l->scrub->timer);
	pass_clear(l->scrub);
	findings_deinit(&l->scrub->findings);
	buf_deinit(&l->scrub->file.bytes);
	io_file_close(l->scrub->old_summary_file);
	buf_deinit(&l->scrub->finding);
	mem_free(l->scrub);
}

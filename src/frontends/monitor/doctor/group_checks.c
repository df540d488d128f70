/* SPDX-License-Identifier: Apache-2.0 */
/* The doctor's checks of groups and flows, and of the retention that may remove their messages. */
#include "checkup.h"

#include "thebes/api.h"
#include "thebes/base/command_words.h"
#include "thebes/consumer_queue.h"
#include "thebes/group_state.h"
#include "thebes/lineage.h"

#define HELD_WARNING_BYTES ((int64_t)(1024 * MIB))
#define HELD_CRITICAL_BYTES (10 * HELD_WARNING_BYTES)
static constexpr double RETENTION_WARNING_PERCENT = 80;
static constexpr double RETENTION_CRITICAL_PERCENT = 95;

/* Returns the name of the flow to which the group belongs; empty for other groups, and for streams. */
static struct slice item_flow(const struct walk_item *item)
{
	return item->consumer ? group_flow_name(item->consumer) : SLICE_NULL;
}

/* ---- retention ---- */

/* The limit of a stream that is nearest to removing a message. */
struct nearest_limit {
	double percent; /* of the limit that the message has used up */
	enum { BY_AGE, BY_COUNT, BY_BYTES } limit;
	uint64_t left; /* nanoseconds, messages or bytes */
};

static void nearest_limit_consider(
	struct nearest_limit *nearest, struct nearest_limit other, double used, int64_t limit)
{
	if (limit <= 0) return;
	other.percent = 100 * used / (double)limit;
	other.left = used < (double)limit ? (uint64_t)((double)limit - used) : 0;
	if (other.percent > nearest->percent) *nearest = other;
}

/* Count and bytes from the message on are estimates: it takes no read to find out that a message is not at risk. */
static struct nearest_limit nearest_limit_find(
	const struct checkup *k, const struct walk_item *item, uint64_t seq, int64_t time_ns)
{
	const struct station_status *s = item->stream;
	const struct stream_state *state = &s->state;
	struct nearest_limit nearest = { 0 };
	if (state->msgs == 0 || seq < state->first_seq || seq > state->last_seq) return nearest;
	const uint64_t span =
		state->last_seq - seq + 1 - stream_skipped_in(station_stream(item->station), seq, state->last_seq);
	double part = (double)span / (double)(state->msgs + state->deleted_count);
	nearest_limit_consider(&nearest, (struct nearest_limit) { .limit = BY_AGE }, (double)checkup_age_ns(k, time_ns),
		s->config->max_age_ns);
	if (s->config->discard == STREAM_DISCARD_NEW) return nearest;
	nearest_limit_consider(&nearest, (struct nearest_limit) { .limit = BY_COUNT }, part * (double)state->msgs,
		s->config->max_msgs);
	nearest_limit_consider(&nearest, (struct nearest_limit) { .limit = BY_BYTES }, part * (double)state->bytes,
		s->config->max_bytes);
	return nearest;
}

static void nearest_limit_print(struct buf *b, const struct nearest_limit *nearest)
{
	if (nearest->left == 0) {
		buf_append_str(b, nearest->limit == BY_AGE ? "now" : "at the next publish");
	} else if (nearest->limit == BY_AGE) {
		buf_append_str(b, "in ");
		finding_print_duration(b, nearest->left);
	} else if (nearest->limit == BY_COUNT) {
		buf_printf(
			b, "after about %llu more message%s", (unsigned long long)nearest->left, plural(nearest->left));
	} else {
		buf_append_str(b, "after about ");
		finding_print_bytes(b, nearest->left);
		buf_append_str(b, " more");
	}
}

void checkup_check_retention(
	struct checkup *k, const struct walk_item *item, uint64_t seq, int64_t time_ns, uint64_t unread)
{
	static const char *const limits[] = { "max_age", "max_msgs", "max_bytes" };
	static const char *const options[] = { "--max-age TIME", "--max-msgs N", "--max-bytes SIZE" };
	struct nearest_limit nearest = nearest_limit_find(k, item, seq, time_ns);
	struct finding f;
	if (nearest.percent < RETENTION_WARNING_PERCENT || !finding_init(&f, k, CHECK_retention_unread, item)) return;
	f.is_critical = item->consumer && nearest.percent >= RETENTION_CRITICAL_PERCENT;
	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, item->consumer ? " is %llu message%s behind" : " has %llu message%s and no group",
		(unsigned long long)unread, plural(unread));
	buf_printf(&f.summary, ", and retention removes the oldest (sequence %llu) ", (unsigned long long)seq);
	nearest_limit_print(&f.summary, &nearest);
	if (item_flow(item).n)
		buf_printf(&f.remedy, "find out why the flow is behind (`thebes flow info %s%.*s`)",
			options_end(item_flow(item)), SLICE_FMT(item_flow(item)));
	else
		buf_append_str(&f.remedy, item->consumer ? "start more members of the group" : "start a consumer");
	buf_append_str(&f.remedy, ", or keep messages longer: ");
	finding_print_command(&f, "station set", options[nearest.limit]);
	json_put_u64(&f.details, "seq", seq);
	json_put_u64(&f.details, "backlog", unread);
	json_put_str(&f.details, "limit", limits[nearest.limit]);
	json_put_u64(&f.details, "left", nearest.left);
	checkup_add(k, &f);
}

/* ---- groups ---- */

static void print_message_command(struct finding *f, const char *words, uint64_t seq)
{
	struct buf message = { 0 };
	if (finding_partition(f)) buf_printf(&message, "%u:", finding_partition(f));
	buf_printf(&message, "%llu", (unsigned long long)seq);
	finding_print_command(f, words, buf_str(&message));
	buf_deinit(&message);
}

static void finding_add_member(struct finding *f, const struct consumer_status *g, const struct job_status *m)
{
	const struct lineage member = lineage_decode(m->member);
	const char *to = m->deliveries > 1 ? ", last to" : " to";
	if (member.kind != LINEAGE_CLIENT) {
		if (g->deliver_subject.n) /* auth/viewer.c masks the subject by these words */
			buf_printf(&f->summary, " to the subject %.*s", SLICE_FMT(g->deliver_subject));
		return;
	}
	buf_printf(&f->summary, "%s %.*s", to, SLICE_FMT(member.client.n ? member.client : SLICE("the client")));
	if (member.user.n) buf_printf(&f->summary, " of user %.*s", SLICE_FMT(member.user));
	if (member.address.n) buf_printf(&f->summary, " at %.*s", SLICE_FMT(member.address));
	json_begin_object(&f->details, "member");
	json_put_text(&f->details, "name", member.client);
	json_put_text(&f->details, "user", member.user);
	json_put_text(&f->details, "address", member.address);
	json_end_object(&f->details);
}

static void report_stuck_group(struct checkup *k, const struct walk_item *item, const struct job_status *m)
{
	const struct consumer_status *g = item->group;
	struct finding f;
	if (!finding_init(&f, k, CHECK_group_stuck, item)) return;
	f.is_critical = g->is_full && g->unread;
	f.since_ns = m->problem_since_ns;
	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " has been stuck at message %llu for ", (unsigned long long)m->seq);
	finding_print_duration(&f.summary, checkup_age_ns(k, f.since_ns));
	buf_printf(&f.summary, ": it was delivered %u time%s", m->deliveries, plural(m->deliveries));
	finding_add_member(&f, g, m);
	buf_append_str(&f.summary, ", and not acknowledged");
	if (f.is_critical)
		buf_printf(&f.summary, "; %llu more cannot be delivered until then", (unsigned long long)g->unread);
	buf_append_str(&f.remedy, m->deliveries > 1 ? "find out why the member fails on it"
						    : "find out why the member hangs, or start another one");
	buf_append_str(&f.remedy, " (");
	print_message_command(&f, "trace", m->seq);
	buf_append_str(&f.remedy, ", ");
	finding_print_command(&f, "group info", "");
	buf_append_str(&f.remedy, "). Raise --ack-wait for slow work, give up this message (");
	print_message_command(&f, "group give-up", m->seq);
	buf_append_str(&f.remedy, "), or all such: ");
	finding_print_command(&f, "group set", "--max-deliveries 3");
	json_put_u64(&f.details, "seq", m->seq);
	json_put_u64(&f.details, "deliveries", m->deliveries);
	json_put_time(&f.details, "last_delivery", m->last_delivery_ns);
	json_put_u64(&f.details, "backlog", consumer_status_lag(g));
	checkup_add(k, &f);
}

static void report_unread_group(struct checkup *k, const struct walk_item *item, int64_t since_ns)
{
	const struct consumer_status *g = item->group;
	struct finding f;
	if (!finding_init(&f, k, CHECK_group_unread, item)) return;
	f.since_ns = since_ns;
	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " has %llu unread message%s from sequence %llu on, and no member has asked for one for ",
		(unsigned long long)g->unread, plural(g->unread), (unsigned long long)g->oldest.seq);
	finding_print_duration(&f.summary, checkup_age_ns(k, since_ns));
	const struct stream_config *config = item->stream->config;
	const bool is_queue = config->retention == STREAM_WORKQUEUE || stream_config_is_for_jobs(config);
	buf_append_str(&f.remedy, "start a member");
	if (!is_queue) { /* removing a group of a queue can lose its jobs */
		buf_append_str(&f.remedy, ", or remove a group that is no longer used: ");
		finding_print_command(&f, "group rm", "");
	}
	json_put_u64(&f.details, "seq", g->oldest.seq);
	json_put_u64(&f.details, "backlog", consumer_status_lag(g));
	checkup_add(k, &f);
}

struct flow_backlog checkup_backlog(const struct checkup *k, const struct walk_item *item)
{
	const struct api *api = k->walk.monitor->store.api;
	const struct slice flow = item_flow(item);
	return flow.n && flows_of_api(api) ? flow_backlog_of(flows_of_api(api), flow, item->station)
					   : FLOW_BACKLOG_UNKNOWN;
}

void backlog_put_metrics(struct buf *b, const struct flow_backlog *backlog)
{
	if (backlog->msgs >= 0) json_put_i64(b, "source_lag", backlog->msgs);
	if (backlog->bytes >= 0) json_put_i64(b, "source_lag_bytes", backlog->bytes);
	if (backlog->held_bytes >= 0) json_put_i64(b, "held_bytes", backlog->held_bytes);
}

/* Continues a sentence about a flow. */
static void finding_add_backlog(struct finding *f, const struct flow_backlog *backlog)
{
	struct buf *b = &f->summary;
	if (backlog->msgs > 0 || backlog->bytes > 0) buf_append_str(b, "; its source has ");
	if (backlog->msgs > 0)
		buf_printf(b, "%lld message%s%s", (long long)backlog->msgs, plural((uint64_t)backlog->msgs),
			backlog->bytes > 0 ? " and " : "");
	if (backlog->bytes > 0) finding_print_bytes(b, (uint64_t)backlog->bytes);
	if (backlog->msgs > 0 || backlog->bytes > 0) buf_append_str(b, " still to be read");
	if (backlog->held_bytes > 0) {
		buf_append_str(b, "; its replication slot holds ");
		finding_print_bytes(b, (uint64_t)backlog->held_bytes);
		buf_append_str(b, " of WAL");
	}
	backlog_put_metrics(&f->details, backlog);
}

/* Also of a paused flow: the other system goes on removing messages, or filling its disk. */
static void check_flow_sources(struct checkup *k, const struct walk_item *item, struct slice name)
{
	const struct flow_backlog backlog = checkup_backlog(k, item);
	const uint64_t stall_timeout_ns = k->stuck_after_ns ? k->stuck_after_ns : GROUP_STALL_TIMEOUT_NS;
	const bool is_behind = backlog.large_since_ns && checkup_age_ns(k, backlog.large_since_ns) >= stall_timeout_ns;
	struct finding f;
	if ((!is_behind && backlog.held_bytes < HELD_WARNING_BYTES) ||
		!finding_init(&f, k, CHECK_flow_source_lags, item))
		return;
	f.is_critical = backlog.held_bytes >= HELD_CRITICAL_BYTES;
	f.since_ns = backlog.large_since_ns;
	buf_printf(&f.summary, "flow %.*s %s", SLICE_FMT(name),
		backlog.large_since_ns ? "lags behind its source" : "takes disk space at its source");
	json_put_text(&f.details, "flow", name);
	finding_add_backlog(&f, &backlog);
	buf_printf(&f.remedy, "`thebes flow info %s%.*s` shows whether it is paused, waits or catches up%s",
		options_end(name), SLICE_FMT(name),
		backlog.held_bytes > 0 ? "; a long transaction in the database also keeps the WAL" : "");
	checkup_add(k, &f);
}

/* Has the kind of cause, but not the error, which only users who control the flow may read. */
static void report_waiting_flow(struct checkup *k, const struct walk_item *item, struct slice name, int64_t since_ns)
{
	const uint64_t lag = consumer_status_lag(item->group);
	struct finding f;
	if (!finding_init(&f, k, CHECK_flow_waits, item)) return;
	f.since_ns = since_ns;
	buf_printf(&f.summary, "flow %.*s waits", SLICE_FMT(name));
	if (lag) buf_printf(&f.summary, ", and is %llu message%s behind", (unsigned long long)lag, plural(lag));
	if (lag || finding_partition(&f)) {
		buf_append_str(&f.summary, " on ");
		finding_print_station(&f.summary, &f);
	}
	const char *cause = flow_wait_cause(k->walk.monitor->store.api, name, item->station);
	buf_printf(&f.remedy, "%s. `thebes flow info %s%.*s` shows the reason; the flow continues when that has ended",
		cause, options_end(name), SLICE_FMT(name));
	json_put_text(&f.details, "flow", name);
	json_put_u64(&f.details, "backlog", lag);
	json_put_str(&f.details, "cause", cause);
	const struct flow_backlog backlog = checkup_backlog(k, item);
	finding_add_backlog(&f, &backlog);
	checkup_add(k, &f);
}

static void check_missed(struct checkup *k, const struct walk_item *item)
{
	const struct consumer_status *g = item->group;
	struct finding f;
	if (g->missed_unacknowledged == 0 || !finding_init(&f, k, CHECK_group_missed, item)) return;

	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " has missed %s%llu message%s, removed before the group's ack",
		g->is_missed_upper_bound ? "at most " : "", (unsigned long long)g->missed_unacknowledged,
		plural(g->missed_unacknowledged));
	buf_append_str(&f.remedy, "lengthen the retention or add members, and recover the messages from their source; "
				  "then end this finding with ");
	finding_print_command(&f, "group ack-missed", "");
	finding_print_login(&f, k);
	json_put_u64(&f.details, "missed", g->missed_unacknowledged);
	json_put_bool(&f.details, "is_upper_bound", g->is_missed_upper_bound);
	checkup_add(k, &f);
}

void checkup_check_group(struct checkup *k, const struct walk_item *item)
{
	const struct consumer_status *g = item->group;
	struct slice flow = item_flow(item);
	const struct group_verdict v =
		group_judge(k->walk.monitor->store.api, item->station, item->consumer, g, k->stuck_after_ns);
	if (v.state == GROUP_STANDBY) return;
	check_missed(k, item);
	checkup_check_dead_letters(k, item);
	if (v.is_stalled && v.state == GROUP_WAITING) report_waiting_flow(k, item, flow, v.since_ns);
	if (flow.n) check_flow_sources(k, item, flow);
	if (flow.n && v.state != GROUP_PAUSED) checkup_check_aggregate(k, item, flow);
	if (g->oldest.seq && g->is_durable)
		checkup_check_retention(k, item, g->oldest.seq, g->oldest.time_ns, consumer_status_lag(g));
	if (v.is_stalled && v.state == GROUP_STUCK) report_stuck_group(k, item, &v.message);
	if (v.is_stalled && v.state == GROUP_NO_MEMBERS) report_unread_group(k, item, v.since_ns);
}

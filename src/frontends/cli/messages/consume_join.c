/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the consumers that `thebes consume` pulls from: at the start, after a reset of the group, and after a lost
 * connection. A missing group is created at the start only, because later it means that somebody removed it. A
 * partition that has no leader at the start gets its consumer when it is back. */
#include "messages/supervisor.h"

#include <poll.h>

#include "thebes/backoff.h"
#include "thebes/base/command_words.h"
#include "thebes/station_by_name.h"
#include "thebes/station_queue.h"

enum { PAUSE_MS_MIN = 20, PAUSE_MS_MAX = 2000, RESET_PAUSE_MS = 50, RESET_NOTICE_S = 2, TEMPORARY_IDLE_S = 60 };

enum { REFUSAL_REPEAT_S = 10, API_REGION_READ_ONLY = 15950 };

enum join_result { JOINED, JOIN_FAILED /* after an error message or a signal */, JOIN_UNREACHABLE };
struct join {
	struct consume_run *run; /* borrowed */
	struct api_failure failure;
	bool is_first, has_reconnected, has_lost_memory;
	bool may_create, is_founding;                /* is_founding: no partition had the group */
	bool has_created, is_replaced, has_left_out; /* any partition */
};

bool consume_may_reconnect(const struct consume_run *t) { return t->own.follow && !t->own.no_reconnect; }

json_t *consume_first_info(const struct consume_run *t)
{
	for (unsigned i = 0; i < t->count; i++)
		if (t->group.parts[i].info) return t->group.parts[i].info;
	return NULL;
}

json_t *consume_lack_new(const struct consume_run *t)
{
	json_t *lack = json_object();
	for (unsigned i = 0; i < t->count; i++)
		if (t->parts[i].leader != PARTITION_UP) partial_mark(lack, t->group.parts[i].stream);
	return lack;
}

/* Returns where the first consumer of a partition starts. One that comes late must not skip what was stored since `new_ns`. */
static struct position join_position(const struct join *j, int64_t new_ns /* 0: it is not late */)
{
	const struct position *p = &j->run->position;
	return p->kind == POSITION_NEW && new_ns ? position_at_time(new_ns) : *p;
}

/* Returns false if a signal has stopped the run, or nobody reads its output. */
static bool join_pause(struct consume_run *t, uint64_t ms)
{
	uint64_t until = clock_ns() + MILLIS(ms);
	while (t->work && !work_has_ended(t) && clock_ns() < until) {
		supervisor_wait(t, false, u64_min(ms, CONSUME_POLL_MS));
		work_advance(t, false);
	}
	while (!consume_is_stopped(t) && !t->is_unread && clock_ns() < until) {
		(void)poll(NULL, 0, (int)u64_min(ms, CONSUME_POLL_MS));
		t->is_unread = !*t->own.exec && !t->command && output_is_unread();
	}
	return !consume_is_stopped(t) && !t->is_unread;
}

/* ---- without a group ---- */

/* Refuses a stream from which a temporary consumer would remove messages. */
static bool temporary_check(struct consume_run *t, json_t *stream)
{
	const struct station_found *s = &t->group.station;
	bool is_workqueue = json_field_is(stream, "config.retention", "workqueue");
	if (!is_workqueue && !stream_keeps_nothing(stream)) return true;
	consume_fail(t, "%s %s, so reading would remove its messages: use `thebes consume %s %s`", s->label,
		is_workqueue ? "has work-queue retention" : "has retention ack and no group",
		WORDS_AND(s->word, "--group NAME"));
	return false;
}

/* The server removes the consumer if the process is killed. */
static json_t *temporary_request(struct join *j, unsigned part, const struct position *start)
{
	struct consume_run *t = j->run;
	const struct group_partition *p = &t->group.parts[part];
	char name[64];
	(void)snprintf(name, sizeof name, "_reader-%s-%llu", t->conn->id, (unsigned long long)t->conn->request_next);
	json_t *config = consumer_group_defaults();
	position_apply(start, config);
	json_field_set(config, "name", json_string(name));
	if (*t->own.where) config_set_metadata(config, GROUP_WHERE_KEY, t->own.where);
	if (!json_get_number(p->stream_info, "config.consumer_limits.inactive_threshold"))
		json_field_set(config, "inactive_threshold", json_integer((json_int_t)SECONDS(TEMPORARY_IDLE_S)));
	json_t *body = json_pack("{s:s,s:o}", "stream_name", p->stream, "config", config);
	json_t *info = api_try(t->conn, t->o, json_incref(body), &j->failure, "CONSUMER.CREATE.%s.%s", p->stream, name);
	if (!info && j->failure.code == API_REGION_READ_ONLY &&
		!*t->own.exec) { /* a copy serves readers without acks */
		json_field_set(config, "ack_policy", json_string("none"));
		(void)json_object_del(config, "max_ack_pending");
		info = api_try(t->conn, t->o, json_incref(body), &j->failure, "CONSUMER.CREATE.%s.%s", p->stream, name);
	}
	json_decref(body);
	return info;
}

/* A stream that was put back has later messages under the sequences that were read. Returns false if that is not known. */
static bool temporary_follow_setback(struct join *j, unsigned part)
{
	struct consume_run *t = j->run;
	struct partition *p = &t->parts[part];
	struct api_failure ignored;
	if (p->resume_ns == 0) return true;
	json_t *probe =
		temporary_request(j, part, &(struct position) { .kind = POSITION_TIME, .time_ns = p->resume_ns + 1 });
	if (!probe) return false;
	const uint64_t next_seq = (uint64_t)json_get_number(probe, "delivered.stream_seq") + 1;
	if (next_seq < p->resume_seq) {
		cli_warn(t->o, "%s has gone back; continuing at sequence %llu", t->group.station.label,
			(unsigned long long)next_seq);
		p->resume_seq = next_seq;
	}
	(void)consumer_group_delete(&t->group, part, json_get_text(probe, "name"), &ignored);
	json_decref(probe);
	return true;
}

/* Creates a consumer for this run, which replaces that of an earlier connection. */
static json_t *temporary_create(struct join *j, unsigned part)
{
	struct consume_run *t = j->run;
	const struct group_partition *p = &t->group.parts[part];
	struct api_failure ignored;
	if (!temporary_follow_setback(j, part)) return NULL;
	const struct position resume = { .kind = POSITION_SEQUENCE, .seq = t->parts[part].resume_seq };
	const struct position first = join_position(j, j->is_first ? 0 : t->began_ns);
	json_t *info = temporary_request(j, part, p->info ? &resume : &first);
	if (!info) return NULL;
	if (!p->info) t->parts[part].resume_seq = (uint64_t)json_get_number(info, "delivered.stream_seq") + 1;
	t->parts[part].has_gap = false;
	if (p->info) (void)consumer_group_delete(&t->group, part, json_get_text(p->info, "name"), &ignored);
	return info;
}

/* A temporary group has no dead letters, and nobody can ask for its counts afterwards. */
static void consume_warn_of_unevaluated(const struct consume_run *t)
{
	long long count = 0;
	for (unsigned i = 0; i < t->count; i++) {
		struct api_failure f;
		const json_t *created = t->parts[i].leader == PARTITION_UP ? t->group.parts[i].info : NULL;
		json_t *info =
			created ? consumer_group_get(&t->group, i, json_get_text(t->group.parts[i].info, "name"), &f)
				: NULL;
		count += json_get_number(info, "num_unevaluated");
		json_decref(info);
	}
	if (count)
		cli_warn(t->o,
			"--where could not be computed for %lld of the messages, which are left out; `thebes query` "
			"with this condition names the first, and the reason",
			count);
}

void consume_leave(struct consume_run *t)
{
	struct api_failure f;
	if (t->is_temporary && *t->own.where && t->rejoin != REJOIN_CONNECT && !t->has_failed)
		consume_warn_of_unevaluated(t);
	for (unsigned i = 0; i < t->count && t->is_temporary && t->rejoin != REJOIN_CONNECT; i++) {
		json_t *info = t->parts[i].leader == PARTITION_UP ? t->group.parts[i].info : NULL;
		if (info && !consumer_group_delete(&t->group, i, json_get_text(info, "name"), &f)) return;
	}
}

/* ---- a group ---- */

/* Returns the group's consumer, and waits while a reset replaces it. Without a consumer it returns NULL with
 * API_CONSUMER_NOT_FOUND, or after an error message if its reset does not end. */
static json_t *join_await(struct join *j, unsigned part)
{
	struct consume_run *t = j->run;
	const struct consumer_group *g = &t->group;
	uint64_t until = clock_ns() + t->o->timeout_ns;
	bool is_denied = false;
	for (;;) {
		json_t *info = consumer_group_get(g, part, g->consumer, &j->failure);
		if (j->failure.code != API_CONSUMER_NOT_FOUND) return info;
		json_t *guard = is_denied ? NULL : consumer_group_get(g, part, g->guard, &j->failure);
		is_denied = is_denied || j->failure.code == API_DENIED;
		if (!guard && !is_denied && j->failure.code != API_CONSUMER_NOT_FOUND) return NULL;
		/* A user who may not see the guard waits in case there is one. */
		bool is_in_time = clock_ns() < until, is_running = json_is_true(json_object_get(guard, "push_bound"));
		bool waits = is_running ? t->own.follow || is_in_time : is_denied && g->parts[part].info && is_in_time;
		if (!waits) {
			info = consumer_group_get(
				g, part, g->consumer, &j->failure); /* a reset may have ended meanwhile */
			if (guard && j->failure.code == API_CONSUMER_NOT_FOUND)
				t->has_failed = consumer_group_fail_reset(g, guard) != EXIT_DONE;
		}
		json_decref(guard);
		if (!waits || !join_pause(t, RESET_PAUSE_MS)) return info;
	}
}

/* Creates the consumer that a partition lacks, with the settings that the group has elsewhere or had before. */
static json_t *join_create(struct join *j, unsigned part)
{
	struct consume_run *t = j->run;
	const struct consumer_group *g = &t->group;
	const bool is_new = !g->parts[part].info;
	json_t *known = is_new ? consume_first_info(t) : g->parts[part].info, *model = json_object_get(known, "config");
	if (is_new && !consumer_group_check_position(g, &t->position)) {
		t->has_failed = true;
		return NULL;
	}
	json_t *config = model ? json_deep_copy(model) : consumer_group_defaults();
	if (is_new) (void)json_object_del(config, "filter_subject"); /* it names another partition */
	if (!model && *t->own.where) config_set_metadata(config, GROUP_WHERE_KEY, t->own.where);
	if (!model && t->conn->info.thebes.n) group_config_add_retries(config, NULL, g->parts[part].stream_info);
	/* The server's limit ends a run whose messages would otherwise come again and again. */
	if (t->own.no_ack && !model) (void)json_object_del(config, "max_ack_pending");
	const struct position first =
		join_position(j, j->is_first && j->is_founding ? 0 : json_get_time_ns(known, "created"));
	position_apply(is_new ? &first : &(struct position) { .kind = POSITION_FIRST }, config);
	json_t *info = consumer_group_create(g, part, config, &j->failure);
	json_decref(config);
	j->has_created = true;
	return info;
}

static json_t *join_group(struct join *j, unsigned part)
{
	struct consume_run *t = j->run;
	json_t *info = join_await(j, part);
	if (j->failure.code != API_CONSUMER_NOT_FOUND || t->has_failed || t->is_unread || consume_is_stopped(t))
		return info;
	/* a station in memory loses its groups in a restart */
	bool was_in_memory = json_field_is(t->group.parts[part].stream_info, "config.storage", "memory");
	return j->may_create && (!t->group.parts[part].info || (j->has_lost_memory && was_in_memory))
		       ? join_create(j, part)
		       : NULL;
}

/* ---- all partitions ---- */

static enum join_result join_explain(struct join *j)
{
	struct consume_run *t = j->run;
	const struct consumer_group *g = &t->group;
	unsigned code = j->failure.code;
	if (t->has_failed || t->is_unread || consume_is_stopped(t)) return JOIN_FAILED;
	if (!j->is_first && consume_may_reconnect(t) && (code == API_NO_REPLY || code == API_UNAVAILABLE))
		return JOIN_UNREACHABLE;
	if (code == API_STREAM_NOT_FOUND)
		consume_fail(t,
			"the server sends no more messages: %s was removed (`thebes station ls` lists the others)",
			g->station.label);
	else if (code == API_CONSUMER_NOT_FOUND)
		consume_fail(t,
			"the server sends no more messages: %s was removed, or its reset was interrupted; see `thebes "
			"group "
			"ls %s`",
			g->label, g->station.word);
	else
		consume_fail(t, "%s: %s", t->is_temporary ? g->station.label : g->label, j->failure.text);
	return JOIN_FAILED;
}

static void join_warn(const struct consume_run *t, unsigned part, const char *what)
{
	struct buf place = { 0 };
	partial_print_stream(&place, t->group.parts[part].stream);
	cli_warn(t->o, "%s %s", buf_str(&place), what);
	buf_deinit(&place);
}

static void join_warn_of_lack(const struct consume_run *t, unsigned part)
{
	if (t->own.follow) join_warn(t, part, "has no leader; reading the other partitions until it is back");
}

/* Returns false unless the partition has failed for lack of a leader, and another one may have one. */
static bool join_leave_out(struct join *j, unsigned part)
{
	struct consume_run *t = j->run;
	bool has_other = false;
	for (unsigned i = 0; i < t->count; i++) has_other |= i != part && t->parts[i].leader != PARTITION_DOWN;
	if (j->failure.code != API_UNAVAILABLE || t->has_failed || !has_other) return false;
	if (t->parts[part].leader == PARTITION_UP) join_warn_of_lack(t, part);
	t->parts[part].leader = PARTITION_DOWN;
	j->has_left_out = true;
	return true;
}

static bool join_partition(struct join *j, unsigned part)
{
	struct consume_run *t = j->run;
	struct group_partition *p = &t->group.parts[part];
	json_t *info = t->is_temporary ? temporary_create(j, part) : join_group(j, part);
	if (!info) return join_leave_out(j, part);
	if (p->info && (t->is_temporary || !json_field_is(info, "created", json_get_text(p->info, "created")))) {
		j->is_replaced = true;
		(t->work ? work_forget : exec_forget)(t, part);
	}
	json_decref(p->info);
	p->info = info;
	if (t->parts[part].leader == PARTITION_BACK) join_warn(t, part, "is back");
	t->parts[part].leader = PARTITION_UP;
	return true;
}

/* The group is created only after all partitions were asked for it, because any of them may have its settings. */
static enum join_result join_partitions(struct join *j)
{
	struct consume_run *t = j->run;
	for (unsigned i = 0; i < t->count; i++) {
		j->may_create = t->group.parts[i].info != NULL;
		/* a station in memory has lost the group with its only replica */
		j->has_lost_memory = j->has_reconnected || t->parts[i].leader == PARTITION_BACK;
		if (t->parts[i].leader == PARTITION_DOWN || join_partition(j, i)) continue;
		const bool is_to_create = !j->may_create && j->failure.code == API_CONSUMER_NOT_FOUND &&
					  !t->has_failed && !consume_is_stopped(t);
		if (!is_to_create) return join_explain(j);
	}

	j->may_create = true;
	j->is_founding = !consume_first_info(t);
	for (unsigned i = 0; i < t->count; i++)
		if (t->parts[i].leader != PARTITION_DOWN && !t->group.parts[i].info && !join_partition(j, i))
			return join_explain(j);
	return JOINED;
}

/* A user who names no group may expect that `consume` only looks. With some retentions the group also decides which
 * messages remain. */
static void consume_warn_of_default_group(const struct consume_run *t)
{
	if (t->is_temporary || t->own.is_group_given) return;

	const struct consumer_group *g = &t->group;
	struct buf effect = { 0 };
	json_t *stream = infos_first_led(g->station.infos);
	if (json_field_is(stream, "config.retention", "interest"))
		buf_printf(&effect, ", which holds every later message in %s until you run `thebes group rm %s`",
			g->station.label, g->words);
	else if (json_field_is(stream, "config.retention", "workqueue"))
		buf_printf(&effect, ", and acknowledged messages are removed from %s, which has work-queue retention",
			g->station.label);

	cli_warn(t->o,
		"without --group, this %s as the group %s%s; `thebes tail %s` shows messages and changes nothing",
		t->own.no_ack ? "receives messages" : "acknowledges messages", t->own.group, buf_str(&effect),
		g->station.word);
	buf_deinit(&effect);
}

/* The default group would run each job a second time, and the queue would keep every job for it. */
static bool consume_check_default_group(struct consume_run *t)
{
	const struct station_found *s = &t->group.station;
	if (t->is_temporary || t->own.is_group_given || !stream_is_for_jobs(infos_first_led(s->infos))) return true;
	consume_fail(t,
		"%s is a queue, so name the group whose jobs to take, such as --group " QUEUE_GROUP
		"; `thebes tail %s` shows jobs and changes nothing",
		s->label, s->word);
	return false;
}

bool consume_join(struct consume_run *t)
{
	const struct consumer_group *g = &t->group;
	struct join j = { .run = t, .is_first = true };
	for (unsigned i = 0; i < t->count && t->is_temporary; i++)
		if (!temporary_check(t, g->parts[i].stream_info)) return false;
	for (unsigned i = 0; i < t->count; i++)
		if (t->parts[i].leader == PARTITION_DOWN) join_warn_of_lack(t, i);
	if (!consume_check_default_group(t) || join_partitions(&j) != JOINED) return false;
	if (j.is_founding && j.has_created && queue_has_group(infos_first_led(g->station.infos)))
		consumer_group_warn_of_further(g);
	const char *where = config_metadata(json_object_get(consume_first_info(t), "config"), GROUP_WHERE_KEY);
	if (*t->own.where && !slice_eq_str(slice_of_str(where), t->own.where)) {
		consume_fail(t, "%s has %s filter; `thebes group set %s %s` changes it for all members", g->label,
			where ? "another" : "no", WORDS_AND(g->words, "--where CONDITION"));
		return false;
	}
	consume_warn_of_default_group(t);
	if (!t->is_temporary && !j.has_created && position_is_given(t->o)) {
		struct buf position = { 0 };
		position_print(&position, &t->position);
		buf_append_str(&position, " -y");
		cli_warn(t->o, "%s exists, so it continues where it stopped; `thebes group reset %s %s` moves it",
			g->label, WORDS_AND(g->words, buf_str(&position)));
		buf_deinit(&position);
	}
	return true;
}

bool consume_check_explicit_acks(struct consume_run *t, const char *for_what)
{
	for (unsigned i = 0; i < t->count; i++)
		if (t->group.parts[i].info && !json_field_is(t->group.parts[i].info, "config.ack_policy", "explicit"))
			consume_fail(t,
				"%s does not acknowledge each message by itself (ack policy), which %s needs: "
				"create another one with `thebes group add %s NAME`",
				t->group.label, for_what, t->group.station.word);
	return !t->has_failed;
}

struct slice consume_station_stream(const struct consume_run *t)
{
	const char *first = t->group.parts[0].stream;
	return slice_of(first, strcspn(first, "$"));
}

/* The trial takes no message. It fails for a user who is allowed only the partitions. */
bool consume_can_pull_by_name(struct consume_run *t)
{
	const struct consumer_group *g = &t->group;
	const char *setting = config_metadata(json_object_get(g->parts[0].stream_info, "config"), BY_NAME_KEY);
	bool can = !t->avoids_name && !t->is_temporary && g->station.is_station && !g->station.missing &&
		   t->conn->info.thebes.n && setting && strcmp(setting, "on") == 0;
	for (unsigned i = 0; i < t->count; i++) can = can && t->parts[i].leader == PARTITION_UP;
	if (!can) return false;

	struct buf subject = { 0 };
	struct wire_op op;
	buf_printf(&subject, "$JS.API.CONSUMER.MSG.NEXT.%.*s.%s", SLICE_FMT(consume_station_stream(t)),
		json_get_text(g->parts[0].info, "name"));
	can = nats_conn_request(t->conn, buf_slice(&subject), SLICE_NULL,
		      SLICE("{\"thebes_probe\":true,\"thebes_now\":true}"), t->o->timeout_ns, &op) == NATS_MSG &&
	      header_status(op.header, NULL) > 403;
	buf_deinit(&subject);
	return can;
}

/* Joins all partitions, with those that were added during the run. */
static enum join_result join_grown_station(struct join *j)
{
	struct consume_run *t = j->run;
	struct station_found *s = &t->group.station;
	while (t->count < t->delivering_count) {
		json_t *info = api_try(t->conn, t->o, NULL, &j->failure, "STREAM.INFO.%.*s$%u",
			SLICE_FMT(consume_station_stream(t)), t->count + 1);
		if (!info) return join_explain(j);
		const unsigned added = t->count;
		s->count = ++t->count;
		s->streams = mem_realloc(s->streams, s->count * sizeof *s->streams);
		s->streams[added] = mem_strdup(json_get_text(info, "config.name"));
		(void)json_array_append_new(s->infos, info);
		t->group.parts = mem_realloc(t->group.parts, s->count * sizeof *t->group.parts);
		t->group.parts[added] = (struct group_partition) { .stream = s->streams[added], .stream_info = info };
		t->parts = mem_realloc(t->parts, s->count * sizeof *t->parts);
		t->parts[added] = (struct partition) { 0 };
		if (t->sources != &t->whole) t->sources = t->parts;
	}
	return join_partitions(j);
}

/* Connects and joins until that succeeds. Gives up only if the server refuses the user or the group is gone. */
static enum join_result join_reconnect(struct join *j, const char *reason)
{
	struct consume_run *t = j->run;
	const char *label = t->is_temporary ? t->group.station.label : t->group.label;
	enum join_result result = JOIN_UNREACHABLE;
	cli_warn(t->o, "%s: %s; reconnecting until Ctrl-C", label, reason);
	t->rejoin = REJOIN_CONNECT;
	t->ack_sid = 0; /* subscriptions end with their connection */
	j->has_reconnected = true;
	for (uint64_t ms = PAUSE_MS_MIN; result == JOIN_UNREACHABLE;
		ms = backoff_next(ms, PAUSE_MS_MIN, PAUSE_MS_MAX)) {
		t->conn->is_broken = true; /* nothing more is sent on it */
		nats_conn_close(t->conn);
		if (!join_pause(t, ms)) return JOIN_FAILED;
		if (nats_conn_open(t->conn, t->o)) {
			for (unsigned i = 0; i < t->count;
				i++) /* any of them may be the only one with a leader by now */
				if (t->parts[i].leader == PARTITION_DOWN) t->parts[i].leader = PARTITION_BACK;
			result = join_grown_station(j);
		} else if (t->conn->is_denied) {
			consume_fail(t, "%s: cannot reconnect: %s", label, t->conn->why);
			return JOIN_FAILED;
		}
	}
	if (result == JOINED) cli_warn(t->o, "%s: reconnected", label);
	return result;
}

/* A partition refuses requests while it has no leader. So a run that follows ends only if it is soon refused again.
 * A worker only pauses then. */
static bool join_tolerates_refusal(struct consume_run *t)
{
	bool is_repeated = t->refusal_noticed_ns && clock_ns() - t->refusal_noticed_ns < SECONDS(REFUSAL_REPEAT_S);
	t->refusal_noticed_ns = clock_ns();
	if (!t->work || !is_repeated) return t->own.follow && !is_repeated;
	cli_warn(t->o, "%s: %s; trying again", t->group.label, t->rejoin_reason);
	(void)join_pause(t, PAUSE_MS_MAX);
	return true;
}

bool consume_rejoin(struct consume_run *t)
{
	struct join j = { .run = t };
	char reason[sizeof j.failure.text];
	enum join_result result = t->rejoin == REJOIN_CONNECT ? JOIN_UNREACHABLE : join_grown_station(&j);
	(void)snprintf(reason, sizeof reason, "%s", t->rejoin == REJOIN_CONNECT ? t->rejoin_reason : j.failure.text);
	if (result == JOIN_UNREACHABLE) result = join_reconnect(&j, reason);
	if (result != JOINED) return false;
	if (t->rejoin == REJOIN_IF_CHANGED && !j.is_replaced && !j.has_left_out && !join_tolerates_refusal(t)) {
		consume_fail(t, "%s: %s", t->group.label, t->rejoin_reason);
		return false;
	}
	/* one reset may be noticed once for each partition */
	bool is_news = !t->reset_noticed_ns || clock_ns() - t->reset_noticed_ns > SECONDS(RESET_NOTICE_S);
	if (j.is_replaced && !j.has_created && !t->is_temporary) {
		if (is_news) cli_warn(t->o, "%s was reset; continuing at its new position", t->group.label);
		t->reset_noticed_ns = clock_ns();
	}
	t->rejoin = REJOIN_NO;
	return true;
}

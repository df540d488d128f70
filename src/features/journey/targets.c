/* SPDX-License-Identifier: Apache-2.0 */
/* The ways in which the server makes a message out of another one, and where each of them puts it. Nothing records
 * that: it follows from the configuration and the dead letters. */
#include "trace.h"

#include "thebes/flow.h"
#include "thebes/station_partitions.h"

#define REPUBLISH_DELAY_MAX_NS SECONDS(60) /* the relay, and the backlog of the target */

struct target_list {
	struct buf *out;
	const struct stations *stations;
	struct flows *flows; /* may be NULL */
	const struct station *source;
	uint64_t seq;
	const struct stream_msg *msg; /* NULL: it is no longer stored */
	enum lineage_kind via;
	unsigned count;
	struct slice pattern; /* of a republished message */
};

/* Returns false if the list is full. Else the caller adds members, and ends the object. */
static bool target_begin(struct target_list *t, uint64_t stream_id)
{
	if (t->count == TRACE_TARGETS_MAX) return false;
	t->count++;
	json_begin_object(t->out, NULL);
	json_put_u64(t->out, "stream_id", stream_id);
	json_put_str(t->out, "via", lineage_kind_name(t->via));
	json_put_u64(t->out, "source_id", station_group(t->source));
	json_put_u64(t->out, "source_seq", t->seq);
	return true;
}

static const struct dead_letters *target_dead_letters(const struct target_list *t)
{
	return stream_dead_letters(station_stream(t->source));
}

static bool has_lost_dead_letters(const struct target_list *t)
{
	const struct dead_letters_state *state = dead_letters_state(target_dead_letters(t));
	return state->last_id > state->count;
}

/* ---- the ways ---- */

static void target_add_republished(struct target_list *t, const struct station *s)
{
	if (s == t->source || !stream_config_overlaps(station_listed_config(s), t->pattern)) return;
	if (!target_begin(t, station_group(s))) return;
	if (t->msg) json_put_time(t->out, "since", t->msg->time_ns);
	if (t->msg) json_put_time(t->out, "until", t->msg->time_ns + (int64_t)REPUBLISH_DELAY_MAX_NS);
	json_end_object(t->out);
}

/* A destination with a random part, or a message whose subject is gone, may be in any stream of the pattern. */
static void targets_of_republish(struct target_list *t)
{
	const struct stream_mapping *mapping = &stream_config(station_stream(t->source))->republish;
	struct prng unused = t->stations->random;
	struct buf subject = { 0 };
	const struct station *s;
	if (!mapping->compiled) return;
	if (!t->msg || strcasestr(mapping->dest, "random"))
		subject_transform_pattern(mapping->compiled, &subject);
	else if (!subject_transform_apply(mapping->compiled, t->msg->subject, &unused, &subject))
		buf_clear(&subject);
	t->pattern = buf_slice(&subject);
	bool is_valid = subject.n && subject_is_valid(t->pattern);
	for (size_t at = 0; is_valid && (s = map_next(&t->stations->by_name, &at)) != NULL;)
		if (station_account(s) == station_account(t->source)) target_add_republished(t, s);
	buf_deinit(&subject);
}

static void target_add_since(void *arg, const struct station *s)
{
	struct target_list *t = arg;
	if (!target_begin(t, station_group(s))) return;
	if (t->msg) json_put_time(t->out, "since", t->msg->time_ns);
	json_end_object(t->out);
}

static void targets_of_copy_to(struct target_list *t)
{
	struct slice subject = slice_of_str(stream_config(station_stream(t->source))->stages.dead_letters.copy_to);
	struct slice account = station_account(t->source)->name;
	if (subject.n == 0 || !subject_is_literal(subject)) return;
	if (!dead_letters_hold(target_dead_letters(t), t->seq) && !has_lost_dead_letters(t)) return;
	const char *name = stations_overlap(t->stations, account, subject, station_stream_name(t->source));
	struct station *named = name ? stations_find(t->stations, account, slice_of_str(name)) : NULL;
	if (!named) return;
	target_add_since(t, named); /* old copies were all stored there */
	struct buf unused = { 0 };
	const struct station *chosen =
		t->msg ? station_choose_for_copy(named, subject, t->msg->header, t->msg->payload, &unused) : named;
	if (chosen != named) target_add_since(t, chosen);
	buf_deinit(&unused);
}

static void target_add_copy(void *arg, const struct dead_letter *l, uint64_t order)
{
	struct target_list *t = arg;
	(void)order;
	if (!l->copy.group || !target_begin(t, l->copy.group)) return;
	json_put_u64(t->out, "seq", l->copy.seq);
	json_end_object(t->out);
}

static void targets_of_dls_copy(struct target_list *t)
{
	dead_letters_each_of_message(target_dead_letters(t), t->seq, target_add_copy, t);
}

/* A resend removes its dead letter. */
static void targets_of_dls_resend(struct target_list *t)
{
	if (!has_lost_dead_letters(t) || !target_begin(t, station_group(t->source))) return;
	json_put_u64(t->out, "from", t->seq + 1);
	json_end_object(t->out);
}

static void targets_of_flows(struct target_list *t)
{
	if (t->flows) flows_each_target(t->flows, t->source, t->msg, target_add_since, t);
}

static void (*const targets_of[LINEAGE_KIND_COUNT])(struct target_list *t) = {
	[LINEAGE_REPUBLISH] = targets_of_republish,
	[LINEAGE_COPY_TO] = targets_of_copy_to,
	[LINEAGE_DLS_COPY] = targets_of_dls_copy,
	[LINEAGE_DLS_RESEND] = targets_of_dls_resend,
	[LINEAGE_FLOW] = targets_of_flows,
};

void trace_targets_print(
	struct buf *b, const struct api *a, const struct station *s, uint64_t seq, const struct stream_msg *m)
{
	struct target_list t = {
		.out = b, .stations = a->stations, .flows = flows_of_api(a), .source = s, .seq = seq, .msg = m
	};
	json_begin_array(b, "targets");
	for (t.via = LINEAGE_CLIENT + 1; t.via < LINEAGE_KIND_COUNT; t.via++) targets_of[t.via](&t);
	json_end_array(b);
}

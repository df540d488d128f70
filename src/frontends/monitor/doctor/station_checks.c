/* SPDX-License-Identifier: Apache-2.0 */
/* The doctor's checks of streams. */
#include "checkup.h"

#include "thebes/consumer_queue.h"
#include "thebes/base/command_words.h"
#include "thebes/log_missing.h"
#include "thebes/loss_json.h"
#include "thebes/mirror.h"
#include "thebes/partition_count.h"
#include "thebes/raft_repair.h"
#include "thebes/recurring.h"
#include "thebes/region_health.h"
#include "thebes/setbacks.h"
#include "thebes/station_requests.h"
#include "thebes/stream/replicas.h"

/* ---- names in sentences and commands ---- */

unsigned finding_partition(const struct finding *f)
{
	struct buf station = { 0 }, second = { 0 };
	unsigned partition;
	station_name_external(&station, station_stream_name(f->item->station), &partition);
	if (partition == 1) {
		station_name_internal(&second, buf_slice(&station), 2);
		if (!stations_find(f->stations, station_account(f->item->station)->name, buf_slice(&second)))
			partition = 0;
	}
	buf_deinit(&station);
	buf_deinit(&second);
	return partition;
}

/* Returns a partition of the item's station; NULL if it does not exist. */
static const struct station *station_partition(const struct checkup *k, const struct walk_item *item, unsigned number)
{
	struct buf station = { 0 }, stream = { 0 };
	station_name_external(&station, station_stream_name(item->station), NULL);
	station_name_internal(&stream, buf_slice(&station), number);
	const struct station *s = stations_find(
		k->walk.monitor->store.stations, station_account(item->station)->name, buf_slice(&stream));
	buf_deinit(&station);
	buf_deinit(&stream);
	return s;
}

/* Returns the stored number of partitions, or that of the last one if it is higher. */
static unsigned station_partition_count(const struct checkup *k, const struct walk_item *item)
{
	const struct station *first = station_partition(k, item, 1);
	const unsigned stored = first ? partition_count_stored(station_listed_config(first)) : 1;
	unsigned number = STATION_PARTITIONS_MAX;
	while (number > stored && !station_partition(k, item, number)) number--;
	return number;
}

void finding_print_station(struct buf *b, const struct finding *f)
{
	struct slice stream = station_stream_name(f->item->station);
	struct buf station = { 0 };
	unsigned partition;
	station_name_external(&station, stream, &partition);
	buf_printf(b, "%s %.*s", partition ? "station" : "stream", SLICE_FMT(partition ? buf_slice(&station) : stream));
	if (!f->is_about_station && finding_partition(f)) buf_printf(b, " (partition %u)", partition);
	buf_deinit(&station);
}

void finding_print_place(struct buf *b, const struct finding *f)
{
	if (f->item->consumer) {
		buf_append_str(b, "group ");
		consumer_group_print_name(b, consumer_name(f->item->consumer));
		buf_append_str(b, " of ");
	}
	finding_print_station(b, f);
}

/* Appends a command for the station or stream of the finding, and for its group if the command is one for groups. */
void finding_print_command(struct finding *f, const char *words, const char *rest)
{
	struct buf word = { 0 }, names = { 0 };
	unsigned partition;
	station_name_external(&word, station_stream_name(f->item->station), &partition);
	words_append_name(&names, partition ? buf_str(&word) : f->item->stream->config->name);
	if (slice_has_prefix(slice_of_str(words), SLICE("group ")) && f->item->consumer) {
		buf_clear(&word);
		consumer_group_print_name(&word, consumer_name(f->item->consumer));
		words_append_name(&names, buf_str(&word));
	}
	if (*rest == '-')
		buf_printf(&f->remedy, "`thebes %s %s %s`", words, WORDS_AND(buf_str(&names), rest));
	else
		buf_printf(&f->remedy, "`thebes %s %s%s%s`", words, buf_str(&names), *rest ? " " : "", rest);
	buf_deinit(&names);
	buf_deinit(&word);
}

/* ---- streams ---- */

/* Returns NULL unless this node's replica is damaged, and the others could not repair it. */
static const char *repair_failure(const struct walk_item *item)
{
	const struct group *g = stream_group(station_stream(item->station));
	return g && !item->stream->doubt ? group_repair_failure(g) : NULL;
}

static void report_missing_partitions(struct checkup *k, const struct walk_item *item, unsigned last)
{
	struct buf part = { 0 }, option = { 0 };
	struct finding f;
	if (!finding_init(&f, k, CHECK_partition_missing, item)) return;

	unsigned first = last;
	while (first > 1 && !station_partition(k, item, first - 1)) first--;
	buf_append_u64(&part, first);
	f.part = buf_str(&part);
	f.is_critical = f.is_about_station = true;
	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " lacks partition %u", first);
	if (first < last) buf_printf(&f.summary, " and all others up to %u", last);
	buf_append_str(&f.summary, ", so `produce` and the REST API refuse its messages");

	buf_printf(&option, "--partitions %u", station_partition_count(k, item));
	buf_append_str(&f.remedy, "restore it from a backup, or create it empty with ");
	finding_print_command(&f, "station add", buf_str(&option));
	json_put_u64(&f.details, "first", first);
	json_put_u64(&f.details, "last", last);
	checkup_add(k, &f);
	buf_deinit(&part);
	buf_deinit(&option);
}

/* The partition after a gap reports it, and partition 1 reports a missing end. */
static void check_partitions(struct checkup *k, const struct walk_item *item)
{
	const unsigned own = stream_partition_number(item->stream->config->name);
	if (own == 0 || !station_partition(k, item, own)) return;

	const unsigned stored = own == 1 ? partition_count_stored(station_listed_config(item->station)) : 0;
	if (stored > 1 && !station_partition(k, item, stored) && station_partition_count(k, item) == stored)
		report_missing_partitions(k, item, stored);
	if (own > 1 && !item->stream->config->is_mirror && !station_partition(k, item, own - 1))
		report_missing_partitions(k, item, own - 1);
}

static void check_leader(struct checkup *k, const struct walk_item *item)
{
	struct finding f;
	if (item->stream->has_leader || !finding_init(&f, k, CHECK_stream_unavailable, item)) return;
	f.is_critical = true;
	finding_print_place(&f.summary, &f);
	buf_append_str(&f.summary, " has no leader: it neither stores nor delivers messages");
	if (repair_failure(item)) {
		buf_append_str(&f.remedy, "see its finding stream_damaged");
		checkup_add(k, &f);
		return;
	}
	buf_append_str(&f.remedy,
		"an election takes seconds; after that, start the nodes that `thebes cluster status` shows "
		"as offline. ");
	if (item->stream->config->num_replicas > 1) {
		buf_append_str(&f.remedy, "If their disks are lost, start them with empty stores, and run `thebes "
					  "cluster recover`");
	} else {
		buf_append_str(&f.remedy,
			"If the disk with its only replica is lost for good, give its messages up with "
			"`thebes station rm --exact");
		words_append_name(&f.remedy, item->stream->config->name);
		buf_append_str(&f.remedy, "`, and restore them from a backup");
	}
	checkup_add(k, &f);
}

/* Names the missing messages that the replica has found. Returns false if there are none. */
static bool print_missing(struct finding *f, const struct walk_item *item, const char *who)
{
	const struct group_loss loss = log_missing_loss(group_log(stream_group(station_stream(item->station))));
	if (loss.count == 0) return false;
	buf_printf(&f->summary, ": %s lacks ", who);
	group_loss_print_short(&f->summary, &loss);
	group_loss_json_print(&f->details, &loss);
	return true;
}

static void print_older_copy(struct finding *f, const char *node)
{
	buf_printf(&f->summary,
		" may lack messages, and can only be read: its only replica is on node %s, whose store is an older "
		"copy",
		node);
	buf_printf(&f->remedy, "if the newest store of %s still exists, stop the node and put that back. Otherwise ",
		node);
	finding_print_command(f, "station recover", "");
	buf_append_str(&f->remedy, " shows what is left, and ");
	finding_print_command(f, "station recover", "--accept-loss");
	buf_append_str(&f->remedy, " continues with that");
}

static void check_damage(struct checkup *k, const struct walk_item *item)
{
	struct finding f;
	if (!item->stream->doubt || !finding_init(&f, k, CHECK_stream_damaged, item)) return;
	f.is_critical = true;
	finding_print_place(&f.summary, &f);
	if (log_group_is_older_copy(group_log(stream_group(station_stream(item->station))))) {
		print_older_copy(&f, k->walk.monitor->server_name);
	} else {
		buf_append_str(&f.summary, " is damaged, and can only be read");
		(void)print_missing(&f, item, "it");
		finding_print_command(&f, "station recover", "");
		buf_append_str(&f.remedy, " shows what is lost, and changes nothing");
	}
	json_put_str(&f.details, "reason", item->stream->doubt);
	checkup_add(k, &f);
}

static void check_repair(struct checkup *k, const struct walk_item *item)
{
	const char *failure = repair_failure(item);
	struct finding f;
	if (!failure || !finding_init(&f, k, CHECK_stream_damaged, item)) return;
	f.is_critical = true;
	finding_print_place(&f.summary, &f);
	buf_printf(
		&f.summary, " is damaged on node %s, and no other replica can repair it", k->walk.monitor->server_name);
	buf_append_str(&f.remedy, "start the nodes that are down; if all are up, ");
	bool is_missing = print_missing(&f, item, "that node");
	finding_print_command(&f, "station recover", "");
	buf_append_str(&f.remedy, " shows what is lost");
	if (is_missing) buf_append_str(&f.remedy, ", which may be less");
	json_put_str(&f.details, "reason", failure);
	checkup_add(k, &f);
}

static unsigned member_count(const struct monitor *m)
{
	const struct catalogue_members *members = catalogue_members(m->store.catalogue);
	unsigned count = 0;
	for (unsigned i = 0; m->store.membership && i < members->count; i++) count += !members->at[i].is_removed;
	return count;
}

static void check_replicas(struct checkup *k, const struct walk_item *item)
{
	unsigned members = member_count(k->walk.monitor);
	struct finding f;
	if (members < 2 || item->stream->config->num_replicas > 1 || !finding_init(&f, k, CHECK_single_replica, item))
		return;
	f.is_about_station = true;
	finding_print_place(&f.summary, &f);
	buf_append_str(
		&f.summary, " has one replica: it stops with its node, and its messages are lost with that disk");
	if (!stream_config_has_auto_replicas(item->stream->config)) {
		if (members < AUTO_REPLICAS) buf_append_str(&f.remedy, "add a third node, and run ");
		finding_print_command(&f, "station set", "--replicas auto");
	} else if (members < AUTO_REPLICAS) {
		buf_append_str(&f.remedy, "add a third node: the cluster then adds the replicas");
	} else {
		buf_append_str(&f.remedy,
			"the cluster adds replicas as soon as it can. Check that each node is up and upgraded, has the "
			"station's tags, and has room within its max_file_store, and that the account's limits and "
			"stations.default_replicas allow more replicas");
	}
	checkup_add(k, &f);
}

/* Appends the nodes of the followers that are up, or of those that are down, each after ", " unless `b` is empty. */
static unsigned followers_print(struct buf *b, const struct station_status *s, bool is_up)
{
	unsigned count = 0;
	for (const struct station_follower *each = s->followers; each < s->followers + s->follower_count; each++) {
		if (each->is_up != is_up) continue;
		buf_printf(b, "%s%s", b->n ? ", " : "", each->name);
		count++;
	}
	return count;
}

/* Without a majority the leader is about to step down, and stream_unavailable follows. */
static void check_followers(struct checkup *k, const struct walk_item *item)
{
	const unsigned replicas = (unsigned)item->stream->config->num_replicas, majority = replicas / 2 + 1;
	struct buf up = { 0 }, down = { 0 };
	struct finding f;
	if (item->stream->follower_count == 0) return;

	buf_append_str(&up, k->walk.monitor->server_name);
	const unsigned up_count = 1 + followers_print(&up, item->stream, true);
	const unsigned down_count = followers_print(&down, item->stream, false);
	const bool is_at_risk = down_count > 0 && up_count >= majority && up_count < replicas;
	if (is_at_risk && finding_init(&f, k, CHECK_replica_down, item)) {
		f.is_about_station = true;
		finding_print_place(&f.summary, &f);
		buf_printf(&f.summary, " depends on %u nodes (%s), because %s %s down", up_count, buf_str(&up),
			buf_str(&down), down_count == 1 ? "is" : "are");
		buf_printf(&f.summary, ": it stops if %u more fail%s", up_count - majority + 1,
			up_count == majority ? "s" : "");
		buf_printf(&f.remedy, "start %s, and stop no other node until then", buf_str(&down));
		json_put_u64(&f.details, "replicas", replicas);
		json_put_u64(&f.details, "replicas_up", up_count);
		checkup_add(k, &f);
	}
	buf_deinit(&up);
	buf_deinit(&down);
}

/* ---- tiers ---- */

#define TIER_STALL_TIMEOUT_NS SECONDS(10)
#define TIER_CRITICAL_NS SECONDS(600)

static void check_tier(struct checkup *k, const struct walk_item *item)
{
	const char *name = item->stream->config->stages.tier.name;
	const struct tier_state *tier = &item->stream->tier;
	struct finding f;
	if (!tier->problem || checkup_age_ns(k, tier->problem_since_ns) < TIER_STALL_TIMEOUT_NS ||
		!finding_init(&f, k, CHECK_tier_failing, item))
		return;
	f.is_about_station = true;
	f.since_ns = tier->problem_since_ns;
	f.is_critical = checkup_age_ns(k, f.since_ns) >= TIER_CRITICAL_NS;
	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " cannot use tier %s: %s", name, tier->problem);
	buf_printf(&f.remedy, "`thebes tier test %s%s` tries the bucket; new messages stay on the disks until it works",
		options_end_str(name), name);
	json_put_str(&f.details, "tier", name);
	checkup_add(k, &f);
}

void finding_print_kept_remedy(struct buf *b, struct slice tier)
{
	buf_printf(b,
		"they may have removed or erased messages; if no copy or fork of this store is in use, `thebes tier "
		"claim %s%.*s` deletes them",
		options_end(tier), SLICE_FMT(tier));
}

static void check_kept_objects(struct checkup *k, const struct walk_item *item)
{
	const char *name = item->stream->config->stages.tier.name;
	struct finding f;
	if (!item->stream->tier.kept_count || !finding_init(&f, k, CHECK_tier_objects_kept, item)) return;
	f.is_about_station = true;
	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " keeps objects in tier %s that it does not need, because another store may need them",
		name);
	finding_print_kept_remedy(&f.remedy, slice_of_str(name));
	json_put_str(&f.details, "tier", name);
	checkup_add(k, &f);
}

/* ---- mirrors and sources ---- */

#define SOURCE_STALL_TIMEOUT_NS SECONDS(10)
#define SOURCE_GAP_SHOWN_NS SECONDS(86400)

static void report_stopped_source(
	struct checkup *k, const struct walk_item *item, const char *origin, const struct js_error *why)
{
	struct finding f;
	if (!finding_init(&f, k, CHECK_source_stopped, item)) return;
	f.is_critical = why->id == JS_MIRROR_DIVERGED;
	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " copies nothing from %s: %s", origin, why->text);
	buf_append_str(&f.remedy, f.is_critical ? "create the mirror again, or make it independent: "
						: "it continues by itself when the cause is gone; watch it with ");
	finding_print_command(&f, f.is_critical ? "station set" : "station info", f.is_critical ? "--promote -y" : "");
	json_put_str(&f.details, "origin", origin);
	checkup_add(k, &f);
}

static void report_source_gap(
	struct checkup *k, const struct walk_item *item, const char *origin, const struct source_status *s)
{
	struct finding f;
	if (!finding_init(&f, k, CHECK_source_gap, item)) return;
	f.since_ns = s->gap_ns > s->recreated_ns ? s->gap_ns : s->recreated_ns;
	finding_print_place(&f.summary, &f);
	if (s->gap_ns > s->recreated_ns)
		buf_printf(&f.summary,
			" lacks %llu message%s that %s removed before the copy, last sequences %llu to %llu",
			(unsigned long long)s->missed, plural(s->missed), origin, (unsigned long long)s->gap_first,
			(unsigned long long)s->gap_last);
	else
		buf_printf(
			&f.summary, " may lack messages of %s, which was created again or has lost messages", origin);
	buf_append_str(
		&f.remedy, "let the origin keep its messages longer than an outage lasts; this is shown for a day");
	json_put_str(&f.details, "origin", origin);
	json_put_u64(&f.details, "missed", s->missed);
	checkup_add(k, &f);
}

static bool source_has_setback(const struct station *s, const char *origin)
{
	const struct setback *found;
	for (size_t cursor = 0; (found = setback_next(s, &cursor)) != NULL;)
		if (found->reader == SETBACK_SOURCE && !found->is_estimate && slice_eq_str(found->other, origin))
			return true;
	return false;
}

static void check_sources(struct checkup *k, const struct walk_item *item)
{
	const struct stream_config *c = item->stream->config;
	for (size_t i = 0; i < c->source_count; i++) {
		struct source_status s;
		source_status_get(k->walk.monitor->store.stations, item->station, &c->sources[i], &s);
		if (source_has_setback(item->station, c->sources[i].name))
			s.recreated_ns = 0; /* it has its own finding */
		int64_t found_ns = c->is_mirror || s.gap_ns > s.recreated_ns ? s.gap_ns : s.recreated_ns;
		if (s.error.id == JS_MIRROR_DIVERGED || s.failing_ns >= SOURCE_STALL_TIMEOUT_NS)
			report_stopped_source(k, item, c->sources[i].name, &s.error);
		else if (found_ns && checkup_age_ns(k, found_ns) < SOURCE_GAP_SHOWN_NS)
			report_source_gap(k, item, c->sources[i].name, &s);
	}
}

static void report_setback(struct checkup *k, const struct walk_item *item, const struct setback *found)
{
	static const char *const remedies[] = {
		[SETBACK_FLOW] = "the flow keeps its outputs, and continues with the new messages",
		[SETBACK_SOURCE] =
			"this copy keeps the lost messages; a source continues with the new ones, and a mirror stops",
		[SETBACK_REGION] = "`thebes region status` names the stream in which the lost messages are saved",
	};
	struct buf part = { 0 };
	struct finding f;
	if (!finding_init(&f, k, CHECK_stream_went_back, item)) return;
	buf_printf(&part, "%.*s/%llu-%llu", SLICE_FMT(found->other), (unsigned long long)found->shared_seq + 1,
		(unsigned long long)found->last_seq);
	f.part = buf_str(&part);
	f.since_ns = found->found_ns;
	finding_print_place(&f.summary, &f);
	buf_append_byte(&f.summary, ' ');
	setback_print(&f.summary, found);
	buf_printf(&f.remedy, "%s; this is shown for a day", remedies[found->reader]);
	if (found->other.n) json_put_text(&f.details, found->reader == SETBACK_FLOW ? "flow" : "origin", found->other);
	json_put_u64(&f.details, "seq", found->shared_seq);
	json_put_u64(&f.details, "lost", setback_lost_count(found));
	if (found->is_estimate) json_put_bool(&f.details, "is_estimate", true);
	checkup_add(k, &f);
	buf_deinit(&part);
}

/* The node of the reader has the report, whether it leads the stream or not. */
static void check_setbacks(struct checkup *k, const struct walk_item *item)
{
	const struct setback *found;
	for (size_t cursor = 0; (found = setback_next(item->station, &cursor)) != NULL;)
		if (checkup_age_ns(k, found->found_ns) < SOURCE_GAP_SHOWN_NS) report_setback(k, item, found);
}

static void check_unmerged(struct checkup *k, const struct walk_item *item)
{
	const struct slice from = station_saved_from(item->station);
	struct finding f;
	if (from.n == 0 || !finding_init(&f, k, CHECK_region_unmerged, item)) return;
	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " has messages of %.*s that the other region lacks", SLICE_FMT(from));
	buf_append_str(&f.remedy, "read them with ");
	finding_print_command(&f, "consume", "");
	buf_append_str(&f.remedy, ", and publish those that you need in the writable region. Then run ");
	finding_print_command(&f, "station rm", "");
	checkup_add(k, &f);
}

static void check_other_clusters(struct checkup *k, const struct walk_item *item)
{
	const struct gateways *gateways = k->walk.monitor->gateways;
	const struct stream_config *c = item->stream->config;
	struct slice cluster, subject;
	struct finding f;
	for (size_t i = 0; gateways && !c->frozen_settings && i < c->subject_count; i++) {
		if (!gateways_find_stored(
			    gateways, station_account(item->station), slice_of_str(c->subjects[i]), &cluster, &subject))
			continue;
		if (!finding_init(&f, k, CHECK_subject_stored_twice, item)) return;
		f.is_about_station = true;
		finding_print_place(&f.summary, &f);
		buf_printf(&f.summary,
			" stores %s, and cluster %.*s stores %.*s: both keep each message%s, and both answer",
			c->subjects[i], SLICE_FMT(cluster), SLICE_FMT(subject),
			stream_config_is_for_jobs(c) ? " from a cluster without such a queue" : "");
		buf_append_str(
			&f.remedy, "give each cluster subjects or names of its own, and copy with a mirror or source");
		json_put_text(&f.details, "cluster", cluster);
		json_put_text(&f.details, "subject", subject);
		checkup_add(k, &f);
		return;
	}
}

static void check_recurring(struct checkup *k, const struct walk_item *item)
{
	const struct recurring_refusals refusals = recurring_refusals_of(item->station);
	struct finding f;
	if (refusals.count == 0 || !finding_init(&f, k, CHECK_recurring_refused, item)) return;
	f.is_about_station = true;
	buf_printf(&f.summary, "the recurring job %s of ", refusals.name);
	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " is due, and cannot be stored: %s", refusals.problem);
	if (refusals.count > 1) buf_printf(&f.summary, "; %u jobs wait in all", refusals.count);
	finding_print_command(&f, "schedule ls", "");
	buf_append_str(&f.remedy, " shows the reason of each job; a job fires once when its reason has ended");
	json_put_u64(&f.details, "jobs", refusals.count);
	checkup_add(k, &f);
}

static void report_only_readers(struct checkup *k, const struct walk_item *item)
{
	struct finding f;
	if (!finding_init(&f, k, CHECK_jobs_without_group, item)) return;

	f.is_about_station = true;
	finding_print_place(&f.summary, &f);
	buf_append_str(&f.summary, " has no group, and keeps all jobs for one: its flows and mirrors finish no job");
	finding_print_command(&f, "group add", "NAME");
	buf_append_str(&f.remedy, " runs them. If it needs no workers, ");
	finding_print_command(&f, "station set", "--no-needs-group");
	buf_append_str(&f.remedy, " lets it drop the jobs that its flows and mirrors have read");
	json_put_u64(&f.details, "seq", item->stream->state.first_seq);
	checkup_add(k, &f);
}

/* Returns true if the queue has such jobs. */
static bool check_hidden_jobs(struct checkup *k, const struct walk_item *item)
{
	struct buf subject = { 0 };
	struct finding f;
	const bool has_hidden = consumers_find_hidden_subject(station_consumers(item->station), &subject);
	if (has_hidden && finding_init(&f, k, CHECK_jobs_without_group, item)) {
		f.is_about_station = true;
		finding_print_place(&f.summary, &f);
		buf_printf(&f.summary,
			" keeps jobs of the subject %.200s, which the subject filters of its groups exclude",
			buf_str(&subject));
		buf_append_str(
			&f.remedy, "correct the filter_subject that a NATS client has given the group. Otherwise ");
		finding_print_command(&f, "group add", "NAME");
		buf_append_str(&f.remedy, " runs all stored jobs");
		json_put_text(&f.details, "subject", buf_slice(&subject));
		checkup_add(k, &f);
	}
	buf_deinit(&subject);
	return has_hidden;
}

static void check_unclaimed(struct checkup *k, const struct walk_item *item)
{
	const struct consumers *consumers = station_consumers(item->station);
	if (consumers_internal_reader_count(consumers) && !consumers_first_group(consumers)) {
		report_only_readers(k, item);
		return;
	}

	if (check_hidden_jobs(k, item)) return;

	const uint64_t seq = consumers_first_unclaimed(consumers);
	struct finding f;
	if (seq == 0 || !finding_init(&f, k, CHECK_jobs_without_group, item)) return;
	f.is_about_station = true;
	finding_print_place(&f.summary, &f);
	buf_printf(&f.summary, " keeps jobs that none of its groups will get, from sequence %llu on",
		(unsigned long long)seq);
	finding_print_command(&f, "group add", "NAME");
	buf_append_str(&f.remedy, " runs them, with all later jobs that are still stored; some may have run before");
	json_put_u64(&f.details, "seq", seq);
	checkup_add(k, &f);
}

static void check_ignored_priority(struct checkup *k, const struct walk_item *item)
{
	enum { RECENT_S = 24 * 3600 };
	const uint64_t at_ns = item->stream->ignored_priority_ns;
	struct finding f;
	if (at_ns == 0 || item->stream->config->stages.has_priorities) return;
	const uint64_t age_ns = io_now_ns(k->walk.monitor->io) - at_ns;
	if (age_ns > SECONDS(RECENT_S) || !finding_init(&f, k, CHECK_priority_ignored, item)) return;

	f.is_about_station = true;
	finding_print_place(&f.summary, &f);
	buf_append_str(&f.summary, " has no priorities, but gets jobs with a priority, which run in stored order");
	finding_print_command(&f, "station set", "--priorities");
	buf_append_str(&f.remedy, " turns priorities on; or stop sending the header Thebes-Priority");
	json_put_u64(&f.details, "age", age_ns);
	checkup_add(k, &f);
}

void checkup_check_stream(struct checkup *k, const struct walk_item *item)
{
	const struct stream_state *state = &item->stream->state;
	check_leader(k, item);
	check_damage(k, item);
	check_repair(k, item);
	check_setbacks(k, item);
	checkup_check_evictions(k, item);
	if (!item->stream->is_leader) return;
	check_partitions(k, item);
	check_replicas(k, item);
	check_followers(k, item);
	check_sources(k, item);
	check_recurring(k, item);
	check_unclaimed(k, item);
	check_ignored_priority(k, item);
	checkup_check_copy(k, item);
	check_unmerged(k, item);
	check_other_clusters(k, item);
	check_tier(k, item);
	check_kept_objects(k, item);
	checkup_check_dead_letters(k, item);
	if (state->consumer_count || state->msgs == 0) return;
	/* Plain streams without consumers are logs and buckets, which are read directly. */
	struct buf station = { 0 };
	unsigned partition;
	station_name_external(&station, station_stream_name(item->station), &partition);
	if (partition) checkup_check_retention(k, item, state->first_seq, state->first_time_ns, state->msgs);
	buf_deinit(&station);
}

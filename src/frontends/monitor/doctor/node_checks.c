/* SPDX-License-Identifier: Apache-2.0 */
/* The doctor's checks of this node, and of the other nodes as it sees them. */
#include "checkup.h"

#include "thebes/balance.h"
#include "thebes/cipher_text.h"
#include "thebes/base/command_words.h"
#include "thebes/expr_time.h"
#include "thebes/log_access.h"
#include "thebes/log_delays.h"
#include "thebes/log_scrub.h"
#include "thebes/base/ip_range.h"
#include "thebes/log_history.h"
#include "thebes/log_place.h"
#include "thebes/store_file.h"
#include "thebes/log_space.h"
#include "thebes/memory_streams.h"
#include "thebes/oidc.h"
#include "thebes/tier.h"

#define HOURS(n) SECONDS((uint64_t)(n)*3600)
#define DISK_SHORT_BYTES (64 * MIB) /* or a twentieth of the disk */
#define CERTIFICATE_WARNING_NS HOURS(30 * 24)
#define CERTIFICATE_CRITICAL_NS HOURS(7 * 24)
enum { SLOW_MINUTES_MIN = 3 }; /* every shared disk stalls now and then */
enum { LAG_ENTRIES = 1000 };   /* more than a healthy follower has in flight */

/* ---- the cluster ---- */

static struct lagging_node *lagging_node_named(struct checkup *k, const char *name)
{
	for (unsigned i = 0; i < k->lagging_count; i++)
		if (slice_eq_str(buf_slice(&k->lagging[i].name), name)) return &k->lagging[i];
	if (k->lagging_count == COUNT_OF(k->lagging)) return NULL; /* members were replaced during the walk */
	buf_append_str(&k->lagging[k->lagging_count].name, name);
	return &k->lagging[k->lagging_count++];
}

void checkup_note_stream(struct checkup *k, const struct station_status *stream)
{
	k->damaged_count += stream->doubt || stream->is_being_repaired;
	k->repairing_count += stream->is_being_repaired;
	for (const struct station_follower *f = stream->followers; f < stream->followers + stream->follower_count;
		f++) {
		bool is_behind = f->is_up && (f->lag >= LAG_ENTRIES || (f->is_refilling && f->lag));
		struct lagging_node *node = is_behind ? lagging_node_named(k, f->name) : NULL;
		if (!node) continue;
		node->replicas++;
		node->entries_max = u64_max(node->entries_max, f->lag);
	}
}

static void check_lagging_nodes(struct checkup *k, const struct monitor *m)
{
	struct finding f;
	for (struct lagging_node *node = k->lagging; node < k->lagging + k->lagging_count; node++) {
		if (!finding_init(&f, k, CHECK_node_lags, NULL)) return;
		f.node = buf_str(&node->name);
		buf_printf(&f.summary, "node %s lags: it lacks up to %llu entries in %llu of the streams that %s leads",
			f.node, (unsigned long long)node->entries_max, (unsigned long long)node->replicas,
			m->server_name);
		buf_append_str(&f.remedy,
			"stop no other node until it has caught up (`thebes cluster status`). If it does "
			"not, check its disk, its network and its log");
		json_put_u64(&f.details, "replicas", node->replicas);
		json_put_u64(&f.details, "entries", node->entries_max);
		checkup_add(k, &f);
	}
}

static bool member_runs_with_other_store(const struct peers *peers, const struct catalogue_member *member)
{
	LIST_EACH (at, &peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		if (p->is_up && p->id != member->id && strcmp(p->name, member->name) == 0) return true;
	}
	return false;
}

/* Returns false unless the member runs, and is refused for its version. */
static bool finding_describe_version(struct finding *f, const struct monitor *m)
{
	const unsigned level = log_identity(m->store.log)->format_level;
	LIST_EACH (at, &m->store.stations->relay->peers->nodes) {
		const struct peer_node *p = CONTAINER_OF(at, struct peer_node, link);
		const bool is_newer = p->levels.store > log_format_level_max();
		const bool is_older =
			p->levels.binary && (p->levels.binary < level || peer_levels_are_unfinished(p->levels));
		if (p->is_closed || strcmp(p->name, f->node) != 0 || !(is_newer || is_older)) continue;

		buf_printf(&f->summary,
			"node %s runs, but is refused: its version is too %s for node %s, at format level %u", f->node,
			is_newer ? "new" : "old", m->server_name, level);
		buf_printf(&f->remedy, "upgrade node %s; the log of node %s has the details",
			is_newer ? m->server_name : f->node, m->server_name);
		return true;
	}
	return false;
}

static void check_members(struct checkup *k, const struct monitor *m)
{
	const struct catalogue_members *members = catalogue_members(m->store.catalogue);
	const struct stations *stations = m->store.stations;
	struct finding f;
	for (const struct catalogue_member *member = members->at; member < members->at + members->count; member++) {
		if (member->is_removed || member->id == stations->self ||
			peers_is_up(stations->relay->peers, member->id) || !finding_init(&f, k, CHECK_node_down, NULL))
			continue;
		f.node = member->name;
		f.is_critical = true;
		if (finding_describe_version(&f, m)) {
			checkup_add(k, &f);
			continue;
		}
		if (member_runs_with_other_store(stations->relay->peers, member)) {
			buf_printf(&f.summary, "node %s runs with a new store, and has not rejoined the cluster yet",
				member->name);
			buf_append_str(&f.remedy, "it rejoins by itself while most nodes run with their stores. If "
						  "most stores are lost, run `thebes cluster recover`");
			checkup_add(k, &f);
			continue;
		}
		buf_printf(&f.summary, "node %s is down, or %s does not reach it", member->name, m->server_name);
		buf_append_str(&f.remedy,
			"start it, or check the network. If it is lost for good, start a node with its name and an "
			"empty store; or, once the cluster has three other nodes, run `thebes cluster remove ");
		words_append_name(&f.remedy, member->name);
		buf_append_byte(&f.remedy, '`');
		checkup_add(k, &f);
	}
}

static void check_vacancy(struct checkup *k, const struct monitor *m)
{
	const struct catalogue_members *members = catalogue_members(m->store.catalogue);
	unsigned left = 0;
	struct finding f;
	for (unsigned i = 0; i < members->count; i++) left += !members->at[i].is_removed;
	if (left >= 3 || left == members->count || !finding_init(&f, k, CHECK_node_down, NULL)) return;
	f.is_critical = true;
	buf_append_str(&f.summary, "a node was removed, and the cluster stops if one of the other two fails");
	buf_append_str(&f.remedy, "start a third node with an empty store");
	checkup_add(k, &f);
}

static void check_zones(struct checkup *k, const struct monitor *m)
{
	struct critical_zone zone;
	struct finding f;
	if (!balance_find_critical_zone(m->store.membership, &zone)) return;
	if (!finding_init(&f, k, CHECK_zone_holds_quorum, NULL)) return;

	buf_printf(&f.summary, "the catalogue stops if the nodes with the tag %.*s fail: they have %u of its %u votes",
		SLICE_FMT(zone.tag), zone.zone_voter_count, zone.voter_count);
	buf_append_str(&f.remedy, "start, undrain or add nodes in the other zones; see `thebes cluster balance`. The "
				  "cluster then spreads "
				  "the votes by itself");
	json_put_text(&f.details, "zone", zone.tag);
	json_put_u64(&f.details, "zone_voters", zone.zone_voter_count);
	json_put_u64(&f.details, "voters", zone.voter_count);
	checkup_add(k, &f);
}

static void check_set_aside(struct checkup *k, const struct monitor *m)
{
	const unsigned count = membership_set_aside_count(m->store.membership);
	struct finding f;
	if (count == 0 || !finding_init(&f, k, CHECK_replica_set_aside, NULL)) return;
	const char *dir = log_dir(m->store.log);
	buf_printf(&f.summary,
		"node %s had replicas of another history after disks were put back, and has set aside what the cluster "
		"has lost, in %u file%s",
		m->server_name, count, count == 1 ? "" : "s");
	buf_printf(&f.remedy,
		"on that node, `thebes cluster set-aside %s` prints it; then delete %s/" LOG_SET_ASIDE_FOLDER, dir,
		dir);
	json_put_u64(&f.details, "files", count);
	json_put_format(&f.details, "folder", "%s/" LOG_SET_ASIDE_FOLDER, dir);
	checkup_add(k, &f);
}

static void check_readiness(struct checkup *k, const struct monitor *m)
{
	const char *problem = membership_problem(m->store.membership);
	struct finding f;
	if (!problem || !finding_init(&f, k, CHECK_node_not_ready, NULL)) return;
	f.is_critical = !relay_leader(m->store.stations->relay, CATALOGUE_GROUP);
	buf_printf(&f.summary, "node %s is not ready: %s", m->server_name, problem);
	buf_append_str(&f.remedy,
		"after a start this ends by itself. Otherwise `thebes cluster status` and the log of the "
		"node name what it waits for");
	checkup_add(k, &f);
}

/* ---- the store ---- */

static void add_damage(struct checkup *k, const char *part, bool is_critical, const char *what, const char *remedy)
{
	struct finding f;
	if (!finding_init(&f, k, CHECK_store_damaged, NULL)) return;
	f.part = part;
	f.is_critical = is_critical;
	buf_printf(&f.summary, "the store of node %s is damaged: %s", k->walk.monitor->server_name, what);
	buf_append_str(&f.remedy, remedy);
	checkup_add(k, &f);
}

static void check_store_access(struct checkup *k, const struct monitor *m)
{
	const struct log_obstacle *obstacle = log_obstacle(m->store.log);
	struct finding f;
	if (!obstacle || !finding_init(&f, k, CHECK_store_inaccessible, NULL)) return;

	f.is_critical = true;
	buf_printf(&f.summary, "on node %s %.*s", m->server_name, SLICE_FMT(buf_slice(&obstacle->cause)));
	buf_append_slice(&f.remedy, buf_slice(&obstacle->remedy));
	checkup_add(k, &f);
}

static void check_store(struct checkup *k, const struct monitor *m)
{
	const char *doubt = catalogue_doubt(m->store.catalogue), *hang = log_disk_hang(m->store.log);
	struct finding f;
	if (doubt)
		add_damage(k, "catalogue", true, doubt,
			"`thebes catalogue recover` shows what is lost, and changes nothing");
	if (log_state_files(m->store.log) == 0)
		add_damage(k, "state", true, "both files of the state store are unusable",
			"back up the streams before you restart the server, and check the disk");
	struct log_scrub_status scrub = log_scrub_status(m->store.log);
	if (scrub.unrepaired)
		add_damage(k, "scrub", true, scrub.unrepaired_finding,
			scrub.options.repairs ? "`thebes scrub start` repairs it if it can; else back up the streams "
						"before you restart the server"
					      : "set scrub.repair to true, reload, and run `thebes scrub start`");
	if (k->repairing_count)
		add_damage(k, "replicas", false, "replicas wait for their repair from other nodes",
			"keep the other nodes running, and check the disk");
	if (!hang || !finding_init(&f, k, CHECK_disk_hangs, NULL)) return;
	f.is_critical = true;
	buf_printf(&f.summary, "on node %s %s", m->server_name, hang);
	buf_printf(&f.remedy, "check the device of %s, and the kernel's log", log_disk_hang_dir(m->store.log));
	checkup_add(k, &f);
}

static void check_delays(struct checkup *k, const struct monitor *m)
{
	struct log_delays d = log_delays(m->store.log);
	struct finding f;
	if (d.slow_minutes < SLOW_MINUTES_MIN || !finding_init(&f, k, CHECK_journal_delayed, NULL)) return;
	buf_printf(&f.summary, "on node %s %llu writes of the journal were slow in the last %d minutes, the longest ",
		m->server_name, (unsigned long long)d.count, LOG_DELAY_MINUTES);
	finding_print_duration(&f.summary, d.longest_ns);
	buf_printf(&f.summary, ", mostly while %s ran", log_work_text(d.main_work));
	if (d.main_work == LOG_WORK_NONE)
		buf_append_str(&f.remedy, "find other programs that use the disk, and check the limits of the volume");
	else if (d.main_work == LOG_WORK_SCRUB)
		buf_append_str(&f.remedy, "lower scrub.rate and reload");
	else
		buf_append_str(&f.remedy, "use a faster disk");
	if (!log_journal_is_apart(m->store.log))
		buf_append_str(&f.remedy, ", or give the journal a device of its own with journal.dir");
	json_put_u64(&f.details, "blocks", d.count);
	json_put_u64(&f.details, "longest", d.longest_ns);
	json_put_str(&f.details, "job", log_work_name(d.main_work));
	checkup_add(k, &f);
}

static void check_leftover(void *arg, const struct tier_leftover *l)
{
	struct checkup *k = arg;
	struct buf part = { 0 };
	struct finding f;
	if (!l->is_kept || (k->account.n && !slice_eq(buf_slice(&k->account), l->account)) ||
		!finding_init(&f, k, CHECK_tier_objects_kept, NULL))
		return;
	buf_printf(&part, "%08x", crc32c(0, l->folder.p, l->folder.n));
	f.part = buf_str(&part);
	buf_printf(&f.summary, "tier %.*s keeps %llu objects of a removed stream, because another store may need them",
		SLICE_FMT(l->tier), (unsigned long long)l->object_count);
	finding_print_kept_remedy(&f.remedy, l->tier);
	json_put_text(&f.details, "account", l->account);
	json_put_text(&f.details, "tier", l->tier);
	checkup_add(k, &f);
	buf_deinit(&part);
}

static void report_stalled_journal(struct checkup *k, const struct monitor *m)
{
	struct finding f;
	if (!finding_init(&f, k, CHECK_disk_full, NULL)) return;
	f.part = "journal";
	f.is_critical = true;
	buf_printf(&f.summary, "the disk of the journal of node %s is full, and messages are refused", m->server_name);
	buf_printf(&f.remedy, "free space on the volume of %s, or enlarge it", log_journal_dir(m->store.log));
	json_put_str(&f.details, "journal_dir", log_journal_dir(m->store.log));
	checkup_add(k, &f);
}

bool checkup_disk_is_short(const struct checkup *k)
{
	const struct monitor *m = k->walk.monitor;
	const struct log_space space = log_space(m->store.log);
	const uint64_t margin_bytes = u64_min(DISK_SHORT_BYTES, space.total_bytes / 20);
	return log_is_stalled(m->store.log) ||
	       (space.total_bytes && space.usable_bytes < m->conf->max_payload_bytes + margin_bytes);
}

static void check_disk(struct checkup *k, const struct monitor *m)
{
	struct log_space space = log_space(m->store.log);
	uint64_t used = space.total_bytes - u64_min(space.total_bytes, space.usable_bytes);
	bool is_filling = space.full_in_ns && space.full_in_ns < DISK_WARNING_NS;
	bool is_full = space.usable_bytes < m->conf->max_payload_bytes;
	struct finding f;
	if (log_is_stalled(m->store.log) && (!is_full || log_journal_is_apart(m->store.log)))
		report_stalled_journal(k, m);
	if (!is_filling && !reaches_percent(used, space.total_bytes, FULL_WARNING_PERCENT)) return;
	if (!finding_init(&f, k, CHECK_disk_full, NULL)) return;
	f.is_critical = reaches_percent(used, space.total_bytes, FULL_CRITICAL_PERCENT) ||
			(is_filling && space.full_in_ns < DISK_CRITICAL_NS);
	buf_printf(&f.summary, "the disk of node %s ", m->server_name);
	if (is_full) {
		buf_append_str(&f.summary, "is full, and messages are refused: ");
	} else if (is_filling) {
		buf_append_str(&f.summary, "will be full in about ");
		finding_print_duration(&f.summary, space.full_in_ns);
		buf_append_str(&f.summary, " if it keeps filling: ");
	} else {
		buf_append_str(&f.summary, "is almost full: ");
	}
	finding_print_bytes(&f.summary, space.usable_bytes);
	buf_append_str(&f.summary, " of ");
	finding_print_bytes(&f.summary, space.total_bytes);
	buf_append_str(&f.summary, " are left for messages");
	buf_printf(&f.remedy, "enlarge the volume of %s. Or, as a user of their account, %s",
		m->conf->jetstream.store_dir,
		is_full ? "shrink one of the largest stations (`thebes station ls`): limit it with "
			  "`thebes station set NAME --max-bytes SIZE`, keep only its newest or unread messages with "
			  "`thebes station purge NAME --keep COUNT` or `thebes station purge NAME --keep-unread`, "
			  "or empty it with `thebes station purge NAME`"
			: "shorten the retention of the largest stations (`thebes station ls`)");
	if (is_full)
		buf_append_str(&f.remedy,
			". A purge keeps dead letters (`thebes dlq rm NAME --all`) and delayed messages "
			"(`thebes schedule rm NAME --all`). If it is refused too, remove a station: `thebes station rm "
			"NAME`");
	json_put_u64(&f.details, "total", space.total_bytes);
	json_put_u64(&f.details, "usable", space.usable_bytes);
	if (space.full_in_ns) json_put_u64(&f.details, "full_in", space.full_in_ns);
	checkup_add(k, &f);
}

static void check_journal_device(struct checkup *k, const struct monitor *m)
{
	struct finding f;
	if (!log_journal_shares_device(m->store.log) || !finding_init(&f, k, CHECK_journal_shares_disk, NULL)) return;
	buf_printf(&f.summary,
		"the journal of node %s is on the same file system as its store, although journal.dir is set",
		m->server_name);
	buf_printf(&f.remedy, "stop the node, and move %s to the second device, which may not be mounted",
		log_journal_dir(m->store.log));
	json_put_str(&f.details, "journal_dir", log_journal_dir(m->store.log));
	checkup_add(k, &f);
}

#define RISK_OF_NETWORK "a failure of its server or the network can lose acknowledged messages, or the store's lock"
#define RISK_OF_HOST "a crash of the host can lose acknowledged messages, and the store's lock may not hold there"

/* Only a warning: such a store works, and may be meant for a trial. */
static void check_file_system(struct checkup *k, const char *part, const char *dir, enum io_file_system kind)
{
	static const struct {
		const char *name, *risk;
	} rows[] = {
		[IO_FILE_SYSTEM_TMPFS] = { "tmpfs", "it is lost when the machine restarts" },
		[IO_FILE_SYSTEM_FUSE] = { "FUSE",
			"a power cut loses acknowledged messages unless that file system obeys each sync" },
		[IO_FILE_SYSTEM_NFS] = { "NFS", RISK_OF_NETWORK },
		[IO_FILE_SYSTEM_OVERLAY] = { "overlayfs", "a container's own layer is deleted with the container" },
		[IO_FILE_SYSTEM_SMB] = { "SMB", RISK_OF_NETWORK },
		[IO_FILE_SYSTEM_9P] = { "9p", RISK_OF_HOST },
		[IO_FILE_SYSTEM_SHARED_FOLDER] = { "a shared folder", RISK_OF_HOST },
	};
	struct finding f;
	if (kind == IO_FILE_SYSTEM_OTHER || !finding_init(&f, k, CHECK_unsafe_file_system, NULL)) return;
	f.part = part;
	buf_printf(&f.summary, "the %s of node %s is on %s: %s", part, k->walk.monitor->server_name, rows[kind].name,
		rows[kind].risk);
	buf_printf(&f.remedy, "unless the data may be lost, stop the node and move %s to %s", dir,
		kind == IO_FILE_SYSTEM_OVERLAY
			? "a volume, before the container is removed. Mount the volume at that path"
			: "a disk with ext4 or XFS");
	json_put_str(&f.details, "file_system", rows[kind].name);
	json_put_str(&f.details, "dir", dir);
	checkup_add(k, &f);
}

static void check_memory_streams(struct checkup *k, const struct monitor *m)
{
	const struct stations *t = m->store.stations;
	struct finding f;
	if (!t->refuses_memory_streams || !finding_init(&f, k, CHECK_memory_streams_refused, nullptr)) return;

	buf_printf(&f.summary, "node %s refuses new memory streams, because " MEMORY_STREAMS_PROBLEM, m->server_name);
	if (t->used[STREAM_MEMORY]) {
		buf_append_str(&f.summary, ". Existing ones have ");
		finding_print_bytes(&f.summary, t->used[STREAM_MEMORY]);
		buf_append_str(&f.summary, " there");
	}
	buf_append_str(&f.remedy, MEMORY_STREAMS_REMEDY);
	json_put_str(&f.details, "dir", m->conf->jetstream.store_dir);
	json_put_u64(&f.details, "bytes", t->used[STREAM_MEMORY]);
	checkup_add(k, &f);
}

static void check_file_systems(struct checkup *k, const struct monitor *m)
{
	const struct log *l = m->store.log;
	check_memory_streams(k, m);
	if (m->conf->jetstream.max_store == 0 && log_is_on_tmpfs(l)) return; /* the operator wants nothing on a disk */

	check_file_system(k, "store", m->conf->jetstream.store_dir, log_store_file_system(l));
	/* The store's own folder for the journal may be a link, or a mount point. */
	if (log_journal_is_apart(l) || log_journal_file_system(l) != log_store_file_system(l))
		check_file_system(k, "journal", log_journal_dir(l), log_journal_file_system(l));
}

/* ---- limits ---- */

static void check_memory_budget(struct checkup *k, const struct monitor *m)
{
	const uint64_t used = mem_quota_total_bytes(m->memory), limit = m->memory->limit_bytes;
	struct finding f;
	if (!reaches_percent(used, limit, FULL_WARNING_PERCENT) || !finding_init(&f, k, CHECK_memory_full, NULL))
		return;
	f.part = "memory_budget";
	f.is_critical = reaches_percent(used, limit, FULL_CRITICAL_PERCENT);
	buf_printf(&f.summary, "messages on node %s take ", m->server_name);
	finding_print_bytes(&f.summary, used);
	buf_append_str(&f.summary, " of the ");
	finding_print_bytes(&f.summary, limit);
	buf_append_str(&f.summary, " that memory_budget allows");
	buf_append_str(&f.remedy, "raise memory_budget, or find the slow subscriber (/connz?sort=pending) or disk");
	json_put_u64(&f.details, "used", used);
	json_put_u64(&f.details, "limit", limit);
	checkup_add(k, &f);
}

static void check_open_files(struct checkup *k, const struct monitor *m)
{
	const struct net *net = m->http.net;
	struct finding f;
	if (!net || !net->files_left || net->files_left(net->files_arg) >= net->files_kept + net->files_kept / 4)
		return;
	if (!finding_init(&f, k, CHECK_open_files_limit, NULL)) return;

	buf_printf(
		&f.summary, "node %s is at its limit of open files, where it refuses new connections", m->server_name);
	buf_append_str(&f.remedy,
		"raise the limit of the process (LimitNOFILE= in its systemd unit, ulimit -n), or find the "
		"client that leaks connections (/connz)");
	checkup_add(k, &f);
}

/* ---- processors ---- */

static void check_loop(struct checkup *k, const struct monitor *m)
{
	const struct io_load load = io_load(m->io);
	unsigned threads = m->conf->io_threads == 0 ? net_threads_wanted(&load, m->cores_max) : 0;
	struct finding f;
	if (threads == 0 || !finding_init(&f, k, CHECK_loop_saturated, NULL)) return;
	unsigned percent = (unsigned)(load.loop_cores * 100);
	buf_printf(&f.summary, "the event loop of node %s is busy %u %% of the time, while other cores are idle",
		m->server_name, percent);
	buf_append_str(
		&f.remedy, "set `io_threads: auto` and restart the node: other cores then take over sockets and TLS");
	json_put_u64(&f.details, "busy_percent", percent);
	json_put_u64(&f.details, "io_threads", threads);
	checkup_add(k, &f);
}

/* ---- access ---- */

/* The error may quote the file, so it stays out of the summary, which the timeline stores. */
static void check_reload(struct checkup *k, const struct monitor *m)
{
	const struct slice error = buf_slice(&m->reload.rejection);
	struct finding f;
	if (error.n == 0 || !finding_init(&f, k, CHECK_reload_rejected, NULL)) return;
	const ptrdiff_t line_end = slice_find(error, '\n');
	const struct slice first = line_end < 0 ? error : slice_first(error, (size_t)line_end);
	f.since_ns = m->reload.rejected_wall_ns;
	buf_printf(&f.summary,
		"node %s has rejected its configuration file at a reload, and still has the previous users, "
		"certificates and settings",
		m->server_name);
	buf_printf(&f.remedy, "correct the file and reload, or restart the node for a key that needs it: %.*s",
		SLICE_FMT(first));
	json_put_text(&f.details, "error", first);
	checkup_add(k, &f);
}

static void check_zone_rules(struct checkup *k, const struct monitor *m)
{
	const char *own = expr_zone_release(), *other = m->system_zone_release;
	struct finding f;
	if (!*other || strcmp(own, other) == 0 || !finding_init(&f, k, CHECK_zone_rules_differ, NULL)) return;
	f.part = "system";
	buf_printf(&f.summary, "node %s has the time zone rules %s built in, but its system has %s", m->server_name,
		own, other);
	buf_append_str(&f.remedy, strcmp(own, other) < 0 ? "upgrade Thebes, or build it again on this system"
							 : "update the system's package tzdata");
	buf_append_str(&f.remedy,
		". Until then, Thebes and other programs disagree on local times in zones whose rules have changed");
	json_put_str(&f.details, "tzdata", own);
	json_put_str(&f.details, "other_tzdata", other);
	checkup_add(k, &f);
}

static void check_certificate(void *arg, const char *listener, int64_t expiry_s)
{
	struct checkup *k = arg;
	int64_t left_s = expiry_s - checkup_now_ns(k) / (int64_t)NS_PER_S;
	struct finding f;
	if (left_s >= (int64_t)(CERTIFICATE_WARNING_NS / NS_PER_S) ||
		!finding_init(&f, k, CHECK_certificate_expires, NULL))
		return;
	f.part = listener;
	f.is_critical = left_s < (int64_t)(CERTIFICATE_CRITICAL_NS / NS_PER_S);
	buf_printf(&f.summary, "the certificate of the %s port of node %s %s", listener, k->walk.monitor->server_name,
		left_s > 0 ? "expires in " : "has been expired for ");
	finding_print_duration(&f.summary, SECONDS(left_s > 0 ? left_s : -left_s));
	buf_append_str(
		&f.remedy, "put a new certificate into its cert_file, then run `thebes server --signal reload` there");
	json_put_str(&f.details, "listener", listener);
	json_put_time(&f.details, "expires", expiry_s * (int64_t)NS_PER_S);
	checkup_add(k, &f);
}

static void check_revocation_list(void *arg, const char *listener, int64_t next_update_s)
{
	struct checkup *k = arg;
	const int64_t late_s = checkup_now_ns(k) / (int64_t)NS_PER_S - next_update_s;
	struct finding f;
	if (late_s <= 0 || !finding_init(&f, k, CHECK_crl_outdated, NULL)) return;
	f.part = listener;
	buf_printf(&f.summary, "a revocation list of node %s (%s) may lack revocations: its update has been due for ",
		k->walk.monitor->server_name, listener);
	finding_print_duration(&f.summary, SECONDS(late_s));
	buf_append_str(
		&f.remedy, "put the current list into its crl_file, then run `thebes server --signal reload` there");
	json_put_str(&f.details, "listener", listener);
	json_put_time(&f.details, "next_update", next_update_s * (int64_t)NS_PER_S);
	checkup_add(k, &f);
}

/* `problem` is an error in the file, and may be NULL. It may quote the file, so it stays out of the summary. */
static void check_port(struct checkup *k, const char *name, const char *problem, enum err e, bool is_optional)
{
	struct finding f;
	if ((!problem && e == OK) || !finding_init(&f, k, CHECK_port_not_served, NULL)) return;
	const char *reason = problem ? problem : err_text(e);
	f.part = name;
	f.is_critical = !is_optional;
	buf_printf(&f.summary, "node %s does not serve its %s port: %s", k->walk.monitor->server_name, name,
		problem ? "its settings have an error" : reason);
	if (problem)
		buf_printf(&f.remedy, "correct this, and restart the node: %s", problem);
	else
		buf_printf(&f.remedy, "free the address or change %s.listen, and restart the node", name);
	json_put_str(&f.details, "listener", name);
	json_put_str(&f.details, "error", reason);
	checkup_add(k, &f);
}

static bool address_is_in(const struct ip_range *address, const char *const *networks, size_t count)
{
	struct ip_range network;
	for (size_t i = 0; i < count; i++)
		if (ip_range_parse(slice_of_str(networks[i]), &network) && ip_range_contains(&network, address))
			return true;
	return false;
}

enum reach address_reach(const char *host)
{
	static const char *const loopback[] = { "127.0.0.0/8", "::1" };
	static const char *const private[] = { "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10",
		"169.254.0.0/16", "fc00::/7", "fe80::/10" };
	struct ip_range address;
	if (!ip_range_parse(slice_of_str(host), &address)) return REACH_PRIVATE; /* with a zone: link-local */
	if (address_is_in(&address, loopback, COUNT_OF(loopback))) return REACH_MACHINE;
	return address_is_in(&address, private, COUNT_OF(private)) ? REACH_PRIVATE : REACH_PUBLIC;
}

/* The cluster port needs no check: without credentials it admits only the hosts of cluster.routes. */
static void check_password(struct checkup *k, const struct monitor *m)
{
	const struct io_addr *bound = &m->client_addr;
	const struct conf *c = m->conf;
	bool needs_certificate = c->tls.is_on && c->tls.verify && !c->allow_non_tls;
	bool is_any = strcmp(bound->host, "::") == 0 || strcmp(bound->host, "0.0.0.0") == 0;
	enum reach reach = address_reach(bound->host);
	struct finding f;
	if (!m->is_accepting_clients || !auth_is_open(m->auth) || needs_certificate || reach == REACH_MACHINE) return;
	if (!finding_init(&f, k, CHECK_no_password, NULL)) return;
	f.is_critical = reach == REACH_PUBLIC;
	buf_printf(&f.summary, "node %s accepts clients without a password on port %u of %s", m->server_name,
		bound->port, is_any ? "all its addresses" : bound->host);
	buf_append_str(
		&f.remedy, "configure users under `authorization`, without no_auth_user, or set `host: 127.0.0.1`");
	json_put_str(&f.details, "host", bound->host);
	json_put_u64(&f.details, "port", bound->port);
	checkup_add(k, &f);
}

static void check_leaf_password(struct checkup *k, const struct monitor *m)
{
	const struct io_addr *bound = leafs_addr(m->leafs);
	const struct conf_leaf *c = &m->conf->leaf;
	struct finding f;
	if (!bound || !auth_is_open_for(m->auth, AUTH_CONNECTION_LEAFNODE) || c->user || c->nkey || c->user_count ||
		c->tls.verify)
		return;
	if (address_reach(bound->host) == REACH_MACHINE || !finding_init(&f, k, CHECK_no_password, NULL)) return;
	f.part = "leaf";
	f.is_critical = address_reach(bound->host) == REACH_PUBLIC;
	buf_printf(&f.summary, "node %s accepts leaf connections without a password on port %u", m->server_name,
		bound->port);
	buf_append_str(&f.remedy, "configure users under `leafnodes.authorization`");
	json_put_str(&f.details, "host", bound->host);
	json_put_u64(&f.details, "port", bound->port);
	checkup_add(k, &f);
}

/* ---- identity providers ---- */

static void check_provider(struct checkup *k, const struct monitor *m, const struct oidc_provider *p)
{
	const struct conf_oidc_role *homeless = NULL;
	struct finding f;
	for (const struct conf_oidc_role *role = p->conf->roles; role < p->conf->roles + p->conf->role_count; role++) {
		const struct account *account = auth_account(m->auth, slice_of_str(role->account));
		if (!account || !account->is_configured) homeless = role;
	}
	if ((p->problem.n == 0 && !homeless) || !finding_init(&f, k, CHECK_oidc_failing, NULL)) return;
	f.part = p->conf->name;
	buf_printf(&f.summary, "identity provider %s on node %s: ", p->conf->name, m->server_name);
	if (p->problem.n) {
		f.is_critical = p->key_count == 0;
		buf_printf(&f.summary, "%.*s; %s", SLICE_FMT(buf_slice(&p->problem)),
			f.is_critical ? "its users cannot log in" : "only tokens with known keys are accepted");
		buf_append_str(&f.remedy, "check the provider and its settings under `oidc`; the node keeps trying");
	} else {
		buf_printf(&f.summary, "account %s of role %s does not exist", homeless->account, homeless->name);
		buf_append_str(&f.remedy, "add the account, or correct the role under `oidc`");
	}
	json_put_str(&f.details, "provider", p->conf->name);
	json_put_u64(&f.details, "keys", p->key_count);
	checkup_add(k, &f);
}

static void check_providers(struct checkup *k, const struct monitor *m)
{
	const struct oidc_provider *p;
	for (size_t i = 0; (p = oidc_provider_at(oidc_of(m->auth), i)) != NULL; i++) check_provider(k, m, p);
}

static void check_encryption(struct checkup *k, const struct monitor *m)
{
	const struct conf_store_key *key = &m->conf->jetstream.key;
	struct slice dir = slice_of_str(m->conf->jetstream.store_dir);
	struct finding f;
	while (dir.n && dir.p[dir.n - 1] == '/') dir.n--;
	bool is_short = key->text && cipher_text_bare_bytes(slice_of_str(key->text)) < CIPHER_TEXT_BYTES_STRONG;
	bool is_beside = key->file && slice_has_prefix(slice_of_str(key->file), dir) && key->file[dir.n] == '/';
	if (!(is_short || is_beside) || !finding_init(&f, k, CHECK_weak_encryption, NULL)) return;
	buf_printf(&f.summary, "the key of the store of node %s %s", m->server_name,
		is_beside ? "lies in store_dir, and would be stolen with it" : "is short enough to be guessed");
	buf_append_str(&f.remedy, "put the output of `openssl rand -hex 32` into a jetstream.key_file on another disk, "
				  "and restart once with the old key as prev_key");
	checkup_add(k, &f);
}

/* ---- gateways ---- */

static void check_gateway_password(struct checkup *k, const struct monitor *m)
{
	const struct io_addr *bound = gateways_addr(m->gateways);
	struct finding f;
	if (!bound || !gateways_admit_everybody(m->gateways)) return;
	if (address_reach(bound->host) == REACH_MACHINE || !finding_init(&f, k, CHECK_no_password, NULL)) return;
	f.part = "gateway";
	f.is_critical = address_reach(bound->host) == REACH_PUBLIC;
	buf_printf(&f.summary, "node %s accepts other clusters without a password on port %u, into all accounts",
		m->server_name, bound->port);
	buf_append_str(&f.remedy, "configure `gateway.authorization`, or `gateway.tls` with a `ca_file`");
	json_put_str(&f.details, "host", bound->host);
	json_put_u64(&f.details, "port", bound->port);
	checkup_add(k, &f);
}

static void check_gateway_domain(struct checkup *k, const struct monitor *m, const struct gateway_remote_facts *remote)
{
	const char *domain = m->conf->jetstream.domain;
	struct finding f;
	if (!domain || !slice_eq_str(remote->outbound.domain, domain)) return;
	if (!finding_init(&f, k, CHECK_gateway_same_domain, NULL)) return;
	struct buf name = { 0 };
	buf_append_slice(&name, remote->name);
	f.part = buf_str(&name);
	json_put_text(&f.details, "cluster", remote->name);
	buf_printf(&f.summary,
		"node %s and cluster %s both have the JetStream domain %s, so neither reaches the streams of the other",
		m->server_name, f.part, domain);
	buf_append_str(&f.remedy, "remove jetstream.domain, or give each cluster one of its own");
	checkup_add(k, &f);
	buf_deinit(&name);
}

static void check_gateways(struct checkup *k, const struct monitor *m)
{
	struct gateway_remote_facts remote;
	check_gateway_password(k, m);
	for (const struct list *at = NULL; gateways_next_remote(m->gateways, &at, &remote);)
		check_gateway_domain(k, m, &remote);
}

void checkup_check_node(struct checkup *k)
{
	const struct monitor *m = k->walk.monitor;
	check_password(k, m);
	check_leaf_password(k, m);
	checkup_check_links(k);
	check_gateways(k, m);
	check_providers(k, m);
	check_reload(k, m);
	check_zone_rules(k, m);
	monitor_each_certificate(m, check_certificate, k);
	monitor_each_revocation_list(m, check_revocation_list, k);
	check_port(k, "mqtt", m->conf->mqtt.problem, m->mqtt_error, false);
	check_port(k, "web", NULL, m->web_error, true);
	check_memory_budget(k, m);
	check_open_files(k, m);
	check_loop(k, m);
	if (!m->store.api) return;
	check_store(k, m);
	check_store_access(k, m);
	checkup_check_regions(k);
	check_delays(k, m);
	check_encryption(k, m);
	tier_leftovers_each(tiers_of_api(m->store.api), check_leftover, k);
	check_disk(k, m);
	check_journal_device(k, m);
	check_file_systems(k, m);
	checkup_check_storage_limits(k);
	checkup_check_memory_limit(k);
	if (!m->store.membership) return;
	check_members(k, m);
	check_vacancy(k, m);
	check_zones(k, m);
	check_set_aside(k, m);
	check_readiness(k, m);
	check_lagging_nodes(k, m);
}

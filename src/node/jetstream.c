/* SPDX-License-Identifier: Apache-2.0 */
/* Opens the modules in the order log, raft, catalogue, stations, API, and closes them in the reverse order. */
#include "thebes/jetstream.h"
#include "thebes/raft_memory.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "accounts.h"
#include "memory_stations.h"
#include "object_kinds.h"
#include "poison.h"
#include "thebes/log_access.h"
#include "thebes/log_place.h"
#include "thebes/operator.h"
#include "thebes/station_schema.h"

enum { READY_MAX_S = 10, READY_STEP_MS = 1, MAKE_AGAIN_S = 2, STORE_DELAY_S = 1, STORE_INTERVAL_S = 10 };

/* ---- the catalogue's rows become stations ---- */

static bool is_reset_at_start(const struct jetstream *js, const struct catalogue_stream *row)
{
	if (memory_station_keeps_groups(js, row->name)) return false;
	struct stream_config config;
	struct js_error why;
	bool good = stream_config_parse(&config, row->config, &why);
	bool in_memory = good && config.storage == STREAM_MEMORY && !config.is_restoring; /* else it is deleted */
	if (good) stream_config_deinit(&config);
	return in_memory;
}

/* Returns true if the stream was in the memory of an earlier process: startup_cleanup resets it when the catalogue has a
 * leader. A catalogue in doubt cannot record the reset; then the stream continues with the messages in the log. */
static bool awaits_reset(const struct jetstream *js, const struct catalogue_stream *row, bool is_there)
{
	bool is_starting = !js->is_cleaned_up && !js->is_ready;
	return (is_there || is_starting) && is_reset_at_start(js, row);
}

/* While the catalogue is only in the journal, one damaged page can hide streams whose messages are undamaged. The state
 * store has two copies. */
static void store_catalogue_soon(struct jetstream *js)
{
	if (js->state != JETSTREAM_OPEN || io_timer_is_armed(&js->store_timer)) return;
	uint64_t now = io_now_ns(js->io), next = js->stored_ns ? js->stored_ns + SECONDS(STORE_INTERVAL_S) : 0;
	if (diag_fault(js->diag, FAULT_catalogue_stays_in_journal)) next = now + SECONDS(3600);
	io_timer_start(js->io, &js->store_timer, u64_max(next, now + SECONDS(STORE_DELAY_S)) - now);
}

static void store_catalogue(struct jetstream *js)
{
	js->stored_ns = io_now_ns(js->io);
	log_checkpoint_now(js->log, NULL);
}

static void store_fire(struct io_timer *t) { store_catalogue(CONTAINER_OF(t, struct jetstream, store_timer)); }

/* Returns true if the process crashed before the catalogue was copied to the state store for the first time. */
static bool is_catalogue_unstored(const struct jetstream *js)
{
	const struct log_group *catalogue = log_group_find(js->log, CATALOGUE_GROUP);
	struct log_group_info info = { 0 };
	if (catalogue) log_group_info(catalogue, &info);
	return catalogue && info.state_index == 0 && js->stations.by_name.count > 0;
}

static void row_added(void *arg, const struct catalogue_stream *row)
{
	struct jetstream *js = arg;
	store_catalogue_soon(js);
	/* The group exists after a start, and also when the last rows are applied late. */
	bool is_there = log_group_find(js->log, row->group) != NULL,
	     is_in_doubt = js->catalogue && catalogue_doubt(js->catalogue);
	/* The catalogue may have lost the deletion of this stream: do not create it again. */
	if (!is_there && is_in_doubt) return;
	if (js->stations.closing) return; /* a new station would not be closed: the next start creates it */
	if (awaits_reset(js, row, is_there) && !is_in_doubt) return;
	enum err e = stations_add(&js->stations, row, !is_there);
	/* the row stays, and the group is made when there is space */
	if (!is_there && (e == ERR_NO_SPACE || e == ERR_FULL))
		io_timer_start(js->io, &js->make_timer, SECONDS(MAKE_AGAIN_S));
}

static bool make_row(void *arg, const struct catalogue_stream *row)
{
	struct jetstream *js = arg;
	if (!log_group_find(js->log, row->group) && !stations_find_any(&js->stations, row->account, row->name))
		row_added(js, row);
	return true;
}

static void row_changed(void *arg, const struct catalogue_stream *row)
{
	struct jetstream *js = arg;
	store_catalogue_soon(js);
	stations_change(&js->stations, row);
}

/* Deletes a group that no row refers to, unless it is open. */
static void drop_group(struct jetstream *js, uint64_t id)
{
	struct log_group *g = raft_group_find(&js->groups, id) ? NULL : log_group_find(js->log, id);
	if (g) log_group_delete(g, NULL);
}

static void row_removed(void *arg, const struct catalogue_stream *row)
{
	struct jetstream *js = arg;
	store_catalogue_soon(js);
	const bool is_open = stations_find_any(&js->stations, row->account, row->name) != NULL;
	stations_remove(&js->stations, row);
	/* The stream of an account that was missing at the start. Until the clean-up, rows may be applied late. */
	if (!is_open && js->is_cleaned_up) drop_group(js, row->group);
}

static void row_reset(void *arg, const struct catalogue_stream *row, uint64_t old_group)
{
	struct jetstream *js = arg;
	drop_group(js, old_group);
	row_added(js, row);
	struct station *s = stations_find_any(&js->stations, row->account, row->name);
	if (s) station_await_consumer(s);
}

static void table_changed(void *arg) { store_catalogue_soon(arg); }

static const struct catalogue_ops catalogue_ops = { .schemas = table_changed,
	.users = table_changed,
	.added = row_added,
	.changed = row_changed,
	.removed = row_removed,
	.reset = row_reset };

/* ---- in a cluster, membership decides what a row means for this node ---- */

static void placed_row_set(void *arg, const struct catalogue_stream *row)
{
	struct jetstream *js = arg;
	store_catalogue_soon(js);
	membership_on_row(js->membership, row);
}

static void placed_row_removed(void *arg, const struct catalogue_stream *row)
{
	struct jetstream *js = arg;
	store_catalogue_soon(js);
	membership_on_row_removed(js->membership, row);
}

static void placed_row_reset(void *arg, const struct catalogue_stream *row, uint64_t old_group)
{
	(void)old_group;
	placed_row_set(arg, row);
}

static void members_changed(void *arg)
{
	struct jetstream *js = arg;
	store_catalogue_soon(js);
	membership_on_catalogue(js->membership);
}

static void catalogue_led(void *arg, bool leading)
{
	struct jetstream *js = arg;
	if (leading && js->state == JETSTREAM_OPEN) api_delete_unfinished_restores(&js->api);
}

static const struct catalogue_ops cluster_catalogue_ops = { .added = placed_row_set,
	.changed = placed_row_set,
	.removed = placed_row_removed,
	.reset = placed_row_reset,
	.lead = catalogue_led,
	.members = members_changed,
	.schemas = table_changed,
	.users = table_changed,
	.replaced = members_changed };

static bool open_row(void *arg, const struct catalogue_stream *row)
{
	row_added(arg, row);
	return true;
}

/* ---- after a start, when the catalogue has a leader: streams in memory are reset, groups without a row deleted ---- */

struct stream_reset {
	struct catalogue_req req;
	struct jetstream *jetstream;
	struct catalogue_stream row; /* account and name: owned copies in text */
	char text[];
};

static void stream_reset_done(struct catalogue_req *r)
{
	struct stream_reset *w = CONTAINER_OF(r, struct stream_reset, req);
	if (r->result != OK && r->result != ERR_UNKNOWN_OUTCOME)
		diag_line(w->jetstream->diag, DIAG_ERROR, "JetStream: stream %.*s in memory cannot be reset (%s)",
			SLICE_FMT(w->row.name), err_text(r->result));
	if (r->result == ERR_FULL || r->result == ERR_NO_SPACE)
		io_timer_start(w->jetstream->io, &w->jetstream->make_timer, SECONDS(MAKE_AGAIN_S));
	w->jetstream->resets_in_flight--;
	mem_free(w);
}

struct rows { /* collected from the catalogue; valid until it changes */
	struct jetstream *jetstream;
	ARRAY(uint64_t) groups;
	ARRAY(struct stream_reset *) resets; /* the items go to their requests */
};

static bool note_row(void *arg, const struct catalogue_stream *row)
{
	struct rows *rows = arg;
	struct jetstream *js = rows->jetstream;
	array_push(&rows->groups, row->group);
	if (stations_find_any(&js->stations, row->account, row->name) || !is_reset_at_start(js, row)) return true;
	struct stream_reset *w = mem_zalloc(sizeof *w + row->account.n + row->name.n);
	*w = (struct stream_reset) { .req.done = stream_reset_done, .jetstream = js };
	memcpy(w->text, row->account.p, row->account.n);
	memcpy(w->text + row->account.n, row->name.p, row->name.n);
	w->row.account = slice_of(w->text, row->account.n);
	w->row.name = slice_of(w->text + row->account.n, row->name.n);
	w->row.group = row->group;
	array_push(&rows->resets, w);
	return true;
}

static int by_number(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
	return x < y ? -1 : x > y;
}

static bool is_known(const struct rows *rows, uint64_t id)
{
	if (id == CATALOGUE_GROUP) return true;
	return rows->groups.count &&
	       bsearch(&id, rows->groups.items, rows->groups.count, sizeof *rows->groups.items, by_number);
}

static void drop_unknown_groups(struct jetstream *js, const struct rows *rows)
{
	for (struct log_group *g = log_group_after(js->log, 0); g;) {
		uint64_t id = log_group_id(g);
		/* the catalogue decides only about ids that it has assigned */
		if (!is_known(rows, id) && catalogue_lost_rows(js->catalogue))
			diag_line(js->diag, DIAG_WARN,
				"JetStream: group %llu is in no row of the catalogue, which has lost some: it is kept",
				(unsigned long long)id);
		else if (!is_known(rows, id) && id < catalogue_next_group(js->catalogue))
			drop_group(js, id);
		g = log_group_after(js->log, id);
	}
}

/* Deletes the old groups first: their entries may fill the journal. */
static void rows_reset(struct rows *rows)
{
	for (size_t i = 0; i < rows->resets.count; i++) drop_group(rows->jetstream, rows->resets.items[i]->row.group);
	for (size_t i = 0; i < rows->resets.count; i++) {
		struct stream_reset *w = rows->resets.items[i];
		rows->jetstream->resets_in_flight++;
		catalogue_stream_reset(rows->jetstream->catalogue, w->row.account, w->row.name, &w->req);
	}
	array_deinit(&rows->groups);
	array_deinit(&rows->resets);
}

/* Makes the groups, and resets the streams in memory, that the journal had no space for when their rows were applied. */
static void make_fire(struct io_timer *t)
{
	struct jetstream *js = CONTAINER_OF(t, struct jetstream, make_timer);
	catalogue_each(js->catalogue, make_row, js);
	struct rows rows = { .jetstream = js };
	if (js->resets_in_flight == 0) catalogue_each(js->catalogue, note_row, &rows);
	rows_reset(&rows);
}

static void startup_cleanup(struct jetstream *js)
{
	struct rows rows = { .jetstream = js };
	catalogue_each(js->catalogue, note_row, &rows);
	if (rows.groups.count) qsort(rows.groups.items, rows.groups.count, sizeof *rows.groups.items, by_number);
	drop_unknown_groups(js, &rows);
	rows_reset(&rows);
	/* Every row has its group now. Missing groups were made in doubt; groups from now on are new. */
	if (log_may_miss_groups(js->log)) log_groups_restored(js->log, NULL);
	js->is_cleaned_up = true;
}

/* ---- a single node has no links ---- */

static bool send_to_no_peer(
	void *arg, uint64_t peer, const struct slice *parts, unsigned count, enum raft_traffic traffic)
{
	(void)arg;
	(void)peer;
	(void)parts;
	(void)count;
	(void)traffic;
	return false;
}

/* ---- opening ---- */

/* Appends the directory of the store. */
void store_dir_print(struct buf *to, const struct conf *conf)
{
	buf_printf(to, "%s/jetstream", conf->jetstream.store_dir);
}

/* Syncs the directory that holds path. */
static enum err parent_sync(struct io *io, char *path)
{
	char *slash = strrchr(path, '/');
	if (!slash) return io_dir_sync(io, ".");
	if (slash == path) return io_dir_sync(io, "/");
	*slash = '\0';
	enum err e = io_dir_sync(io, path);
	*slash = '/';
	return e;
}

/* Creates path and its missing parents, as mkdir -p does. Their names must survive a power failure, like the data below
 * them. The last one is always synced: an earlier start may have created it and been killed before the sync. */
static enum err make_dirs(struct io *io, const char *path)
{
	char *copy = mem_strdup(path);
	enum err e = OK;
	for (char *at = copy + 1; e == OK; at++) {
		if (*at != '/' && *at != '\0') continue;
		bool last = *at == '\0';
		*at = '\0';
		e = io_dir_make(io, copy);
		bool made = e == OK;
		if (e == ERR_EXISTS) e = OK;
		if (e == OK && (made || last)) e = parent_sync(io, copy);
		if (last) break;
		*at = '/';
	}
	mem_free(copy);
	return e;
}

/* Appends advice for the operator to the error message. */
static void add_advice(enum err e, char *why, size_t why_bytes)
{
	static const struct {
		enum err e;
		const char *text;
	} advice[] = {
		{ ERR_ACCESS, "is the file system mounted read-only, may this user write there?" },
		{ ERR_INVALID, "is a file in the way of a directory?" },
		{ ERR_NO_SPACE, "a new store needs journal.slot_count times journal.slot_size and 192 MiB more: free "
				"some space, or lower these settings" },
	};
	size_t n = strlen(why);
	for (size_t i = 0; i < COUNT_OF(advice); i++)
		if (advice[i].e == e && n < why_bytes) (void)snprintf(why + n, why_bytes - n, " (%s)", advice[i].text);
}

/* A new store of a cluster gets its level from the other nodes, which may still allow a rollback. */
static enum err open_log(struct jetstream *js, const struct conf *conf, bool is_single, uint64_t memory_bytes,
	const struct state_ops *state, void (*fatal)(void *, const char *), void *fatal_arg, char *why,
	size_t why_bytes)
{
	enum { JOURNAL_CACHE_LIMIT_PARTS = 32 };
	struct buf dir = { 0 }, history = { 0 };
	store_dir_print(&dir, conf);
	buf_printf(&history, "%s/history", conf->jetstream.store_dir);
	struct log_options o = {
		.dir = buf_str(&dir),
		.slot_bytes = conf->journal.slot_bytes,
		.slot_count = (uint32_t)conf->journal.slot_count,
		.cache_bytes_max = u64_min(memory_bytes / JOURNAL_CACHE_LIMIT_PARTS, 16 * MIB),
		.format_level = is_single ? log_format_level_max() : LOG_FORMAT_LEVEL_MIN,
		.may_raise_member = !is_single, /* after peer_check.h */
		.state = state,
		.fatal = fatal,
		.fatal_arg = fatal_arg,
		.key = conf->jetstream.key.text,
		.previous_key = conf->jetstream.prev_key.text,
		.key_setting = conf->jetstream.key.file ? "jetstream.key_file" : NULL,
		.side_dir = buf_str(&history),
		.journal_dir = conf->journal.dir,
	};
	enum err e = make_dirs(js->io, o.dir);
	if (e != OK) {
		(void)snprintf(why, why_bytes, "could not create storage directory %s: %s", o.dir, err_text(e));
		add_advice(e, why, why_bytes);
		if (e == ERR_ACCESS) (void)log_access_check(js->io, &o, why, why_bytes);
	} else {
		e = log_open(js->io, js->diag, &o, &js->log, why, why_bytes);
		const size_t n = e == OK ? 0 : strlen(why);
		if (e == ERR_NO_SPACE && o.journal_dir)
			(void)snprintf(why + n, why_bytes - n,
				" (the device of journal.dir needs journal.slot_count times journal.slot_size and a "
				"few "
				"KiB; that of a new store needs 192 MiB)");
		else if (e == ERR_NO_SPACE) /* the log explains its other errors */
			add_advice(e, why, why_bytes);
	}
	buf_deinit(&history);
	buf_deinit(&dir);
	return e;
}

/* Without its peers the store of a member could elect no leader, and its streams would look lost. */
static enum err check_single(struct jetstream *js, char *why, size_t why_bytes)
{
	if (slice_is_zero(slice_of(log_identity(js->log)->cluster_uuid, 16))) return OK;
	(void)snprintf(why, why_bytes,
		"the store belongs to a member of a cluster: start the server with its cluster block, or with an empty "
		"store. To use its streams without the cluster, see: thebes cluster leave --help");
	log_free(js->log);
	return ERR_INVALID;
}

static enum err check_left(struct jetstream *js, char *why, size_t why_bytes)
{
	if (!operator_leave_is_unfinished(js->log)) return OK;
	(void)snprintf(why, why_bytes, "`thebes cluster leave` was interrupted: run it again");
	log_free(js->log);
	return ERR_INVALID;
}

static void open_peers(struct jetstream *js, struct auth *auth, const struct conf *conf, struct cluster *cluster)
{
	struct buf dir = { 0 };
	store_dir_print(&dir, conf);
	peers_open(&js->peers, js->io, js->diag, cluster, js->log, &js->groups, buf_str(&dir), put_back_label_of(conf));
	relay_init(&js->relay, &js->peers, auth);
	buf_deinit(&dir);
}

/* ---- entries that ended the process before (S11) ---- */

static struct poison *open_poison(struct jetstream *js, const struct conf *conf)
{
	struct buf dir = { 0 };
	store_dir_print(&dir, conf);
	struct poison *p = poison_open(js->io, js->diag, buf_str(&dir), log_identity(js->log)->store_uuid);
	buf_deinit(&dir);
	return p;
}

/* Returns the label of the entry's group; NULL if the entry is applied or the group deleted. */
static const char *poison_place(void *arg, const struct raft_index_of *at)
{
	struct jetstream *js = arg;
	const struct log_group *l = log_group_find(js->log, at->group);
	const struct group *g = raft_group_find(&js->groups, at->group);
	struct group_status s = { 0 };
	if (g) group_status(g, &s);
	return l && s.applied < at->index ? log_group_label(l) : NULL;
}

void jetstream_crashed(void *jetstream)
{
	const struct jetstream *js = jetstream;
	struct raft_index_of at;
	if (js->poison && raft_applying(&js->groups, &at)) poison_note(js->poison, &at);
}

static void ready_timer_fire(struct io_timer *t) { (void)t; /* the end of this turn calls jetstream_is_ready */ }

/* Opens the catalogue, a station for each of its rows, and the accounts. */
static enum err open_catalogue(
	struct jetstream *js, struct auth *auth, const struct conf *conf, uint64_t self, char *why, size_t why_bytes)
{
	bool is_single = js->groups.options.alone;
	enum err e = catalogue_open(&js->groups, js->io, js->diag, is_single ? self : 0,
		is_single ? &catalogue_ops : &cluster_catalogue_ops, js, &js->catalogue);
	if (e != OK) {
		(void)snprintf(why, why_bytes, "the catalogue of streams cannot be opened: %s", err_text(e));
		if (e == ERR_NO_SPACE) add_advice(e, why, why_bytes);
		return e;
	}
	node_object_kinds_add(js->catalogue);
	stations_use_schemas(&js->stations, js->catalogue);
	put_backs_init(&js->put_backs, conf, &js->stations, js->catalogue);
	const char *doubt = catalogue_doubt(js->catalogue);
	if (doubt && catalogue_is_stopped(js->catalogue)) /* damage has been logged */
		diag_line(js->diag, DIAG_ERROR,
			"JetStream: the catalogue of streams is stopped, none can be made or deleted; those "
			"that it names are served");
	js->stations.config_may_be_old = doubt || catalogue_lost_rows(js->catalogue);
	const struct membership_parts parts = { conf, &js->relay, js->catalogue, &js->stations };
	if (is_single)
		catalogue_each(js->catalogue, open_row, js);
	else
		e = membership_open(&parts, &js->membership, why, why_bytes);
	api_init(&js->api, js->io, js->diag, &js->stations, js->catalogue);
	js->api.table = &node_requests;
	upgrade_init(&js->upgrade, js->io, js->diag, js->log, js->catalogue, is_single ? NULL : &js->peers);
	js->api.upgrade = &js->upgrade;
	if (js->membership) api_join(&js->api, js->membership);
	jetstream_open_accounts(js, auth, conf);
	poison_prune(js->poison, poison_place, js);
	return e;
}

enum { ENTRY_MORE_BYTES = 128 * 1024 }; /* subject and heads, in addition to the payload of the entry's one message */

/* With small slots the log accepts smaller entries than raft. A larger message gets an error reply. */
static uint64_t entry_bytes_max(const struct jetstream *js, const struct conf *conf)
{
	uint64_t wanted = conf->max_payload_bytes + ENTRY_MORE_BYTES, takes = log_entry_bytes_max(js->log);
	if (wanted > takes)
		diag_line(js->diag, DIAG_WARN,
			"streams may reject messages over %llu KiB, although max_payload allows %llu KiB: a message "
			"takes at most a quarter of journal.slot_size, which is fixed when the store is created",
			(unsigned long long)(takes - u64_min(takes / 2, ENTRY_MORE_BYTES)) / 1024,
			(unsigned long long)conf->max_payload_bytes / 1024);
	return u64_min(takes, u64_max(wanted, 16 * MIB));
}

enum err jetstream_open(struct jetstream *js, struct io *io, struct diag *diag, struct auth *auth,
	const struct conf *conf, struct cluster *cluster, const struct state_ops *state, struct mem_quota *memory,
	const struct memory_use *use, void (*fatal)(void *arg, const char *why), void *fatal_arg, char *why,
	size_t why_bytes)
{
	*js = (struct jetstream) { .io = io,
		.diag = diag,
		.serves_sdks = conf->memphis.enabled,
		.timer = { .fire = ready_timer_fire },
		.make_timer = { .fire = make_fire },
		.store_timer = { .fire = store_fire } };
	enum err e = open_log(js, conf, !cluster, use->limit_bytes, state, fatal, fatal_arg, why, why_bytes);
	if (e == OK) e = check_left(js, why, why_bytes);
	if (e == OK && !cluster) e = check_single(js, why, why_bytes);
	if (e != OK) {
		js->io = NULL;
		return e;
	}
	uint64_t self = log_identity(js->log)->raft_id;
	js->poison = open_poison(js, conf);
	struct raft_options options = { .self = self,
		.alone = !cluster,
		.mute = cluster != NULL,
		.compares_histories = cluster != NULL,
		.entry_bytes_max = entry_bytes_max(js, conf),
		.memory = use };
	options.poison = poison_entries(js->poison, &options.poison_count);
	struct raft_links links = { .send = cluster ? peers_send_raft : send_to_no_peer, .arg = &js->peers };
	if (cluster) links.is_connected = peers_is_connected;
	if (cluster) links.is_saturated = peers_is_saturated;
	if (cluster) links.room = peers_room;
	if (cluster) open_peers(js, auth, conf, cluster);
	raft_groups_init(&js->groups, io, js->log, diag, &options, &links);
	raft_follow_budget(&js->groups);
	stations_init(&js->stations, io, diag, auth, &js->groups, self);
	js->stations.memory = memory;
	js->stations.read_cache.memory = memory;
	if (conf->jetstream.domain && *conf->jetstream.domain) js->stations.domain = mem_strdup(conf->jetstream.domain);
	e = open_catalogue(js, auth, conf, self, why, why_bytes);
	js->state = JETSTREAM_OPEN;
	jetstream_set_limits(js, auth, conf);
	jetstream_set_scrub(js, conf);
	log_watch_files(js->log);
	js->opened_ns = io_now_ns(io);
	if (e == OK && is_catalogue_unstored(js)) store_catalogue_soon(js);
	diag_line(diag, DIAG_INFO, "Starting JetStream");
	diag_line(diag, DIAG_INFO, "  Store Directory: \"%s/jetstream\"", conf->jetstream.store_dir);
	if (conf->journal.dir) diag_line(diag, DIAG_INFO, "  Journal Directory: \"%s\"", log_journal_dir(js->log));
	if (conf->jetstream.key.text)
		diag_line(diag, DIAG_INFO, "  Encryption: AES-256%s",
			conf->jetstream.cipher ? ", for every value of jetstream.cipher" : "");
	return e;
}

/* ---- ready ---- */

/* Returns true if this node is the leader, or the group can have no leader. */
static bool is_leadership_final(const struct stream *stream)
{
	struct group_status s;
	group_status(stream_group(stream), &s);
	return stream_is_leader(stream) || s.state == GROUP_QUARANTINED || s.state == GROUP_BROKEN ||
	       s.state == GROUP_READ_ONLY;
}

/* Stops the iteration at the first station whose leader may still change. */
static bool station_is_leadership_final(void *arg, struct station *s)
{
	bool *all = arg;
	*all = is_leadership_final(station_stream(s));
	return *all;
}

bool jetstream_is_ready(struct jetstream *js)
{
	if (js->is_ready || js->state == JETSTREAM_OFF || js->membership) return true;
	if (!js->is_cleaned_up && catalogue_is_leader(js->catalogue)) startup_cleanup(js);
	bool all = (js->is_cleaned_up && js->resets_in_flight == 0) || catalogue_doubt(js->catalogue);
	if (all) stations_each(&js->stations, SLICE_NULL, station_is_leadership_final, &all);
	bool late = io_now_ns(js->io) > js->opened_ns + SECONDS(READY_MAX_S);
	if ((all || late) && !js->are_stations_purged) {
		if (js->is_cleaned_up) api_delete_unfinished_restores(&js->api); /* needs the streams' applied logs */
		memory_stations_purge(js);
		all = all && js->resets_in_flight == 0;
	}
	if (late && !all)
		diag_line(js->diag, DIAG_WARN,
			"JetStream: not every stream has a leader after %d s, clients are accepted anyway",
			READY_MAX_S);
	js->is_ready = all || late;
	if (js->is_ready)
		diag_line(js->diag, DIAG_INFO, "JetStream is ready, streams: %zu", js->stations.by_name.count);
	if (!js->is_ready) io_timer_start(js->io, &js->timer, MILLIS(READY_STEP_MS));
	return js->is_ready;
}

void jetstream_turn_end(struct jetstream *js)
{
	if (js->state != JETSTREAM_OPEN && js->state != JETSTREAM_CLOSING) return;
	if (js->state == JETSTREAM_OPEN) {
		put_backs_turn_end(&js->put_backs);
		if (js->membership) membership_turn_end(js->membership);
		api_turn_end(&js->api);
	}
	stations_turn_end(&js->stations);
	log_turn_end(js->log);
}

/* ---- closing, in reverse order ---- */

static void log_closed(void *arg) { ((struct jetstream *)arg)->state = JETSTREAM_CLOSED; }

static void peers_closed(void *arg)
{
	struct jetstream *js = arg;
	log_close(js->log, log_closed, js);
}

static void raft_closed(void *arg)
{
	struct jetstream *js = arg;
	if (js->membership)
		peers_close(&js->peers, peers_closed, js);
	else
		peers_closed(js);
}

static void meta_closed(void *arg)
{
	struct jetstream *js = arg;
	raft_groups_close(&js->groups, raft_closed, js);
}

static void stations_closed(void *arg)
{
	struct jetstream *js = arg;
	catalogue_close(js->catalogue, meta_closed, js);
}

void jetstream_close(struct jetstream *js)
{
	if (js->state != JETSTREAM_OPEN) return;
	js->state = JETSTREAM_CLOSING;
	if (io_timer_is_armed(&js->store_timer)) store_catalogue(js);
	io_timer_stop(js->io, &js->timer);
	io_timer_stop(js->io, &js->make_timer);
	io_timer_stop(js->io, &js->store_timer);
	upgrade_deinit(&js->upgrade);
	if (js->membership) {
		membership_close(js->membership);
		relay_close(&js->relay);
	}
	api_close(&js->api);
	stations_close(&js->stations, stations_closed, js);
}

void jetstream_deinit(struct jetstream *js)
{
	if (!js->io) return;
	io_timer_stop(js->io, &js->timer);
	io_timer_stop(js->io, &js->make_timer);
	io_timer_stop(js->io, &js->store_timer);
	upgrade_deinit(&js->upgrade);
	if (js->catalogue) {
		api_deinit(&js->api);
		catalogue_free(js->catalogue);
	}
	stations_deinit(&js->stations);
	raft_groups_deinit(&js->groups);
	membership_free(js->membership);
	relay_deinit(&js->relay);
	peers_deinit(&js->peers);
	poison_free(js->poison);
	log_free(js->log);
	*js = (struct jetstream) { 0 };
}

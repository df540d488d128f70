/* SPDX-License-Identifier: Apache-2.0 */
/* checkup — one run of the doctor's checks on this node: its own state, and the streams that it leads. It checks no rights.
 * src/features/admin/doctor.c joins the results of all nodes, and leaves out what a user may not see. */
#ifndef THEBES_MONITOR_DOCTOR_CHECKUP_H
#define THEBES_MONITOR_DOCTOR_CHECKUP_H

#include "report.h"
#include "station_walk.h"
#include "thebes/flow.h"
#include "thebes/io_threads.h"
#include "thebes/json_writer.h"

enum check {
#define CHECK(name) CHECK_##name,
#include "thebes/checks.def"
#undef CHECK
	CHECK_COUNT
};

/* Follows a checkup, and chooses its findings in place of the limit for each check. */
struct checkup_observer {
	void (*on_station)(void *arg, const struct walk_item *item);
	bool (*takes_finding)(void *arg, const char *check, const struct walk_item *item /* NULL: a node */);
};

struct checkup {
	struct report_rest rest;
	struct station_walk walk;
	/* parameters */
	struct buf account, station; /* empty: all */
	uint64_t stuck_after_ns;     /* 0: the default */
	uint64_t lag_min;
	bool has_findings, has_values;
	bool hides_peers;                        /* findings that every user sees name no server of another region */
	const struct checkup_observer *observer; /* borrowed; may be NULL */
	void *observer_arg;
	/* results: the beginnings of JSON arrays */
	struct buf findings, streams, groups;
	uint64_t found[CHECK_COUNT], value_count; /* also those beyond the limits */
	struct lagging_node {
		struct buf name;
		uint64_t replicas, entries_max;
	} lagging[CATALOGUE_MEMBERS_MAX];
	unsigned lagging_count;
	uint64_t damaged_count, repairing_count; /* of streams */
	uint64_t large_stream_bytes;             /* of memory, from which on a stream is listed; 0: not known yet */
	const struct link_watch *links;          /* borrowed during checkup_check_node */
	struct buf first_stream;                 /* that `station` means */
};

/* The caller fills the texts between finding_init and checkup_add. */
struct finding {
	enum check check;
	bool is_critical;
	const struct walk_item *item; /* NULL: it is about a node */
	struct slice account;         /* without an item: it is about this account, and no node */
	const char *node;             /* that it is about; NULL: this one */
	struct stations *stations;    /* borrowed */
	const char *part;             /* tells several findings of one check and node apart; may be NULL */
	bool is_about_station;        /* all partitions are one finding */
	int64_t since_ns;             /* 0: not known */
	struct buf summary, remedy;
	struct buf details; /* members of a JSON object */
};
/* Returns false if the limit for this check is reached, or no findings are requested. */
must_check bool finding_init(struct finding *f, struct checkup *k, enum check check, const struct walk_item *item);
void checkup_add(struct checkup *k, struct finding *f); /* frees the texts */

static inline int64_t checkup_now_ns(const struct checkup *k) { return io_wall_ns(k->walk.monitor->io); }
static inline uint64_t checkup_age_ns(const struct checkup *k, int64_t since_ns)
{
	int64_t now_ns = checkup_now_ns(k);
	return since_ns && since_ns < now_ns ? (uint64_t)(now_ns - since_ns) : 0;
}
/* Append "1h5m", "12s" or "250ms"; "1.5 GiB". */
void finding_print_duration(struct buf *b, uint64_t ns);
void finding_print_bytes(struct buf *b, uint64_t bytes);
/* Appends to the remedy whose login its commands need, if the reader may be outside the account of its stream. */
void finding_print_login(struct finding *f, const struct checkup *k);

/* When the disk or a limit counts as almost full: by its use, and by the time that is left. */
enum { FULL_WARNING_PERCENT = 90, FULL_CRITICAL_PERCENT = 98 };
#define DISK_WARNING_NS SECONDS(86400)
#define DISK_CRITICAL_NS SECONDS(3600)
static inline bool reaches_percent(uint64_t used, uint64_t limit, unsigned percent)
{
	return limit && (double)used * 100 >= (double)limit * percent;
}

static inline const char *plural(uint64_t count) { return count == 1 ? "" : "s"; }

/* station_checks.c */
void checkup_check_stream(struct checkup *k, const struct walk_item *item);
/* Returns the partition; 0 for a plain stream, and for the only partition of a station. */
unsigned finding_partition(const struct finding *f);
/* Appends "station orders", "station orders (partition 2)" or "stream ORDERS". */
void finding_print_station(struct buf *b, const struct finding *f);
void finding_print_place(struct buf *b, const struct finding *f); /* the same, after its group if it has one */
/* Appends a command for its station to the remedy. `rest` is options, or an argument. */
void finding_print_command(struct finding *f, const char *words, const char *rest);
void finding_print_kept_remedy(struct buf *b, struct slice tier);

/* group_checks.c */
void checkup_check_group(struct checkup *k, const struct walk_item *item);
/* For a group, or a stream without one, whose oldest unread message has this sequence and time. */
void checkup_check_retention(
	struct checkup *k, const struct walk_item *item, uint64_t seq, int64_t time_ns, uint64_t unread);
struct flow_backlog checkup_backlog(const struct checkup *k, const struct walk_item *item); /* of any group */
void backlog_put_metrics(struct buf *b, const struct flow_backlog *backlog); /* the known ones, as members */

/* dead_letter_checks.c */
void checkup_check_dead_letters(struct checkup *k, const struct walk_item *item);      /* for a stream, or a group */
void checkup_check_dead_letter_space(struct checkup *k, const struct walk_item *item); /* for any replica */

/* growth_checks.c */
void checkup_check_storage_limits(struct checkup *k);
void checkup_check_growth(struct checkup *k, const struct walk_item *item); /* for any replica */

/* aggregate_checks.c */
void checkup_check_aggregate(struct checkup *k, const struct walk_item *item, struct slice flow); /* for its group */

/* table_checks.c */
void checkup_check_flow_tables(struct checkup *k);

/* account_checks.c */
void checkup_check_accounts(struct checkup *k);

/* owner_checks.c */
void checkup_check_stream_owners(struct checkup *k, const struct walk_item *item);
void checkup_check_object_owners(struct checkup *k);

/* secret_checks.c */
void checkup_check_secrets(struct checkup *k);

/* permission_checks.c */
void checkup_check_permissions(struct checkup *k);

/* link_checks.c */
void checkup_check_links(struct checkup *k);
/* Afterwards: appends both ends to the summary, if the region link of its account is down. */
void finding_print_region_link(struct finding *f, const struct checkup *k);

/* memory_checks.c */
void checkup_check_memory_shares(struct checkup *k);
void checkup_check_memory_limit(struct checkup *k);
void checkup_check_stream_memory(struct checkup *k, const struct walk_item *item);
void checkup_check_evictions(struct checkup *k, const struct walk_item *item); /* for any replica */

/* region_checks.c */
void checkup_check_regions(struct checkup *k);
void checkup_check_copy(struct checkup *k, const struct walk_item *item);

/* quota_checks.c */
void checkup_check_quotas(struct checkup *k);

/* node_checks.c */
void checkup_note_stream(struct checkup *k, const struct station_status *stream); /* of any account */
void checkup_check_node(struct checkup *k);                                       /* after the last stream */
/* Returns true if this node refuses messages for lack of disk space, or is close to that. */
bool checkup_disk_is_short(const struct checkup *k);
/* Who can connect to a numeric address. The unspecified one includes public addresses. */
enum reach { REACH_MACHINE, REACH_PRIVATE, REACH_PUBLIC };
enum reach address_reach(const char *host);

#endif

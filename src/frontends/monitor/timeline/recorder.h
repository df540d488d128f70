/* SPDX-License-Identifier: Apache-2.0 */
/* recorder — runs the doctor's checks once in each interval of the history, and records what has changed.
 *
 *   timer ─> checkup ─> findings, alerts ─> conditions ─begin, end─> timeline ─> file
 *               └─────> leaders, repairs ──────────────────────────────┘ */
#ifndef THEBES_MONITOR_TIMELINE_RECORDER_H
#define THEBES_MONITOR_TIMELINE_RECORDER_H

#include "doctor/checkup.h"
#include "report_run.h"
#include "thebes/report_gather.h"
#include "thebes/timeline.h"
#include "thebes/timeline_recorder.h"

/* Members are owned unless noted. */
struct recorder {
	struct monitor *monitor; /* borrowed, like the next two */
	struct api *api;
	struct diag *diag;
	struct timeline *timeline;
	int64_t stamp_ns;
	bool is_closing, was_running; /* was_running: the previous process has recorded no stop */

	/* a round */
	struct io_timer timer;
	struct report_run run; /* in progress if it has a monitor */
	struct report_gathering gathering;
	uint64_t round;

	/* conditions.c */
	struct map conditions_by_key;
	struct list conditions;
	json_t *counts; /* account and check -> conditions, including the findings of this round */
	size_t admitted_count;

	/* sources.c */
	json_t *terms, *earlier_terms; /* key of a raft group -> its term, in this round and the previous one */
	uint64_t repairs, scrub_findings;
	uint64_t alerts_digest;

	struct recorder_file {
		struct io_job job; /* uses path, writing, bytes and result while is_busy */
		char *path;
		struct buf pending, writing;
		uint64_t bytes; /* 0: the next write replaces the file */
		enum err result;
		bool is_busy, has_failed;
		bool is_outdated; /* it has events that must not be read again */
		bool is_unread;   /* it could not be opened at the start, so it must not be replaced */
	} file;
};

/* ---- recorder.c ---- */

int64_t recorder_stamp(struct recorder *r); /* returns the time, different for each call */
void recorder_add(struct recorder *r, const json_t *event);

/* ---- events.c ---- */

json_t *event_key_new(const char *check, struct slice account, struct slice stream, struct slice consumer);
json_t *event_of_kind(const char *kind, const char *severity, json_t *key /* taken */);
/* Sets a member to one line of bounded length. */
void event_set_line(json_t *event, const char *member, const char *format, ...) printf_like(3, 4);
json_t *event_of_finding(const json_t *finding);
/* `outcome` replaces "has recovered" and the like; it may be NULL. */
json_t *event_of_end(const json_t *beginning, const char *outcome);

/* ---- conditions.c ---- */

void conditions_init(struct recorder *r);
void conditions_deinit(struct recorder *r);
void conditions_restore(struct recorder *r, json_t *last_event);
void conditions_forget_account(struct recorder *r, struct slice account, int64_t until_ns); /* without their ends */
void conditions_begin_round(struct recorder *r);
bool conditions_touch(struct recorder *r, struct slice key); /* notes that it goes on; false if it is not known */
void conditions_touch_alerts(struct recorder *r);            /* those of the previous round go on */
bool conditions_admit(struct recorder *r, struct slice account, const char *check); /* false: a limit is reached */
void conditions_observe(struct recorder *r, json_t *beginning /* taken */);
/* Returns the keys of the conditions of streams that another node leads now. */
json_t *conditions_led_elsewhere(const struct recorder *r);
json_t *conditions_state_of(const struct recorder *r, const json_t *keys); /* returns key -> it is recorded here */
/* `nodes` has the answers of report_gather about the keys above, or is NULL. */
void conditions_end_round(struct recorder *r, const json_t *nodes);

/* ---- sources.c ---- */

extern const struct checkup_observer recorder_observer;
void recorder_observe_node(struct recorder *r); /* after the checkup */

#endif

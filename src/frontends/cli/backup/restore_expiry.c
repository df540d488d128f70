/* SPDX-License-Identifier: Apache-2.0 */
/* Restored data keeps its timestamps, so the time in a backup counts as age, and the server removes at once whatever is
 * older than its limit. This file counts that data by the server's clock, and raises the limits on request. */
#include <stdckdint.h>

#include "backup.h"

#include "thebes/js_json.h"
#include "thebes/station.h"

#define DEAD_LETTERS_AGE_KEY "thebes.dead_letters.max_age"
#define KEEP_FINISHED_KEY "thebes.keep_finished"
#define METADATA_AGE_MAX_NS ((int64_t)SECONDS(UINT64_C(3660) * 86400)) /* of these two (station_settings.def) */
#define NEVER_NS INT64_MAX

/* ---- the server's clock ---- */

/* nats-server does not report its time. */
void transfer_read_clock(struct transfer *t)
{
	json_t *answer =
		transfer_request(t, json_pack("{s:i,s:b}", "offset", INT32_MAX, "thebes_time", true), "STREAM.NAMES");
	t->server_offset_ns = reply_now_ns(answer) - (int64_t)clock_ns();
	json_decref(answer);
}

int64_t transfer_server_now_ns(const struct transfer *t) { return t->server_offset_ns + (int64_t)clock_ns(); }

/* ---- the entries of one stream ---- */

/* `limit_ns` 0: there is none. */
static int64_t expiry_time_ns(int64_t stored_ns, int64_t limit_ns)
{
	int64_t at_ns;
	return limit_ns <= 0 || ckd_add(&at_ns, stored_ns, limit_ns) ? NEVER_NS : at_ns;
}

void expiry_scan_init(struct expiry_scan *s, json_t *saved, int64_t now_ns)
{
	struct stream_config config;
	struct buf text = { 0 };
	*s = (struct expiry_scan) { .now_ns = now_ns, .first_expiry_ns = NEVER_NS };
	(void)json_dump_append(&text, json_object_get(saved, "config"), JSON_COMPACT);
	if (stream_config_parse(&config, buf_slice(&text), &(struct js_error) { 0 })) { /* or the server refuses it */
		s->limits_ns[EXPIRED_MESSAGES] = config.max_age_ns;
		s->limits_ns[EXPIRED_DEAD_LETTERS] = config.stages.dead_letters.max_age_ns;
		s->limits_ns[EXPIRED_FINISHED_JOBS] = config.stages.keep_finished_ns;
		s->allows_ttl = config.allow_msg_ttl;
		stream_config_deinit(&config);
	}
	buf_deinit(&text);
}

/* Returns true if the item has expired. */
static bool expiry_scan_add(struct expiry_scan *s, enum expired_kind kind, int64_t stored_ns, int64_t limit_ns)
{
	const int64_t at_ns = expiry_time_ns(stored_ns, limit_ns);
	if (at_ns < s->first_expiry_ns) s->first_expiry_ns = at_ns;
	if (at_ns > s->now_ns) return false;

	s->expired.counts[kind]++;
	if (kind != EXPIRED_BY_TTL && stored_ns >= 0)
		s->expired.advised_age_ns =
			u64_max(s->expired.advised_age_ns, (uint64_t)(s->now_ns - stored_ns) + (uint64_t)limit_ns);
	return true;
}

static void expiry_scan_message(struct expiry_scan *s, const struct stream_msg *m)
{
	const struct slice ttl = s->allows_ttl && m->header.n ? header_get(m->header, SLICE("Nats-TTL")) : SLICE_NULL;
	int64_t seconds, ttl_ns = 0;
	if (ttl.n && ttl_parse(ttl, &seconds)) {
		const bool is_exempt = seconds < 0 || ckd_mul(&ttl_ns, seconds, (int64_t)NS_PER_S);
		if (is_exempt || expiry_scan_add(s, EXPIRED_BY_TTL, m->time_ns, ttl_ns)) return;
	}

	/* max_age removes messages in their order, so the first one that stays protects the later ones. */
	if (!s->has_young_message)
		s->has_young_message =
			!expiry_scan_add(s, EXPIRED_MESSAGES, m->time_ns, s->limits_ns[EXPIRED_MESSAGES]);
}

static void expiry_scan_dead_letter(struct expiry_scan *s, struct slice text)
{
	struct archive_dead_letter a;
	if (!archive_dead_letter_take(&text, &a)) return;
	if (!a.is_message_live) s->mark = ARCHIVE_DEAD_LETTER;
	(void)expiry_scan_add(s, EXPIRED_DEAD_LETTERS, a.letter.resent_ns ? a.letter.resent_ns : a.letter.time_ns,
		s->limits_ns[EXPIRED_DEAD_LETTERS]);
}

/* The age of a delayed message begins when it fires. */
void expiry_scan_item(struct expiry_scan *s, const struct archive_item *item)
{
	if (item->kind == ARCHIVE_DEAD_LETTER) expiry_scan_dead_letter(s, item->text);
	if (item->kind == ARCHIVE_DELAYED || item->kind == ARCHIVE_FINISHED) s->mark = item->kind;
	if (item->kind != ARCHIVE_MSG) return;

	if (s->mark == ARCHIVE_FINISHED)
		(void)expiry_scan_add(s, EXPIRED_FINISHED_JOBS, item->msg.time_ns, s->limits_ns[EXPIRED_FINISHED_JOBS]);
	if (s->mark == ARCHIVE_NOTHING) expiry_scan_message(s, &item->msg);
	s->mark = ARCHIVE_NOTHING;
}

/* ---- the streams of a station ---- */

static bool expiry_scan_needs_messages(const struct expiry_scan *s)
{
	return s->allows_ttl || s->limits_ns[EXPIRED_FINISHED_JOBS] || !s->has_young_message;
}

static bool stream_is_missing(struct transfer *t, json_t *saved)
{
	json_t *info = transfer_request(t, NULL, "STREAM.INFO.%s", json_get_text(saved, "name"));
	const bool is_missing = !info && t->failure.code == API_STREAM_NOT_FOUND;
	json_decref(info);
	return is_missing;
}

/* Reads no more files than the count needs. Returns false if one of them is damaged. */
static bool expiry_scan_run(struct expiry_scan *s, struct transfer *t, json_t *saved)
{
	const int64_t oldest_ns = json_get_time_ns(saved, "state.first_ts");
	const bool has_dead_letters = json_get_count(saved, "state.num_dead_letters") > 0;
	const bool needs_index = has_dead_letters && s->limits_ns[EXPIRED_DEAD_LETTERS];
	s->has_young_message = json_get_count(saved, "state.messages") == 0 ||
			       expiry_time_ns(oldest_ns, s->limits_ns[EXPIRED_MESSAGES]) > s->now_ns;
	if (!(needs_index || expiry_scan_needs_messages(s)) || !stream_is_missing(t, saved)) return true;

	struct progress progress = t->progress;
	struct backup_walk walk;
	struct backup_entry entry = { 0 };
	enum err e = OK;
	progress.verb = "checking";
	progress_begin(&progress, saved);
	backup_walk_init(&walk, saved, data_load, &t->location);
	while (e == OK && entry.item.kind != ARCHIVE_END && (needs_index || expiry_scan_needs_messages(s))) {
		e = expiry_scan_needs_messages(s) ? backup_walk_next(&walk, &entry)
						  : backup_walk_next_in_index(&walk, &entry);
		if (e == OK) expiry_scan_item(s, &entry.item);
		progress_add(&progress, entry.item.kind == ARCHIVE_MSG);
	}
	backup_walk_deinit(&walk);
	progress_end(&progress);
	return e == OK;
}

struct expired station_count_expired(struct transfer *t, json_t *streams)
{
	struct expired total = { 0 };
	for (size_t i = 0; i < json_array_size(streams); i++) {
		struct expiry_scan scan;
		expiry_scan_init(&scan, json_array_get(streams, i), transfer_server_now_ns(t));
		if (!expiry_scan_run(&scan, t, json_array_get(streams, i))) return (struct expired) { 0 };

		for (size_t kind = 0; kind < EXPIRED_KIND_COUNT; kind++)
			total.counts[kind] += scan.expired.counts[kind];
		total.advised_age_ns = u64_max(total.advised_age_ns, scan.expired.advised_age_ns);
	}
	return total;
}

/* ---- longer limits ---- */

void config_set_age_limit(json_t *config, enum expired_kind kind, int64_t age_ns)
{
	ASSERT(kind != EXPIRED_BY_TTL);
	if (kind == EXPIRED_MESSAGES) {
		json_field_set(config, "max_age", json_integer(age_ns));
		return;
	}

	const bool is_unlimited = age_ns == 0 || age_ns > METADATA_AGE_MAX_NS;
	struct buf text = { 0 };
	duration_print(&text, is_unlimited ? METADATA_AGE_MAX_NS : age_ns);
	if (kind == EXPIRED_DEAD_LETTERS)
		config_set_metadata(config, DEAD_LETTERS_AGE_KEY, is_unlimited ? "none" : buf_str(&text));
	else
		config_set_metadata(config, KEEP_FINISHED_KEY, buf_str(&text));
	buf_deinit(&text);
}

bool station_raise_age_limit(json_t *streams, enum expired_kind kind, int64_t age_ns)
{
	bool is_raised = false;
	for (size_t i = 0; i < json_array_size(streams); i++) {
		struct expiry_scan saved;
		expiry_scan_init(&saved, json_array_get(streams, i), 0);
		if (saved.limits_ns[kind] == 0 || (age_ns && age_ns <= saved.limits_ns[kind])) continue;
		config_set_age_limit(json_object_get(json_array_get(streams, i), "config"), kind, age_ns);
		is_raised = true;
	}
	return is_raised;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* A restore must not report success for data that the server removes at once. So before it changes anything, it lists
 * the data that has expired, and continues only with --max-age, which keeps that data, or with a confirmation. */
#include "backup.h"

#define DAY_NS SECONDS(UINT64_C(86400))

static const struct {
	const char *key, *noun, *limit;
} expired_words[EXPIRED_KIND_COUNT] = {
	[EXPIRED_MESSAGES] = { "messages", "message", "--max-age" },
	[EXPIRED_DEAD_LETTERS] = { "dead_letters", "dead letter", "--dls-max-age" },
	[EXPIRED_FINISHED_JOBS] = { "finished_jobs", "finished job", "--keep-finished" },
	[EXPIRED_BY_TTL] = { "messages_by_ttl", "message", "Nats-TTL" },
};

/* Applies --max-age to the limits that would remove something. Returns true if it has changed one. */
static bool station_extend(const struct options *o, const char *label, json_t *streams, const struct expired *expired)
{
	const int64_t age_ns = (int64_t)u64_min(option_number(o, "max-age"), INT64_MAX);
	bool has_changed = false;
	for (enum expired_kind kind = 0; kind < EXPIRED_BY_TTL; kind++) {
		if (expired->counts[kind] == 0 || !station_raise_age_limit(streams, kind, age_ns)) continue;
		cli_warn(o, "%s is restored with a longer %s than the backup has", label, expired_words[kind].limit);
		has_changed = true;
	}
	return has_changed;
}

/* Prints the counts. Returns them as an entry of the result, or NULL if all are 0. */
static json_t *expired_report(const struct options *o, const char *label, const struct expired *expired)
{
	const char *name = strchr(label, ' ') + 1;
	json_t *entry = json_pack("{s:s#,s:s}", "kind", label, (int)(name - 1 - label), "name", name);
	struct buf text = { 0 };
	for (size_t kind = 0; kind < EXPIRED_KIND_COUNT; kind++) {
		const unsigned long long count = expired->counts[kind];
		json_field_set(entry, expired_words[kind].key, json_integer((json_int_t)count));
		if (count)
			buf_printf(&text, "%s%llu %s%s (%s)", text.n ? ", " : "", count, expired_words[kind].noun,
				count == 1 ? "" : "s", expired_words[kind].limit);
	}

	const bool has_any = text.n > 0;
	if (has_any) cli_warn(o, "%s has expired data, which the server removes at once: %s", label, buf_str(&text));
	buf_deinit(&text);
	if (has_any) return entry;
	json_decref(entry);
	return NULL;
}

/* `advised_age_ns` 0: only messages with a time to live have expired. */
static int expiry_ask(const struct options *o, uint64_t advised_age_ns, bool has_ttls)
{
	struct buf advice = { 0 };
	int code = EXIT_DONE;
	if (advised_age_ns)
		buf_printf(&advice, "To keep the data, give a longer retention, such as --max-age %llud. ",
			(unsigned long long)(advised_age_ns / DAY_NS) + 1);
	if (has_ttls && !*option_text(o, "as"))
		buf_append_str(&advice, "To read messages whose Nats-TTL has expired, restore a copy with --as. ");

	if (o->json || !cli_can_confirm(o))
		code = cli_usage_error(
			o, "nothing was restored. %sTo restore without the expired data, give -y", buf_str(&advice));
	else if (!cli_confirm(o, "%sRestore without the expired data?", buf_str(&advice)))
		code = EXIT_FAILED;
	buf_deinit(&advice);
	return code;
}

int stations_confirm_expiry(struct transfer *t, json_t *stations, json_t *list)
{
	const struct options *o = t->options;
	uint64_t advised_age_ns = 0;
	bool has_ttls = false;
	if (json_object_size(stations)) transfer_read_clock(t);
	for (void *at = json_object_iter(stations); at && !t->conn->is_broken;
		at = json_object_iter_next(stations, at)) {
		const char *label = json_object_iter_key(at);
		json_t *streams = json_object_iter_value(at);
		struct expired expired = station_count_expired(t, streams);
		if (option_is_given(o, "max-age") && station_extend(o, label, streams, &expired))
			expired = station_count_expired(t, streams);

		json_t *entry = expired_report(o, label, &expired);
		if (!entry) continue;
		(void)json_array_append_new(list, entry);
		json_field_set(json_array_get(streams, 0), EXPIRY_CONFIRMED_KEY, json_true());
		advised_age_ns = u64_max(advised_age_ns, expired.advised_age_ns);
		has_ttls |= expired.counts[EXPIRED_BY_TTL] > 0;
	}
	return json_array_size(list) == 0 || option_flag(o, "yes") ? EXIT_DONE
								   : expiry_ask(o, advised_age_ns, has_ttls);
}

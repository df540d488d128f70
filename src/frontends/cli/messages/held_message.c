/* SPDX-License-Identifier: Apache-2.0 */
#include "messages/held_message.h"

#include <unistd.h>

#include "messages/result_file.h"
#include "thebes/backoff.h"
#include "thebes/lineage_cause.h"
#include "thebes/nak_reason.h"
#include "thebes/own_headers.h"
#include "thebes/station_queue.h"
#include "thebes/stream/config.h"

enum { RETRY_S_FIRST = 1, RETRY_S_MAX = 600, PROGRESS_MS_MIN = 5, PROGRESS_MS_MAX = 5000 };
#define HEADER_BYTES_MAX (64 * KIB) /* in the environment, whose size the system limits */
#define HEADER_PREFIX "THEBES_HEADER_"

struct held_message *held_new(struct consume_run *t)
{
	struct held_message *m = NEW(struct held_message);
	m->error_fd = -1;
	list_push_back(&t->supervisor.held, &m->link);
	return m;
}

void held_set(struct held_message *m, const struct consume_run *t, unsigned part, const struct wire_op *op)
{
	struct buf *const to[] = { &m->subject, &m->reply, &m->header, &m->payload };
	const struct slice from[] = { op->subject, op->reply, op->header, op->payload };
	for (size_t i = 0; i < COUNT_OF(to); i++) {
		buf_clear(to[i]);
		buf_append_slice(to[i], from[i]);
	}
	m->part = part;
	(void)delivery_parse(&m->delivery, buf_slice(&m->reply));
	held_schedule_progress(t, m);
}

json_t *held_config(const struct consume_run *t, const struct held_message *m)
{
	return json_object_get(t->group.parts[m->part].info, "config");
}

void held_free(struct held_message *m)
{
	ASSERT(m->error_fd < 0);
	result_file_remove(&m->result_path);
	result_file_remove(&m->progress_path);
	struct buf *const owned[] = { &m->subject, &m->reply, &m->header, &m->payload, &m->result_path,
		&m->progress_path, &m->errors, &m->answer, &m->answer_header };
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	list_remove(&m->link);
	mem_free(m);
}

uint64_t held_count(const struct consume_run *t, enum held_phase first, enum held_phase last)
{
	uint64_t count = 0;
	LIST_EACH (node, &t->supervisor.held) count += held_of(node)->phase >= first && held_of(node)->phase <= last;
	return count;
}

void held_print(struct buf *to, const struct consume_run *t, const struct held_message *m)
{
	buf_printf(to, "message %llu of ", (unsigned long long)m->delivery.seq);
	if (t->count > 1) buf_printf(to, "partition %u of ", stream_partition_number(t->group.parts[m->part].stream));
	buf_append_str(to, t->group.station.label);
}

/* Three notices in each ack wait leave room for a late one. */
void held_schedule_progress(const struct consume_run *t, struct held_message *m)
{
	uint64_t interval_ns = consumer_group_wait_ns(held_config(t, m), m->delivery.count) / 3;
	m->progress_due_ns =
		clock_ns() + u64_min(u64_max(interval_ns, MILLIS(PROGRESS_MS_MIN)), MILLIS(PROGRESS_MS_MAX));
}

/* Returns the group's backoff, or without one a delay that doubles with each delivery. */
static uint64_t held_retry_delay_ns(json_t *config, uint64_t count)
{
	if (json_array_size(json_object_get(config, "backoff"))) return consumer_group_wait_ns(config, count);
	return SECONDS(backoff_delay(u64_max(count, 1) - 1, RETRY_S_FIRST, RETRY_S_MAX));
}

static void held_print_end(const struct consume_run *t, struct buf *text)
{
	const struct station_found *s = &t->group.station;
	json_t *info = infos_first_led(s->infos);
	json_t *settings = station_settings_of(json_object_get(info, "config"), true);
	buf_printf(text, "; that was its last delivery to group %s", t->group.name);
	if (json_field_is(settings, "dead_letters", "off")) {
		buf_append_str(text, ", and dead letters are off (see `thebes group reset`)");
	} else {
		buf_printf(text, " (see `thebes dlq ls %s`%s)", s->word,
			stream_is_queue(info) ? "" : ", or `thebes group reset`");
		if (json_field_is(settings, "dls_full", "hold"))
			buf_append_str(text, "; while the DLQ is full, it is held and not listed there");
	}
	json_decref(settings);
}

uint64_t held_plan_retry(const struct consume_run *t, const struct held_message *m, struct buf *text)
{
	json_t *config = held_config(t, m);
	const long long limit = json_get_number(config, "max_deliver");
	const bool has_delays = config_metadata(config, RETRY_DELAY_KEY) != NULL;
	if (limit > 0 && m->delivery.count >= (uint64_t)limit) {
		held_print_end(t, text);
		return NAK_NO_DELAY;
	}
	if (has_delays) {
		buf_append_str(text, "; next delivery after the retry delay of the group");
		return NAK_NO_DELAY;
	}

	const uint64_t delay_ns = held_retry_delay_ns(config, m->delivery.count);
	buf_append_str(text, "; next delivery in ");
	value_print_duration(text, delay_ns);
	return delay_ns;
}

/* ---- the environment ---- */

/* Returns true if `variables` sets this name. Each of them ends with a zero byte. */
static bool environment_has(const struct buf *variables, const char *assignment)
{
	size_t n = strcspn(assignment, "=") + 1;
	for (size_t at = 0; at < variables->n; at += strlen((const char *)variables->p + at) + 1)
		if (strncmp((const char *)variables->p + at, assignment, n) == 0) return true;
	return false;
}

static void environment_add(struct buf *variables, const char *fmt, ...) printf_like(2, 3);
static void environment_add(struct buf *variables, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(variables, fmt, ap);
	va_end(ap);
	buf_append_byte(variables, '\0');
}

/* Adds `Content-Type` as THEBES_HEADER_CONTENT_TYPE. Returns false if a header was left out for lack of space. */
static bool environment_add_headers(struct buf *variables, struct slice header)
{
	struct slice key, value;
	struct buf name = { 0 };
	bool has_all = true;
	for (size_t at = 0; header_next(header, &at, &key, &value);) {
		if (variables->n + sizeof HEADER_PREFIX + key.n + value.n > HEADER_BYTES_MAX) {
			has_all = false;
			continue;
		}
		buf_clear(&name);
		buf_append_str(&name, HEADER_PREFIX);
		for (size_t i = 0; i < key.n; i++) {
			uint8_t c = key.p[i] >= 'a' && key.p[i] <= 'z' ? (uint8_t)(key.p[i] - 'a' + 'A') : key.p[i];
			buf_append_byte(&name, (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ? c : '_');
		}
		buf_append_byte(&name, '=');
		/* printf ends the value at a zero byte, so it cannot begin another variable */
		if (!environment_has(variables, buf_str(&name)))
			environment_add(variables, "%s%.*s", buf_str(&name), SLICE_FMT(value));
	}
	buf_deinit(&name);
	return has_all;
}

static void environment_describe_job(struct buf *variables, const struct consume_run *t, const struct held_message *m)
{
	const struct slice id = header_get_in_any_case(buf_slice(&m->header), SLICE(JOB_ID_HEADER));
	const struct slice name = header_get_in_any_case(buf_slice(&m->header), SLICE(JOB_NAME_HEADER));
	const struct slice progress = m->progress_path.n ? buf_slice(&m->progress_path) : SLICE("/dev/null");
	const struct slice path = m->result_path.n ? buf_slice(&m->result_path) : SLICE("/dev/null");
	environment_add(variables, "THEBES_JOB=@%u:%llu", stream_partition_number(t->group.parts[m->part].stream),
		(unsigned long long)m->delivery.seq);
	environment_add(variables, "THEBES_JOB_ID=%.*s", SLICE_FMT(id));
	environment_add(variables, "THEBES_JOB_NAME=%.*s", SLICE_FMT(name.n <= JOB_NAME_BYTES_MAX ? name : SLICE("")));
	environment_add(variables, "THEBES_RESULT_FILE=%.*s", SLICE_FMT(path));
	environment_add(variables, "THEBES_PROGRESS_FILE=%.*s", SLICE_FMT(progress));
}

static void environment_describe(struct buf *variables, const struct consume_run *t, const struct held_message *m)
{
	struct buf text = { 0 };
	time_print(&text, m->delivery.time_ns);
	environment_add(variables, "THEBES_STATION=%s", t->group.station.name);
	environment_add(variables, "THEBES_PARTITION=%u", stream_partition_number(t->group.parts[m->part].stream));
	environment_add(variables, "THEBES_GROUP=%s", t->is_temporary ? "" : t->group.name);
	environment_add(variables, "THEBES_SUBJECT=%.*s", SLICE_FMT(buf_slice(&m->subject)));
	environment_add(variables, "THEBES_SEQUENCE=%llu", (unsigned long long)m->delivery.seq);
	environment_add(variables, "THEBES_DELIVERY=%llu", (unsigned long long)m->delivery.count);
	if (t->command) environment_describe_job(variables, t, m);
	environment_add(variables, "THEBES_TIME=%s", buf_str(&text));
	buf_clear(&text);
	cause_print(&text, slice_of_str(t->group.parts[m->part].stream), m->delivery.seq);
	environment_add(variables, CAUSE_VARIABLE "=%s", buf_str(&text));
	if (!environment_add_headers(variables, buf_slice(&m->header))) {
		buf_clear(&text);
		held_print(&text, t, m);
		cli_warn(t->o, "%s has more than 64 KiB of headers, so the command does not get all of them",
			buf_str(&text));
	}
	buf_deinit(&text);
}

/* The variables of this process are inherited, except the headers of another message. */
char **held_environment_new(const struct consume_run *t, const struct held_message *m, struct buf *variables)
{
	environment_describe(variables, t, m);
	size_t count = 0, capacity = variables->n + 1;
	for (char **inherited = environ; *inherited; inherited++) capacity++;
	char **list = mem_alloc(capacity * sizeof *list);
	for (size_t at = 0; at < variables->n; at += strlen((const char *)variables->p + at) + 1)
		list[count++] = (char *)variables->p + at;
	for (char **inherited = environ; *inherited; inherited++) {
		bool is_header = slice_has_prefix(slice_of_str(*inherited), SLICE(HEADER_PREFIX));
		if (!is_header && !environment_has(variables, *inherited)) list[count++] = *inherited;
	}
	list[count] = NULL;
	return list;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The configuration of a consumer: parses, checks and prints its JSON. */
#include "delivery/lifecycle.h"
#include "delivery/where.h"
#include "scheduling/scheduling.h"

#include <jansson.h>

#include "thebes/auth_creator.h"
#include "thebes/create_only.h"
#include "thebes/js_fields.h"
#include "thebes/json.h"
#include "thebes/setting_table.h"

#define OWNER_KEY "thebes_owner"
#define ANNOTATION_KEY "thebes_memo"

/* ---- members with a type of their own ---- */

static const struct js_fields config_fields;

static bool bad_member(struct js_error *e, const char *key, const char *expected)
{
	return js_fields_bad_type(e, &config_fields, key, expected);
}

static bool start_time_parse(void *config, json_t *v, struct js_error *e)
{
	int64_t *ns = &((struct consumer_config *)config)->opt_start_time_ns;
	if (!js_json_time(v, ns)) return bad_member(e, "opt_start_time", "an RFC 3339 time");
	if (*ns == 0) *ns = 1; /* 0 means not set */
	((struct consumer_config *)config)->opt_start_time = declared_time_of(v);
	return true;
}

static bool start_time_is_set(const void *config)
{
	return ((const struct consumer_config *)config)->opt_start_time_ns != 0;
}

static void start_time_print(struct buf *b, const void *config)
{
	const struct consumer_config *c = config;
	declared_time_print(b, &c->opt_start_time, c->opt_start_time_ns);
}

static bool pause_parse(void *config, json_t *v, struct js_error *e)
{
	int64_t *ns = &((struct consumer_config *)config)->pause_until_ns;
	if (!js_json_time(v, ns)) return bad_member(e, "pause_until", "an RFC 3339 time");
	if (*ns == INT64_MIN) *ns = 0;
	return true;
}

static bool pause_is_set(const void *config) { return ((const struct consumer_config *)config)->pause_until_ns != 0; }

static void pause_print(struct buf *b, const void *config)
{
	js_json_time_print(b, ((const struct consumer_config *)config)->pause_until_ns);
}

static bool backoff_parse(void *config, json_t *v, struct js_error *e)
{
	struct consumer_config *c = config;
	size_t n = json_array_size(v);
	if (!json_is_array(v)) return bad_member(e, "backoff", "an array");
	c->backoff_ns = mem_alloc((n + 1) * sizeof *c->backoff_ns);
	for (size_t i = 0; i < n; i++) {
		const json_t *delay = json_array_get(v, i); /* null is 0 */
		if (!json_is_integer(delay) && !json_is_null(delay))
			return bad_member(e, "backoff", "an array of integers");
		c->backoff_ns[c->backoff_count++] = json_integer_value(delay);
	}
	return true;
}

static bool backoff_is_set(const void *config) { return ((const struct consumer_config *)config)->backoff_count != 0; }

static void backoff_print(struct buf *b, const void *config)
{
	const struct consumer_config *c = config;
	for (size_t i = 0; i < c->backoff_count; i++)
		buf_printf(b, "%c%lld", i ? ',' : '[', (long long)c->backoff_ns[i]);
	buf_append_byte(b, ']');
}

static bool filter_add(struct consumer_config *c, const json_t *v, struct js_error *e)
{
	if (!json_is_string(v)) return bad_member(e, "filter_subject", "a string");
	c->filters = mem_realloc(c->filters, (c->filter_count + 1) * sizeof(char *));
	c->filters[c->filter_count++] = mem_strdup(json_string_value(v));
	return true;
}

static bool filter_parse(void *config, json_t *v, struct js_error *e)
{
	bool is_empty = json_is_string(v) && json_string_length(v) == 0;
	return is_empty || filter_add(config, v, e);
}

static bool filter_is_set(const void *config)
{
	const struct consumer_config *c = config;
	return c->filter_count != 0 && !c->filters_is_list;
}

static void filter_print(struct buf *b, const void *config)
{
	json_string_print(b, slice_of_str(((const struct consumer_config *)config)->filters[0]));
}

static bool filters_parse(void *config, json_t *v, struct js_error *e)
{
	struct consumer_config *c = config;
	if (!json_is_array(v)) return bad_member(e, "filter_subjects", "an array");
	if (json_array_size(v) == 0) return true;
	if (c->filter_count) return js_error_set(e, JS_CONSUMER_FILTERS_BOTH, NULL);
	c->filters_is_list = true;
	for (size_t i = 0; i < json_array_size(v); i++)
		if (!filter_add(c, json_array_get(v, i), e)) return false;
	return true;
}

static bool filters_is_set(const void *config) { return ((const struct consumer_config *)config)->filters_is_list; }

static void filters_print(struct buf *b, const void *config)
{
	const struct consumer_config *c = config;
	for (size_t i = 0; i < c->filter_count; i++) {
		buf_append_byte(b, i ? ',' : '[');
		json_string_print(b, slice_of_str(c->filters[i]));
	}
	buf_append_byte(b, ']');
}

static const struct js_field_ops start_time_ops = { start_time_parse, start_time_is_set, start_time_print };
static const struct js_field_ops pause_ops = { pause_parse, pause_is_set, pause_print };
static const struct js_field_ops backoff_ops = { backoff_parse, backoff_is_set, backoff_print };
static const struct js_field_ops filter_ops = { filter_parse, filter_is_set, filter_print };
static const struct js_field_ops filters_ops = { filters_parse, filters_is_set, filters_print };

/* ---- the table ---- */

static const char *const deliver_names[] = { "all", "last", "new", "by_start_sequence", "by_start_time",
	"last_per_subject", NULL };
static const char *const ack_names[] = { "none", "all", "explicit", "flow_control", NULL };
static const char *const replay_names[] = { "instant", "original", NULL };

static const char *const priority_names[] = { "none", "overflow", "pinned_client", "prioritized", NULL };

static const struct js_field config_rows[] = {
	{ "durable_name", JS_FIELD_TEXT, false, offsetof(struct consumer_config, durable), NULL, NULL },
	{ "name", JS_FIELD_TEXT, false, offsetof(struct consumer_config, name), NULL, NULL },
	{ "description", JS_FIELD_TEXT, false, offsetof(struct consumer_config, description), NULL, NULL },
	{ "deliver_subject", JS_FIELD_TEXT, false, offsetof(struct consumer_config, deliver_subject), NULL, NULL },
	{ "deliver_group", JS_FIELD_TEXT, false, offsetof(struct consumer_config, deliver_group), NULL, NULL },
	{ "deliver_policy", JS_FIELD_ENUM, true, offsetof(struct consumer_config, deliver_policy), deliver_names,
		NULL },
	{ "opt_start_seq", JS_FIELD_U64, false, offsetof(struct consumer_config, opt_start_seq), NULL, NULL },
	{ "opt_start_time", JS_FIELD_OTHER, false, 0, NULL, &start_time_ops },
	{ "ack_policy", JS_FIELD_ENUM, true, offsetof(struct consumer_config, ack_policy), ack_names, NULL },
	{ "ack_wait", JS_FIELD_I64, false, offsetof(struct consumer_config, ack_wait_ns), NULL, NULL },
	{ "max_deliver", JS_FIELD_I64, true, offsetof(struct consumer_config, max_deliver), NULL, NULL },
	{ "backoff", JS_FIELD_OTHER, false, 0, NULL, &backoff_ops },
	{ "filter_subject", JS_FIELD_OTHER, false, 0, NULL, &filter_ops },
	{ "filter_subjects", JS_FIELD_OTHER, false, 0, NULL, &filters_ops },
	{ "replay_policy", JS_FIELD_ENUM, true, offsetof(struct consumer_config, replay_policy), replay_names, NULL },
	{ "rate_limit_bps", JS_FIELD_U64, false, offsetof(struct consumer_config, rate_limit_bps), NULL, NULL },
	{ "sample_freq", JS_FIELD_TEXT, false, offsetof(struct consumer_config, sample_freq), NULL, NULL },
	{ "max_waiting", JS_FIELD_I64, false, offsetof(struct consumer_config, max_waiting), NULL, NULL },
	{ "max_ack_pending", JS_FIELD_I64, false, offsetof(struct consumer_config, max_ack_pending), NULL, NULL },
	{ "flow_control", JS_FIELD_BOOL, false, offsetof(struct consumer_config, flow_control), NULL, NULL },
	{ "idle_heartbeat", JS_FIELD_I64, false, offsetof(struct consumer_config, idle_heartbeat_ns), NULL, NULL },
	{ "headers_only", JS_FIELD_BOOL, false, offsetof(struct consumer_config, headers_only), NULL, NULL },
	{ "max_batch", JS_FIELD_I64, false, offsetof(struct consumer_config, max_batch), NULL, NULL },
	{ "max_expires", JS_FIELD_I64, false, offsetof(struct consumer_config, max_expires_ns), NULL, NULL },
	{ "max_bytes", JS_FIELD_I64, false, offsetof(struct consumer_config, max_bytes), NULL, NULL },
	{ "inactive_threshold", JS_FIELD_I64, false, offsetof(struct consumer_config, inactive_threshold_ns), NULL,
		NULL },
	{ "num_replicas", JS_FIELD_COUNT, true, offsetof(struct consumer_config, num_replicas), NULL, NULL },
	{ "mem_storage", JS_FIELD_BOOL, false, offsetof(struct consumer_config, mem_storage), NULL, NULL },
	{ "direct", JS_FIELD_BOOL, false, offsetof(struct consumer_config, direct), NULL, NULL },
	{ "sourcing", JS_FIELD_BOOL, false, offsetof(struct consumer_config, sourcing), NULL, NULL },
	{ "metadata", JS_FIELD_OBJECT, false, offsetof(struct consumer_config, metadata), NULL, NULL },
	{ "pause_until", JS_FIELD_OTHER, false, 0, NULL, &pause_ops },
	{ "priority_groups", JS_FIELD_OTHER, false, 0, NULL, &priority_groups_ops },
	{ "priority_policy", JS_FIELD_ENUM, false, offsetof(struct consumer_config, priority_policy), priority_names,
		NULL },
	{ "priority_timeout", JS_FIELD_I64, false, offsetof(struct consumer_config, priority_timeout_ns), NULL, NULL },
};
static const struct js_fields config_fields = { "ConsumerConfig", config_rows, COUNT_OF(config_rows) };

void consumer_config_deinit(struct consumer_config *c)
{
	mem_free(c->name);
	mem_free(c->durable);
	mem_free(c->description);
	mem_free(c->sample_freq);
	mem_free(c->metadata);
	mem_free(c->deliver_subject);
	mem_free(c->deliver_group);
	mem_free(c->owner);
	mem_free(c->creator);
	mem_free(c->annotation);
	mem_free(c->coverage);
	for (size_t i = 0; i < c->filter_count; i++) mem_free(c->filters[i]);
	mem_free(c->filters);
	mem_free(c->backoff_ns);
	priority_config_deinit(c);
	*c = (struct consumer_config) { 0 };
}

char *consumer_text(struct slice s) { return memcpy(mem_zalloc(s.n + 1), s.p, s.n); }

static char *consumer_strdup(const char *s) { return s ? mem_strdup(s) : NULL; }

void consumer_config_copy(struct consumer_config *to, const struct consumer_config *from)
{
	*to = *from;
	to->name = consumer_strdup(from->name);
	to->durable = consumer_strdup(from->durable);
	to->description = consumer_strdup(from->description);
	to->sample_freq = consumer_strdup(from->sample_freq);
	to->metadata = consumer_strdup(from->metadata);
	to->deliver_subject = consumer_strdup(from->deliver_subject);
	to->deliver_group = consumer_strdup(from->deliver_group);
	to->owner = consumer_strdup(from->owner);
	to->creator = consumer_strdup(from->creator);
	to->annotation = consumer_strdup(from->annotation);
	to->coverage = NULL;
	to->filters = mem_zalloc((from->filter_count + 1) * sizeof *to->filters);
	for (size_t i = 0; i < from->filter_count; i++) to->filters[i] = mem_strdup(from->filters[i]);
	to->backoff_ns = mem_alloc((from->backoff_count + 1) * sizeof *to->backoff_ns);
	priority_config_copy(to, from);
	if (from->backoff_count) memcpy(to->backoff_ns, from->backoff_ns, from->backoff_count * sizeof *to->backoff_ns);
}

/* ---- parsing ---- */

static bool parse_config(struct consumer_config *c, json_t *root, struct js_error *e)
{
	/* nats.go sends this for a policy that the program has not set. */
	json_t *policy = js_json_get(root, "deliver_policy");
	if (slice_eq(json_slice(policy), SLICE("undefined"))) (void)json_string_set(policy, deliver_names[DELIVER_ALL]);
	return js_fields_parse(&config_fields, c, root, e);
}

bool create_request_parse(struct create_request *w, struct slice json, struct js_error *e)
{
	*w = (struct create_request) { 0 };
	json_t *root = js_json_load(json, e);
	if (!root) return false;
	json_t *config = js_json_get(root, "config");
	struct slice action = SLICE_NULL, stream = SLICE_NULL;
	const struct js_param params[] = { { "stream_name", JS_TEXT, &stream }, { "action", JS_TEXT, &action },
		{ "pedantic", JS_BOOL, &w->is_pedantic }, { JS_CREATE_ONLY, JS_BOOL, &w->is_create_only } };
	bool good = js_json_params(root, params, COUNT_OF(params), e);
	w->is_conditional = js_json_get(root, JS_EXPECTED_CONFIG) != NULL;
	w->action = slice_eq(action, SLICE("create"))   ? ACTION_CREATE
		    : slice_eq(action, SLICE("update")) ? ACTION_UPDATE
							: ACTION_ANY;
	if (good && action.n && w->action == ACTION_ANY)
		good = js_error_set(e, JS_INVALID_JSON, "unknown consumer action \"%.*s\"", SLICE_FMT(action));
	w->stream_name = mem_zalloc(stream.n + 1);
	if (stream.n) memcpy(w->stream_name, stream.p, stream.n);
	if (good && config && !json_is_object(config)) good = js_error_set(e, JS_INVALID_JSON, "config is no object");
	good = good && (!config || parse_config(&w->config, config, e));
	json_decref(root);
	if (!good) {
		consumer_config_deinit(&w->config);
		mem_free(w->stream_name);
		w->stream_name = NULL;
	}
	return good;
}

bool create_request_expects(struct slice json, const struct consumer_config *now, struct js_error *e)
{
	struct consumer_config expected = { 0 };
	json_t *root = js_json_load(json, e);
	bool good = root && parse_config(&expected, js_json_get(root, JS_EXPECTED_CONFIG), e);
	expected.pause_until_ns = now->pause_until_ns; /* an update does not change it */
	good = good && (consumer_config_equal(&expected, now) || js_error_set(e, JS_CONFIG_CHANGED, NULL));
	consumer_config_deinit(&expected);
	json_decref(root);
	return good;
}

bool consumer_config_parse_stored(struct consumer_config *c, struct slice json)
{
	struct js_error e;
	*c = (struct consumer_config) { 0 };
	json_t *root = js_json_load(json, &e);
	bool good = root && parse_config(c, root, &e);
	if (good) c->owner = consumer_strdup(json_string_value(json_object_get(root, OWNER_KEY)));
	if (good) c->creator = consumer_strdup(json_string_value(json_object_get(root, CREATOR_KEY)));
	if (good) c->annotation = consumer_strdup(json_string_value(json_object_get(root, ANNOTATION_KEY)));
	if (good) c->coverage = consumer_strdup(json_string_value(json_object_get(root, COVERAGE_KEY)));
	if (good) c->is_local = json_is_true(json_object_get(root, LOCAL_KEY));
	if (good) c->is_checked = json_is_true(json_object_get(root, CHECKED_KEY));
	json_decref(root);
	if (!good) consumer_config_deinit(c);
	return good;
}

/* ---- checks ---- */

static bool check_policy(const struct consumer_config *c, struct js_error *e)
{
	static const char *const words[] = { "all", "last", "new", "by start sequence", "by start time",
		"last per subject" };
	bool seq = c->opt_start_seq != 0, when = c->opt_start_time_ns != 0;
	const char *w = words[c->deliver_policy];
	if (c->deliver_policy == DELIVER_BY_START_SEQ && !seq)
		return js_error_set(e, JS_CONSUMER_POLICY,
			"consumer delivery policy is deliver %s, but optional start sequence is not set", w);
	if (c->deliver_policy == DELIVER_BY_START_TIME && !when)
		return js_error_set(e, JS_CONSUMER_POLICY,
			"consumer delivery policy is deliver %s, but optional start time is not set", w);
	if (c->deliver_policy != DELIVER_BY_START_SEQ && seq)
		return js_error_set(e, JS_CONSUMER_POLICY,
			"consumer delivery policy is deliver %s, but optional start sequence is also set", w);
	if (c->deliver_policy != DELIVER_BY_START_TIME && when)
		return js_error_set(e, JS_CONSUMER_POLICY,
			"consumer delivery policy is deliver %s, but optional start time is also set", w);
	if (c->deliver_policy == DELIVER_LAST_PER_SUBJECT && c->filter_count == 0)
		return js_error_set(e, JS_CONSUMER_POLICY,
			"consumer delivery policy is deliver last per subject, but optional filter subject is not set");
	return true;
}

/* A filter may match none of the stream's subjects, because those can be changed later. */
static bool check_filters(const struct consumer_config *c, struct js_error *e)
{
	for (size_t i = 0; i < c->filter_count; i++) {
		struct slice f = slice_of_str(c->filters[i]);
		if (f.n == 0) return js_error_set(e, JS_CONSUMER_FILTER_EMPTY, NULL);
		if (!subject_is_valid(f)) return js_error_set(e, JS_STREAM_CONFIG, "invalid subject");
	}
	return true;
}

enum { CROSSING_FILTERS_MAX = 1000 }; /* limits the comparison of all pairs */

static bool contains_another(const struct slice *filters, size_t count)
{
	for (size_t i = 0; i < count; i++)
		for (size_t k = 0; k < count; k++)
			if (i != k && subject_is_subset(filters[i], filters[k])) return true;
	return false;
}

/* Filters may overlap (trade.*.foo, trade.foo.*), but none may contain another. */
static bool check_filters_overlap(const struct consumer_config *c, struct js_error *e)
{
	size_t pair[2];
	struct slice *filters = mem_alloc((c->filter_count + 1) * sizeof *filters);
	for (size_t i = 0; i < c->filter_count; i++) filters[i] = slice_of_str(c->filters[i]);
	bool crosses = subjects_overlap(filters, c->filter_count, pair);
	bool is_bad = crosses && (c->filter_count > CROSSING_FILTERS_MAX || contains_another(filters, c->filter_count));
	mem_free(filters);
	return !is_bad || js_error_set(e, JS_CONSUMER_FILTERS_OVERLAP, NULL);
}

static bool check_workqueue_acks(const struct consumer_config *c, const struct stream_config *s, struct js_error *e)
{
	return s->retention != STREAM_WORKQUEUE || c->ack_policy != ACK_NONE || c->deliver_subject ||
	       js_error_set(e, JS_CONSUMER_WORKQUEUE_PULL_ACK, NULL);
}

static bool check_workqueue(const struct consumer_config *c, const struct stream_config *s, struct js_error *e)
{
	if (s->retention != STREAM_WORKQUEUE || consumer_serves_source(c)) return true;
	if (c->ack_policy != ACK_EXPLICIT && c->ack_policy != ACK_FLOW_CONTROL)
		return js_error_set(e, JS_WORKQUEUE_EXPLICIT_ACK, NULL);
	if (c->deliver_policy != DELIVER_ALL) return js_error_set(e, JS_WORKQUEUE_DELIVER_ALL, NULL);
	return true;
}

static bool check_backoff(struct consumer_config *c, struct js_error *e)
{
	if (c->backoff_count == 0) return true;
	if (c->max_deliver > 0 && (int64_t)c->backoff_count > c->max_deliver)
		return js_error_set(e, JS_CONSUMER_MAX_DELIVER_BACKOFF, NULL);
	for (size_t i = 0; i < c->backoff_count; i++)
		if (c->backoff_ns[i] < 0) return js_error_set(e, JS_CONSUMER_BACKOFF_NEGATIVE, NULL);
	c->ack_wait_ns = c->backoff_ns[0];
	return true;
}

static struct slice sampling_number(const struct consumer_config *c)
{
	size_t n = strlen(c->sample_freq);
	return slice_of(c->sample_freq, n && c->sample_freq[n - 1] == '%' ? n - 1 : n);
}

static bool sampling_parse(const struct consumer_config *c, uint64_t *percent)
{
	return slice_to_u64(sampling_number(c), percent) == OK;
}

static bool check_sampling(const struct consumer_config *c, struct js_error *e)
{
	uint64_t percent;
	if (!c->sample_freq || sampling_parse(c, &percent)) return true;
	return js_error_set(e, JS_CONSUMER_SAMPLING, "strconv.Atoi: parsing \"%.*s\": invalid syntax",
		SLICE_FMT(sampling_number(c)));
}

unsigned consumer_config_sampled(const struct consumer_config *c)
{
	uint64_t percent;
	return c->sample_freq && sampling_parse(c, &percent) ? (unsigned)(percent < 100 ? percent : 100) : 0;
}

/* The configuration and pending messages share one value of the state store. */
enum { METADATA_MAX_BYTES = 128 * 1024, CONFIG_MAX_BYTES = 768 * 1024 };

static bool consumer_check_size(const struct consumer_config *c, struct js_error *e)
{
	struct buf b = { 0 };
	if (c->metadata && strlen(c->metadata) > METADATA_MAX_BYTES)
		return js_error_set(e, JS_CONSUMER_METADATA, "128KB");
	consumer_config_print(&b, c);
	bool fits = b.n <= CONFIG_MAX_BYTES;
	buf_deinit(&b);
	return fits || js_error_set(e, JS_CONSUMER_CREATE, "consumer configuration exceeds maximum size of 768 KiB");
}

/* Clients send -1 and other negative numbers for "no limit". */
static void unlimit_negatives(struct consumer_config *c)
{
	int64_t *const zero_is_none[] = { &c->max_waiting, &c->max_batch, &c->max_expires_ns, &c->max_bytes,
		&c->inactive_threshold_ns, &c->idle_heartbeat_ns, &c->priority_timeout_ns };
	for (size_t i = 0; i < COUNT_OF(zero_is_none); i++)
		if (*zero_is_none[i] < 0) *zero_is_none[i] = 0;
	if (c->max_ack_pending < 0) c->max_ack_pending = -1;
	if (c->max_deliver <= 0) c->max_deliver = -1;
}

static bool delivery_forms_cycle(const struct consumer_config *c, const struct stream_config *s)
{
	for (size_t i = 0; i < s->subject_count; i++)
		if (subject_is_subset(slice_of_str(c->deliver_subject), slice_of_str(s->subjects[i]))) return true;
	return false;
}

/* Returns true for the subjects of the API, also that of a domain, and for those of acks and flow control. */
static bool is_server_subject(struct slice subject)
{
	static const char *const patterns[] = { "$JS.API.>", "$JS.*.API.>", "$JS.ACK.>", "$JS.FC.>", "$JS.SNAPSHOT.>" };
	for (size_t i = 0; i < COUNT_OF(patterns); i++)
		if (subject_is_subset(subject, slice_of_str(patterns[i]))) return true;
	return false;
}

static bool check_push(const struct consumer_config *c, const struct stream_config *s, struct js_error *e)
{
	struct slice to = slice_of_str(c->deliver_subject);
	/* the server does not take deliveries on its own subjects, so they would be lost */
	if (!subject_is_valid(to) || is_server_subject(to)) return js_error_set(e, JS_CONSUMER_DELIVER_SUBJECT, NULL);
	if (to.n > SUBJECT_BYTES_MAX) return js_error_set(e, JS_CONSUMER_DELIVER_SUBJECT, NULL);
	if (!subject_is_literal(to)) return js_error_set(e, JS_CONSUMER_DELIVER_WILDCARDS, NULL);
	if (!consumer_serves_source(c) && delivery_forms_cycle(c, s))
		return js_error_set(e, JS_CONSUMER_DELIVER_CYCLE, NULL);
	if (c->max_waiting) return js_error_set(e, JS_CONSUMER_PUSH_MAX_WAITING, NULL);
	if (c->max_ack_pending > 0 && c->ack_policy == ACK_NONE)
		return js_error_set(e, JS_CONSUMER_ACK_PENDING_POLICY, NULL);
	if (c->idle_heartbeat_ns && c->idle_heartbeat_ns < (int64_t)MILLIS(100))
		return js_error_set(e, JS_CONSUMER_HEARTBEAT_SMALL, NULL);
	if (c->direct && c->durable) return js_error_set(e, JS_CONSUMER_DIRECT_EPHEMERAL, NULL);
	if (c->flow_control && !c->idle_heartbeat_ns) return js_error_set(e, JS_CONSUMER_FLOW_CONTROL_HEARTBEATS, NULL);
	return true;
}

static bool check_pull(const struct consumer_config *c, struct js_error *e)
{
	if (c->rate_limit_bps) return js_error_set(e, JS_CONSUMER_PULL_RATE_LIMIT, NULL);
	if (c->idle_heartbeat_ns) return js_error_set(e, JS_CONSUMER_HEARTBEAT_PULL, NULL);
	if (c->flow_control) return js_error_set(e, JS_CONSUMER_FLOW_CONTROL_PULL, NULL);
	if (c->direct) return js_error_set(e, JS_CONSUMER_DIRECT_PULL, NULL);
	return true;
}

bool consumer_config_check_pedantic(const struct consumer_config *c, const struct stream_config *s, struct js_error *e)
{
	const struct {
		bool is_adjusted;
		const char *why;
	} rules[] = {
		{ c->max_deliver < -1, "max_deliver must be set to -1" },
		{ c->max_waiting < 0, "max_waiting must not be negative" },
		{ c->max_ack_pending < -1, "max_ack_pending must be set to -1" },
		{ c->max_batch < 0, "max_batch must not be negative" },
		{ c->max_expires_ns < 0, "max_expires must not be negative" },
		{ c->max_bytes < 0, "max_bytes must not be negative" },
		{ c->idle_heartbeat_ns < 0, "idle_heartbeat must not be negative" },
		{ c->inactive_threshold_ns < 0, "inactive_threshold must not be negative" },
		{ c->priority_timeout_ns < 0, "priority_timeout must not be negative" },
		{ c->backoff_count && c->ack_wait_ns != c->backoff_ns[0],
			"first backoff value has to equal batch AckWait" },
		{ c->max_ack_pending == 0 && s->consumer_max_ack_pending > 0,
			"max_ack_pending must be set if it's configured in stream limits" },
		{ c->inactive_threshold_ns == 0 && s->consumer_inactive_threshold_ns > 0,
			"inactive_threshold must be set if it's configured in stream limits" },
	};
	for (size_t i = 0; i < COUNT_OF(rules); i++)
		if (rules[i].is_adjusted) return js_error_set(e, JS_PEDANTIC, "%s", rules[i].why);
	return true;
}

/* Applies the stream's limits for consumers: values that are not set become the limits. */
static bool check_stream_limits(struct consumer_config *c, const struct stream_config *s, struct js_error *e)
{
	int64_t pending = s->consumer_max_ack_pending, threshold = s->consumer_inactive_threshold_ns;
	bool has_acks = c->ack_policy != ACK_NONE || !c->deliver_subject;
	if (consumer_serves_source(c)) return true;
	if (pending > 0 && c->max_ack_pending == 0 && has_acks) c->max_ack_pending = pending;
	if (threshold > 0 && c->inactive_threshold_ns == 0) c->inactive_threshold_ns = threshold;
	if (pending > 0 && c->max_ack_pending > pending)
		return js_error_set(e, JS_CONSUMER_ACK_PENDING_LIMIT, "%lld", (long long)pending);
	if (threshold <= 0 || c->inactive_threshold_ns <= threshold) return true;
	struct buf max = { 0 };
	duration_print(&max, threshold);
	(void)js_error_set(e, JS_CONSUMER_INACTIVE_LIMIT, "%s", buf_str(&max));
	buf_deinit(&max);
	return false;
}

bool consumer_config_check(struct consumer_config *c, const struct stream_config *s, struct js_error *e)
{
	unlimit_negatives(c);
	if (c->description && strlen(c->description) > 4096) return js_error_set(e, JS_CONSUMER_DESCRIPTION, "4096");
	if (c->ack_wait_ns < 0) return js_error_set(e, JS_CONSUMER_ACK_WAIT_NEGATIVE, NULL);
	if (c->num_replicas < 0) return js_error_set(e, JS_REPLICAS_NEGATIVE, NULL);
	if (c->max_expires_ns && c->max_expires_ns < (int64_t)NS_PER_MS)
		return js_error_set(e, JS_CONSUMER_MAX_REQUEST_EXPIRES, NULL);
	if (c->num_replicas > 1 && s->num_replicas == 1) return js_error_set(e, JS_REPLICAS_STANDALONE, NULL);
	if (c->num_replicas > s->num_replicas) return js_error_set(e, JS_CONSUMER_REPLICAS, NULL);
	if (!(c->deliver_subject ? check_push(c, s, e) : check_pull(c, e))) return false;
	if (!check_stream_limits(c, s, e)) return false;
	if (c->max_waiting == 0 && !c->deliver_subject) c->max_waiting = PULL_WAITING_DEFAULT;
	if (c->ack_policy != ACK_NONE && c->ack_policy != ACK_FLOW_CONTROL && c->ack_wait_ns == 0)
		c->ack_wait_ns = (int64_t)setting_default(setting_find("ack_wait"));
	if (c->ack_policy != ACK_NONE && c->max_ack_pending == 0) c->max_ack_pending = 1000;
	if (!c->durable && c->inactive_threshold_ns <= 0) c->inactive_threshold_ns = (int64_t)SECONDS(5);
	return check_backoff(c, e) && check_workqueue_acks(c, s, e) && check_filters(c, e) &&
	       check_filters_overlap(c, e) && check_policy(c, e) && check_sampling(c, e) && check_workqueue(c, s, e) &&
	       priority_config_check(c, e) && consumer_settings_check_keys(c, e) && order_config_check(c, e) &&
	       rate_config_check(c, e) && renewal_config_check(c, e) && where_config_check(c, s, e) &&
	       retry_config_check(c, e) && consumer_check_size(c, e);
}

bool consumer_config_can_update(const struct consumer_config *now, const struct consumer_config *next,
	bool may_change_waiting, struct js_error *e)
{
	const struct {
		bool changed;
		const char *name;
	} fixed[] = {
		{ now->deliver_policy != next->deliver_policy, "deliver policy" },
		{ now->opt_start_seq != next->opt_start_seq, "start sequence" },
		{ now->opt_start_time_ns != next->opt_start_time_ns, "start time" },
		{ now->ack_policy != next->ack_policy, "ack policy" },
		{ now->replay_policy != next->replay_policy, "replay policy" },
		{ now->max_waiting != next->max_waiting && !may_change_waiting, "max waiting" },
		{ now->mem_storage != next->mem_storage, "storage type" },
		{ now->direct != next->direct, "direct" },
		{ now->sourcing != next->sourcing, "sourcing" },
		{ now->idle_heartbeat_ns != next->idle_heartbeat_ns, "heart beats" },
		{ now->flow_control != next->flow_control, "flow control" },
	};
	if (!now->deliver_subject && next->deliver_subject)
		return js_error_set(e, JS_CONSUMER_CREATE, "can not update pull consumer to push based");
	if (now->deliver_subject && !next->deliver_subject)
		return js_error_set(e, JS_CONSUMER_CREATE, "can not update push consumer to pull based");
	for (size_t i = 0; i < COUNT_OF(fixed); i++)
		if (fixed[i].changed)
			return js_error_set(e, JS_CONSUMER_CREATE, "%s can not be updated", fixed[i].name);
	return true;
}

/* ---- printing ---- */

void consumer_config_print(struct buf *b, const struct consumer_config *c)
{
	js_fields_print(b, &config_fields, c);
	buf_append_byte(b, '}');
}

struct consumer_config consumer_config_in_effect(const struct consumer *c)
{
	struct consumer_config config = c->config;
	int replicas = stream_config(c->set->stream)->num_replicas;
	if (config.num_replicas > replicas) config.num_replicas = replicas;
	return config;
}

void consumer_config_print_stored(struct buf *b, const struct consumer_config *c)
{
	consumer_config_print(b, c);
	b->n--; /* the closing brace */
	if (c->owner) json_put_str(b, OWNER_KEY, c->owner);
	if (c->creator) json_put_str(b, CREATOR_KEY, c->creator);
	if (c->annotation) json_put_str(b, ANNOTATION_KEY, c->annotation);
	if (c->coverage) json_put_str(b, COVERAGE_KEY, c->coverage);
	if (c->is_local) json_put_bool(b, LOCAL_KEY, true);
	if (c->is_checked) json_put_bool(b, CHECKED_KEY, true);
	buf_append_byte(b, '}');
}

void consumer_backup_set_annotation(struct consumer_backup *b, const char *annotation)
{
	struct buf text = { 0 };
	ASSERT(b->config && *annotation);
	buf_append(&text, b->config, strlen(b->config) - 1); /* without the closing brace */
	json_put_str(&text, ANNOTATION_KEY, annotation);
	json_end_object(&text);
	mem_free(b->config);
	b->config = mem_strdup(buf_str(&text));
	b->is_owned = true;
	buf_deinit(&text);
}

bool consumer_config_equal(const struct consumer_config *a, const struct consumer_config *b)
{
	struct consumer_config x = *a, y = *b;
	x.opt_start_time = y.opt_start_time = (struct declared_time) {};
	return js_fields_equal(&config_fields, &x, &y);
}

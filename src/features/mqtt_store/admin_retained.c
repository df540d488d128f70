/* SPDX-License-Identifier: Apache-2.0 */
/* Lists, shows and deletes retained messages. */
#include "admin.h"

#include "thebes/api_handlers.h"
#include "thebes/api_loss.h"

/* Returns the retained messages that match the filter, as an array of pointers in the empty `found`. An empty filter matches
 * all, also those that `#` leaves out. Returns false if the request is refused. */
static bool admin_find_retained(struct api_request *r, struct mqtt_leader *l, struct slice filter, struct buf *found)
{
	struct mqtt_pattern pattern = { 0 };
	struct buf room = { 0 };
	const bool is_valid = filter.n == 0 || (mqtt_text_is_valid(filter) && !mqtt_filter_is_shared(filter) &&
						       mqtt_pattern_parse(filter, &room, &pattern));
	if (!is_valid)
		api_refuse(r, JS_BAD_REQUEST, "the filter is invalid: + and # are whole levels, and # is the last one");
	if (is_valid && l) mqtt_retained_find(l, pattern.subject, found);
	buf_deinit(&room);
	return is_valid;
}

static size_t found_count(const struct buf *found) { return found->n / sizeof(struct mqtt_message *); }
static struct mqtt_message *found_at(const struct buf *found, size_t i)
{
	return ((struct mqtt_message *const *)(const void *)found->p)[i];
}

static void job_add_retained(struct mqtt_job *j, struct mqtt_message *m)
{
	mqtt_job_add(j, (struct mqtt_job_item) { .message = m, .qos = m->qos });
}

/* ---- the list ---- */

static void job_choose_page(struct mqtt_job *j, const struct buf *found, struct mqtt_page *page)
{
	struct mqtt_rows rows = { 0 };
	struct buf subject = { 0 };
	for (size_t i = 0; i < found_count(found); i++) {
		buf_clear(&subject);
		mqtt_retained_print_subject(&subject, found_at(found, i));
		mqtt_rows_add(&rows, buf_slice(&subject), found_at(found, i));
	}
	buf_deinit(&subject);

	const size_t count = mqtt_page_sort(page, &rows, j->leader->stores->seed);
	for (size_t i = 0; i < count; i++) job_add_retained(j, mqtt_page_item(page, &rows, i));
	mqtt_rows_deinit(&rows);
}

static void admin_list_retained(
	struct api_request *r, struct mqtt_leader *l, const struct buf *found, struct mqtt_page *page)
{
	struct buf fields = { 0 };
	if (!l) {
		(void)mqtt_page_fit(page, 0);
		mqtt_page_print(&fields, page);
		json_put_raw(&fields, "messages", SLICE("[]"));
		api_answer(r, &fields);
		return;
	}

	struct mqtt_job *j = mqtt_job_new(r, l, mqtt_job_print_messages);
	if (!j) return;
	job_choose_page(j, found, page);
	j->reading.is_list = true;
	j->reading.payload_bytes_max = MQTT_PREVIEW_BYTES;
	mqtt_page_print(&j->fields, page);
	json_begin_array(&j->fields, "messages");
}

void api_mqtt_retained(struct api_request *r)
{
	struct slice filter = SLICE_NULL;
	struct mqtt_page page = { 0 };
	const struct js_param params[] = { { "filter", JS_TEXT, &filter }, MQTT_PAGE_PARAMS(page) };
	struct mqtt_leader *l;
	struct buf found = { 0 };
	json_t *root;
	if (!mqtt_admin_begin(r, params, COUNT_OF(params), &root, &l)) return;

	const bool is_valid = admin_find_retained(r, l, filter, &found);
	if (is_valid) admin_list_retained(r, l, &found, &page);
	buf_deinit(&found);
	json_decref(root);
}

/* ---- one message ---- */

static void admin_show_retained(
	struct api_request *r, struct mqtt_leader *l, const struct buf *found, uint64_t bytes_max)
{
	ASSERT(found_count(found) <= 1);
	if (found->n == 0) {
		api_refuse(r, JS_OBJECT_NOT_FOUND, "this topic has no retained message: see `thebes mqtt retained`");
		return;
	}

	struct mqtt_job *j = mqtt_job_new(r, l, mqtt_job_print_messages);
	if (!j) return;
	job_add_retained(j, found_at(found, 0));
	j->reading.payload_bytes_max = bytes_max;
}

void api_mqtt_show(struct api_request *r)
{
	struct slice topic = SLICE_NULL;
	uint64_t bytes_max = SIZE_MAX;
	const struct js_param params[] = { { "topic", JS_TEXT, &topic }, { "payload_bytes", JS_U64, &bytes_max } };
	struct mqtt_leader *l;
	struct buf found = { 0 };
	json_t *root;
	if (!mqtt_admin_begin(r, params, COUNT_OF(params), &root, &l)) return;

	const bool is_topic = mqtt_topic_is_valid(topic);
	if (!is_topic) api_refuse(r, JS_BAD_REQUEST, "give a topic, without + and #");
	const bool is_valid = is_topic && admin_find_retained(r, l, topic, &found);
	if (is_valid) admin_show_retained(r, l, &found, bytes_max);
	buf_deinit(&found);
	json_decref(root);
}

/* ---- deleting ---- */

/* A message that has replaced the chosen one since the job's start stays. */
static void job_clear_retained(struct mqtt_job *j, const struct mqtt_job_item *item)
{
	if (!item->message->level) return;
	mqtt_retained_remove(j->leader, item->message);
	j->removal.message_count++;
}

static void job_print_cleared(struct mqtt_job *j) { json_put_u64(&j->fields, "deleted", j->removal.message_count); }

static void found_keep_planned(struct buf *found, struct mqtt_plan plan)
{
	struct buf kept = { 0 };
	for (size_t i = 0; i < found_count(found); i++) {
		struct mqtt_message *m = found_at(found, i);
		if (m->id <= plan.last_id) buf_append(&kept, &m, sizeof(struct mqtt_message *));
	}
	buf_deinit(found);
	*found = kept;
}

static void admin_clear_retained(struct api_request *r, struct mqtt_leader *l, const struct buf *found, bool is_dry_run)
{
	struct buf fields = { 0 };
	if (is_dry_run || found->n == 0) {
		r->change.is_settled = true;
		json_put_u64(&fields, "deleted", found_count(found));
		if (is_dry_run) mqtt_plan_put(&fields, (struct mqtt_plan) { l ? l->store.last_id : 0, 1 });
		api_answer(r, &fields);
		return;
	}

	struct mqtt_job *j = mqtt_job_new(r, l, mqtt_job_remove_items);
	if (!j) return;
	j->removal.remove = job_clear_retained;
	j->removal.print = job_print_cleared;
	for (size_t i = 0; i < found_count(found); i++) job_add_retained(j, found_at(found, i));
}

void api_mqtt_clear(struct api_request *r)
{
	struct slice filter = SLICE_NULL, expected = SLICE_NULL;
	bool is_dry_run = false;
	const struct js_param params[] = { { "filter", JS_TEXT, &filter }, { "dry_run", JS_BOOL, &is_dry_run },
		{ "expected_plan", JS_TEXT, &expected } };
	struct mqtt_plan plan;
	struct mqtt_leader *l;
	struct buf found = { 0 };
	json_t *root;
	if (!mqtt_admin_begin(r, params, COUNT_OF(params), &root, &l)) return;

	if (filter.n == 0) api_refuse(r, JS_BAD_REQUEST, "give a topic or a filter");
	if (filter.n && mqtt_plan_take(r, expected, &plan) && admin_find_retained(r, l, filter, &found)) {
		found_keep_planned(&found, plan);
		const size_t count = found_count(&found);
		const bool names_one = slice_find(filter, '+') < 0 && slice_find(filter, '#') < 0;
		if (count && !names_one && !is_dry_run && api_lacks_confirmation(r))
			api_refuse_loss(r, "deletes %zu retained message%s", count, count == 1 ? "" : "s");
		else
			admin_clear_retained(r, l, &found, is_dry_run);
	}
	buf_deinit(&found);
	json_decref(root);
}

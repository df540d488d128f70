/* SPDX-License-Identifier: Apache-2.0 */
/* The requests of a backup or a restore. */
#include "backup.h"

#include "thebes/backup_control.h"

#define PASSING_NS SECONDS(20)
#define KEEP_ALIVE_NS SECONDS(1)
enum { PAGE_OVERLAP = 8 }; /* so many items may be removed between two pages, and none of the others is missed */

bool transfer_fail(struct transfer *t, const char *fmt, ...)
{
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(&text, fmt, ap);
	va_end(ap);
	(void)snprintf(t->failure.text, sizeof t->failure.text, "%s", buf_str(&text));
	buf_deinit(&text);
	t->failure.code = API_INVALID_REPLY;
	return false;
}

bool transfer_has_failed_with(const struct transfer *t, enum js_error_id id)
{
	return t->failure.code == js_error_code(id);
}

void control_send(struct transfer *t, const char *subject, const char *verb)
{
	struct buf whole = { 0 };
	buf_printf(&whole, "%s.%s", subject, verb);
	nats_conn_publish(t->conn, buf_slice(&whole), SLICE_NULL, SLICE_NULL, SLICE_NULL);
	buf_deinit(&whole);
}

void transfer_keep_alive(struct transfer *t)
{
	if (json_object_size(t->controls) == 0 || clock_ns() - t->kept_alive_ns < KEEP_ALIVE_NS / 2) return;
	t->kept_alive_ns = clock_ns();
	for (void *at = json_object_iter(t->controls); at; at = json_object_iter_next(t->controls, at))
		control_send(t, json_object_iter_key(at), BACKUP_KEEP);
	(void)nats_conn_write(t->conn); /* the next wait reports a failure */
}

/* The server closes a connection that does not answer its PINGs. */
void transfer_on_wait(void *transfer)
{
	struct transfer *t = transfer;
	struct wire_op op;
	while (!t->conn->is_broken && nats_conn_next(t->conn, MILLIS(1), &op) == NATS_MSG) continue;
	transfer_keep_alive(t);
}

bool transfer_open(struct transfer *t, bool writes)
{
	bool is_open = location_open(&t->location, t->options, writes);
	t->location.on_wait = transfer_on_wait;
	t->location.wait_arg = t;
	return is_open;
}

json_t *transfer_request(struct transfer *t, json_t *body, const char *subject_fmt, ...)
{
	struct buf subject = { 0 };
	uint64_t until_ns = clock_ns() + PASSING_NS;
	json_t *reply;
	va_list ap;
	va_start(ap, subject_fmt);
	buf_vprintf(&subject, subject_fmt, ap);
	va_end(ap);
	while (!(reply = api_try(t->conn, t->options, json_incref(body), &t->failure, "%s", buf_str(&subject)))) {
		bool is_passing = t->failure.code == API_UNAVAILABLE ||
				  transfer_has_failed_with(t, JS_INSUFFICIENT_RESOURCES) ||
				  (t->failure.code == API_NO_REPLY && t->conn->has_timed_out);
		if (!is_passing || t->conn->is_broken || clock_ns() > until_ns) break;
		if (t->location.on_wait) t->location.on_wait(t->location.wait_arg);
		cluster_pause(t->conn);
	}
	json_decref(body);
	buf_deinit(&subject);
	return reply;
}

json_t *transfer_list(struct transfer *t, json_t *body, const char *subject, const char *key, json_t **last_page)
{
	json_t *items = json_array(), *seen = json_object(), *page = NULL;
	for (size_t offset = 0;;) {
		json_decref(page);
		json_field_set(body, "offset", json_integer((json_int_t)offset));
		page = transfer_request(t, json_incref(body), "%s", subject);
		json_t *list = json_object_get(page, key);
		size_t count = json_array_size(list);
		for (size_t i = 0; i < count; i++) {
			json_t *item = json_array_get(list, i);
			const char *name = json_is_string(item) ? json_string_value(item) : json_get_text(item, "name");
			if (!json_object_get(seen, name)) (void)json_array_append(items, item);
			json_field_set(seen, name, json_true());
		}
		if (count == 0 || offset + count >= (size_t)json_get_number(page, "total")) break;
		offset += count - size_min(count / 2, PAGE_OVERLAP);
	}
	if (!page) json_decref(items);
	if (last_page) *last_page = json_incref(page);
	bool is_whole = page != NULL;
	json_decref(page);
	json_decref(seen);
	json_decref(body);
	return is_whole ? items : NULL;
}

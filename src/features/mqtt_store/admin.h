/* SPDX-License-Identifier: Apache-2.0 */
/* admin — the requests THEBES.MQTT.…, on the leader of the store. The store's name in their subjects takes them there, and
 * reserves them for management users, who may subscribe to every topic.
 *
 * A request that reads payloads or writes records cannot be answered in one event. It becomes a job, which the leader
 * continues whenever it has read or committed something. */
#ifndef THEBES_MQTT_ADMIN_H
#define THEBES_MQTT_ADMIN_H

#include <jansson.h>

#include "leader.h"
#include "thebes/api_request.h"
#include "thebes/json_writer.h"

enum {
	MQTT_PAGE_ROWS_MAX = 1000,
	MQTT_PAGE_BYTES = 512 * 1024, /* a page ends with the row that exceeds it */
	MQTT_PREVIEW_BYTES = 128,     /* of a payload in a list */
};

/* ---- admin_page.c ---- */

struct mqtt_page {
	uint64_t offset, limit; /* as requested; a limit of 0 is the default */
	uint64_t total;
};
#define MQTT_PAGE_PARAMS(page)                                                                                         \
	{ "offset", JS_OFFSET, &(page).offset }, { "limit", JS_U64, &(page).limit }

/* The candidates for a page. Their keys are copied side by side, which spares the selection a cache miss for each comparison. */
struct mqtt_rows {
	struct buf keys, rows;
};
void mqtt_rows_add(struct mqtt_rows *r, struct slice key /* unique */, void *item /* borrowed */);
void mqtt_rows_deinit(struct mqtt_rows *r);

/* Brings offset and limit within their bounds. Returns the number of rows on the page. */
size_t mqtt_page_fit(struct mqtt_page *p, size_t total);
/* The same, and finds the page's rows in the order of the keys. */
size_t mqtt_page_sort(struct mqtt_page *p, struct mqtt_rows *r, uint64_t seed);
void *mqtt_page_item(const struct mqtt_page *p, const struct mqtt_rows *r, size_t index); /* after the sort */
void mqtt_page_print(struct buf *to, const struct mqtt_page *p);

/* ---- admin_job.c ---- */

/* Parses the body like api_body, and finds the leader, which is NULL if the account has no store. Returns false if the
 * request is refused. */
must_check bool mqtt_admin_begin(
	struct api_request *r, const struct js_param *params, size_t count, json_t **root, struct mqtt_leader **leader);

struct mqtt_plan {               /* limits a removal to what its dry run has counted */
	uint64_t last_id;        /* of a session or a message */
	uint64_t left_before_ms; /* not 0 */
};
void mqtt_plan_put(struct buf *fields, struct mqtt_plan plan);
/* Without a text, the plan has no limits. Returns false if the request is answered. */
must_check bool mqtt_plan_take(struct api_request *r, struct slice text, struct mqtt_plan *plan);

/* What a job has chosen at its start. A session may end meanwhile, so it is named by its number. */
struct mqtt_job_item {
	struct mqtt_message *message; /* shared (ref); may be NULL */
	uint64_t session;
	const char *state; /* of a delivery; NULL for a retained message */
	uint8_t qos;
};

struct mqtt_job {
	struct api_extension extension;
	struct list link;                 /* in leader.jobs */
	struct api_request *request;      /* owns the job */
	struct mqtt_leader *leader;       /* borrowed */
	bool (*step)(struct mqtt_job *j); /* returns true when `fields` is the answer */
	ARRAY(struct mqtt_job_item) selected;
	size_t done_count;
	struct buf fields;
	struct {
		uint64_t payload_bytes_max;
		bool is_list;
	} reading;
	struct {
		void (*remove)(struct mqtt_job *j, const struct mqtt_job_item *item);
		void (*print)(struct mqtt_job *j); /* appends the counts to `fields` */
		uint64_t batch;                    /* of the last step */
		uint64_t left_before_ms;           /* a session must have been offline since then; 0: any */
		uint64_t session_count, message_count;
	} removal;
};

/* Returns NULL if the request is refused. The first step follows the current event. */
struct mqtt_job *mqtt_job_new(struct api_request *r, struct mqtt_leader *l, bool (*step)(struct mqtt_job *j));
void mqtt_job_add(struct mqtt_job *j, struct mqtt_job_item item); /* takes a reference of its message */
bool mqtt_job_remove_items(struct mqtt_job *j);                   /* the step of a removal */

/* ---- admin_messages.c ---- */

/* The step that appends the messages to `fields`: as the array `messages`, or the only one as members. */
bool mqtt_job_print_messages(struct mqtt_job *j);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* Tries each kind of request that a tier needs, on a small object in the cluster's folder. */
#include "tier_internal.h"

#define CONTENT SLICE("a test of thebes tier\n")
enum { STEP_WRITE, STEP_READ, STEP_LIST, STEP_DELETE, STEP_COUNT };

void tier_test_cancel(struct tier_test *q)
{
	if (!list_is_linked(&q->link)) return;
	list_remove(&q->link);
	if (q->request) s3_cancel(q->request);
	io_timer_stop(q->tiers->io, &q->timer);
	buf_deinit(&q->account);
	buf_deinit(&q->name);
	buf_deinit(&q->folder);
}

void tier_tests_close(struct tiers *t)
{
	LIST_EACH_SAFE (at, &t->tests) tier_test_cancel(CONTAINER_OF(at, struct tier_test, link));
}

static void tier_test_end(struct tier_test *q, const char *why)
{
	static const char *const doing[] = { "writing", "reading", "listing", "deleting" };
	struct buf failure = { 0 };
	if (why) buf_printf(&failure, "%s: %s", doing[q->step], why);
	tier_test_cancel(q);
	q->done(q, why ? buf_str(&failure) : NULL);
	buf_deinit(&failure);
}

static void tier_test_answered(void *arg, const struct s3_result *r)
{
	struct tier_test *q = arg;
	q->request = NULL;
	if (q->step == STEP_WRITE) q->has_written_version = r->has_version;
	if (r->error != OK)
		tier_test_end(q, r->why);
	else if (q->step == STEP_READ && !slice_eq(r->body, CONTENT))
		tier_test_end(q, "the object is not what was written");
	else if (q->step == STEP_DELETE && q->has_written_version && r->has_version)
		tier_test_end(q, TIER_VERSIONING_PROBLEM);
	else if (++q->step == STEP_COUNT)
		tier_test_end(q, NULL);
	else
		io_timer_start(q->tiers->io, &q->timer, 0);
}

static void tier_test_request(struct io_timer *timer)
{
	struct tier_test *q = CONTAINER_OF(timer, struct tier_test, timer);
	const struct tier_place place = { q->account, q->name, q->folder };
	struct slice key = tier_place_prefix(&place);
	struct s3_bucket b;
	const char *why;
	enum err e = tier_bucket(q->tiers, &place, &b, &why);
	if (e == ERR_AGAIN)
		io_timer_start(q->tiers->io, timer, MILLIS(10));
	else if (e != OK)
		tier_test_end(q, why);
	else if (q->step == STEP_WRITE)
		q->request = s3_put(&b, key, "text/plain", CONTENT, tier_test_answered, q);
	else if (q->step == STEP_READ)
		q->request = s3_get(&b, &(struct s3_range) { .key = key, .bytes = CONTENT.n }, tier_test_answered, q);
	else if (q->step == STEP_LIST)
		q->request = s3_list(&b, &(struct s3_page) { .prefix = key, .keys_max = 1 }, tier_test_answered, q);
	else
		q->request = s3_delete(&b, key, tier_test_answered, q);
}

bool tier_test_start(struct tiers *t, const struct object *tier, struct tier_test *q)
{
	if (t->is_closed) return false;
	q->tiers = t;
	buf_append_slice(&q->account, tier->account);
	buf_append_slice(&q->name, tier->name);
	tier_cluster_folder_print(&q->folder, t, tier);
	buf_printf(&q->folder, "test-%08x", (uint32_t)io_random_u64(t->io));
	list_push_back(&t->tests, &q->link);
	q->timer.fire = tier_test_request;
	io_timer_start(t->io, &q->timer, 0);
	return true;
}

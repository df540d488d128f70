/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/api_queue.h"

#include "thebes/station_index.h"

/* Beyond this, a request runs at once, so that its charge slows the connection down. */
enum { QUEUED_REQUESTS_MAX = 4096 };
enum { QUEUED_BODY_BYTES_MAX = 1024 }; /* the same for a body that no client library sends */
enum { NS_PER_ROUTER_WORK = 100 };

static void api_queue_step(struct fair_step *step)
{
	struct api_account *a = CONTAINER_OF(step, struct api_account, queue.step);
	struct api_request *r = CONTAINER_OF(list_pop_front(&a->queue.requests), struct api_request, link_by_wait);
	ASSERT(a->queue.count > 0);
	if (--a->queue.count) fair_step_queue(stations_step_share(a->api->stations, a->account), step);

	a->queue.is_running = true;
	r->when_served(r);
	a->queue.is_running = false;
}

bool api_queue_admit(struct api_request *r, uint64_t work, api_handler *again)
{
	if (map_get(&r->api->by_account, r->account->name) != r->home) return true; /* closed during an earlier wait */

	struct api_queue *queue = &r->home->queue;
	struct step_share *share = stations_step_share(r->api->stations, r->account);
	r->account->router.stats.work += work / NS_PER_ROUTER_WORK;

	const bool can_wait = queue->count < QUEUED_REQUESTS_MAX && r->body.n <= QUEUED_BODY_BYTES_MAX;
	if (queue->is_running || !can_wait || work <= step_share_allowance(share)) {
		step_share_spend(share, work);
		return true;
	}

	r->session = NULL;
	r->when_served = again;
	list_push_back(&queue->requests, &r->link_by_wait);
	queue->count++;
	fair_step_queue(share, &queue->step);
	return false;
}

void api_queue_init(struct api_account *a)
{
	a->queue = (struct api_queue) { .step.run = api_queue_step };
	list_init(&a->queue.requests);
}

void api_queue_end(struct api_account *a)
{
	fair_step_cancel(&a->queue.step);
	for (; a->queue.count; a->queue.count--)
		api_drop(CONTAINER_OF(list_first(&a->queue.requests), struct api_request, link_by_wait));
}

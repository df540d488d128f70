/* SPDX-License-Identifier: Apache-2.0 */
/* An answer that is built over several turns is charged to the memory budget, like the output that it becomes. Requests
 * whose answers do not fit wait until earlier answers are sent (docs/internals/memory.md). */
#include "thebes/api_answer_memory.h"

#define WAIT_NS SECONDS(4) /* without progress; clients wait for five */
enum { ACCOUNT_WAITING_MAX = 1024, CHECK_INTERVAL_MS = 10 };

/* Half of the budget stays for messages. Only a single answer of each account may take more. */
static bool answer_fits_beside_others(const struct api_request *r, size_t bytes)
{
	const struct mem_quota *node = r->account->memory.parent;
	if (!node || node->limit_bytes == 0 || r->account->answer_bytes == r->memory.bytes) return true;
	return node->used_bytes + bytes <= mem_quota_used_bytes_max(node) / 2;
}

bool api_answer_charge(struct api_request *r, size_t bytes)
{
	if (bytes <= r->memory.bytes) return true;
	const size_t added_bytes = bytes - r->memory.bytes, copy_bytes = bytes; /* sending copies the answer */
	if (!answer_fits_beside_others(r, added_bytes + copy_bytes) ||
		!mem_quota_charge(&r->account->memory, added_bytes + copy_bytes))
		return false;

	mem_quota_release(&r->account->memory, copy_bytes);
	r->account->answer_bytes += added_bytes;
	r->memory.bytes = bytes;
	return true;
}

bool api_wait_charge(struct api_request *r, size_t bytes)
{
	const struct mem_quota *node = r->account->memory.parent;
	const uint64_t share_bytes = node && node->limit_bytes ? mem_quota_used_bytes_max(node) / 4 : UINT64_MAX;
	if (bytes <= r->memory.bytes) return true;
	if (r->account->answer_bytes + bytes > share_bytes) return false;
	return api_answer_charge(r, bytes);
}

void api_answer_release(struct api_request *r)
{
	if (r->memory.bytes == 0) return;
	ASSERT(r->account->answer_bytes >= r->memory.bytes);
	mem_quota_release(&r->account->memory, r->memory.bytes);
	r->account->answer_bytes -= r->memory.bytes;
	r->memory.bytes = 0;
}

static void answer_refuse(struct api_request *r)
{
	api_refuse(r, JS_INSUFFICIENT_RESOURCES,
		"the answer does not fit into the free part of memory_budget. Try again, or request less");
}

void api_answer_await(struct api_request *r, size_t bytes, api_handler *again)
{
	struct api *a = r->api;
	unsigned waiting_count = 0;
	api_answer_release(r);
	LIST_EACH (at, &a->awaiting_memory)
		waiting_count += CONTAINER_OF(at, struct api_request, link_by_wait)->account == r->account;
	if (a->closing || waiting_count >= ACCOUNT_WAITING_MAX) {
		answer_refuse(r);
		return;
	}

	r->session = NULL;
	r->memory.wanted_bytes = bytes;
	r->memory.again = again;
	r->wait_until_ns = io_now_ns(a->io) + WAIT_NS;
	list_push_back(&a->awaiting_memory, &r->link_by_wait);
	if (!io_timer_is_armed(&a->timer)) io_timer_start(a->io, &a->timer, MILLIS(CHECK_INTERVAL_MS));
}

void api_answers_resume(struct api *a)
{
	const uint64_t now_ns = io_now_ns(a->io);
	bool has_progress = false;
	LIST_EACH_SAFE (at, &a->awaiting_memory) {
		struct api_request *r = CONTAINER_OF(at, struct api_request, link_by_wait);
		if (has_progress) r->wait_until_ns = now_ns + WAIT_NS;
		if (map_get(&a->by_account, r->account->name) != r->home) {
			api_drop(r); /* a reload has closed the account */
		} else if (api_answer_charge(r, r->memory.wanted_bytes)) {
			has_progress = true;
			list_remove(&r->link_by_wait);
			r->memory.again(r);
		} else if (now_ns >= r->wait_until_ns) {
			answer_refuse(r);
		}
	}
	if (!list_is_empty(&a->awaiting_memory) && !io_timer_is_armed(&a->timer))
		io_timer_start(a->io, &a->timer, MILLIS(CHECK_INTERVAL_MS));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Applications poll the numbers of their jobs, and the whole information of a stream and its consumers costs ten times as
 * much. So with `thebes_only_jobs`, CONSUMER.LIST answers with the numbers alone, and STREAM.INFO with those that need no
 * permission for consumers. They equal those that part_job_counts_new derives from the whole answers. */
#include "jetstream_internal.h"

#include "thebes/consumer_status.h"
#include "thebes/dead_letters.h"
#include "thebes/job_report.h"
#include "thebes/station_requests.h"

struct group_sums {
	uint64_t jobs[JOB_GONE];
	uint64_t group_count, dead_letter_count;
};

/* Returns false if a number is not exact yet. */
static bool group_sums_add_all(struct group_sums *sums, const struct station *s)
{
	const struct sorted_array all = consumers_in_order(station_consumers(s));
	for (size_t i = 0; i < all.count; i++) {
		struct consumer *c = all.items[i];
		struct consumer_status status;
		if (!consumer_is_counted(c)) return false;
		consumer_counts(c, &status);
		if (!status.is_durable || consumer_name_is_guard(consumer_name(c))) continue;
		for (enum job_state state = 0; state < JOB_GONE; state++) sums->jobs[state] += status.jobs[state];
		sums->group_count++;
		sums->dead_letter_count += status.dead_letters;
	}
	return true;
}

static void job_counts_answer(struct api_request *r, bool may_see_groups)
{
	const struct station *s = api_station(r);
	struct group_sums sums = { 0 };
	struct stream_state state;
	struct buf b = { 0 };
	if (!s) return;
	stream_state(station_stream(s), &state);
	if (may_see_groups && (state.consumer_count > LIST_LIMIT || !group_sums_add_all(&sums, s))) {
		api_answer(r, NULL); /* the sender needs the whole list */
		return;
	}

	const uint64_t schedule_count = state.scheduled_count - state.delayed_count;
	const uint64_t dead = sums.jobs[JOB_DEAD] + dead_letters_state(stream_dead_letters(station_stream(s)))->count;
	sums.jobs[JOB_DELAYED] = state.delayed_count;
	sums.jobs[JOB_DEAD] = dead - u64_min(dead, sums.dead_letter_count);
	if (sums.group_count == 0) sums.jobs[JOB_WAITING] = state.msgs - u64_min(state.msgs, schedule_count);

	json_begin_object(&b, "jobs");
	for (enum job_state each = 0; each < JOB_GONE; each++)
		if (may_see_groups || state.consumer_count == 0 || each == JOB_DELAYED || each == JOB_DEAD)
			json_put_u64(&b, job_state_name(each), sums.jobs[each]);
	json_end_object(&b);
	api_later_partition_print(&b, r);
	api_answer(r, &b);
}

static void job_counts_synced(struct stream_req *q)
{
	job_counts_answer(CONTAINER_OF(q, struct api_request, stream_req), true);
}

void api_count_jobs_of_groups(struct api_request *r, struct station *s) { api_after_sync(r, s, job_counts_synced); }
void api_count_jobs_of_stream(struct api_request *r) { job_counts_answer(r, false); }

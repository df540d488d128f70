/* SPDX-License-Identifier: Apache-2.0 */
/* Retry delays: a delivery that fails, by a nak without a delay or by the end of its ack wait, is repeated only after the
 * delay for its count. The delays are a key of the consumer's metadata, and a station may have defaults.
 *
 * Messages that wait do not count towards max_ack_pending, or those of one outage would stop all others. */
#include "scheduling/scheduling.h"

#include "thebes/js_fields.h"
#include "thebes/js_settings.h"
#include "thebes/json.h"

enum { JITTER_DIVISOR = 5 }; /* up to a fifth of the delay is added */

/* ---- the setting ---- */

static bool retry_is_mentioned(const struct consumer_config *c)
{
	return c->metadata && strstr(c->metadata, "\"" RETRY_DELAY_KEY "\"");
}

/* Returns false if the value is invalid. Without the key there are no delays. */
static bool retry_read(const struct consumer_config *c, struct retry_delays *out)
{
	out->count = 0;
	if (!retry_is_mentioned(c)) return true;
	json_t *metadata = json_loads(c->metadata, 0, NULL);
	const bool is_valid = retry_delays_parse(json_slice(json_object_get(metadata, RETRY_DELAY_KEY)), out);
	json_decref(metadata);
	return is_valid;
}

static void retry_write(struct consumer_config *c, const struct retry_delays *delays)
{
	json_t *metadata = c->metadata ? json_loads(c->metadata, 0, NULL) : json_object();
	struct buf text = { 0 };
	retry_delays_print(&text, delays);
	(void)json_object_set_new(metadata, RETRY_DELAY_KEY, json_string(buf_str(&text)));
	mem_free(c->metadata);
	c->metadata = js_metadata_text(metadata);
	buf_deinit(&text);
	json_decref(metadata);
}

bool retry_config_check(const struct consumer_config *c, struct js_error *e)
{
	struct retry_delays delays;
	if (!retry_read(c, &delays))
		return js_error_set(e, JS_CONSUMER_CREATE, "metadata " RETRY_DELAY_KEY " must be " RETRY_DELAYS_FORM);
	return delays.count == 0 || c->ack_policy == ACK_EXPLICIT ||
	       js_error_set(e, JS_CONSUMER_CREATE, "metadata " RETRY_DELAY_KEY " requires ack policy explicit");
}

void retry_configure(struct consumer *c)
{
	struct retry_delays delays;
	const bool has_delays = retry_read(&c->config, &delays) && delays.count > 0;
	mem_free(c->retry_delays);
	c->retry_delays = has_delays && !c->config.annotation ? mem_dup(&delays, sizeof delays) : NULL;
}

/* Days are stored in hours, so a repeated request has to be converted before it is compared. */
static void retry_write_in_hours(struct consumer_config *c)
{
	struct retry_delays delays;
	if (!retry_read(c, &delays) || delays.count == 0) return;
	json_t *metadata = json_loads(c->metadata, 0, NULL);
	if (duration_has_days(json_slice(json_object_get(metadata, RETRY_DELAY_KEY)))) retry_write(c, &delays);
	json_decref(metadata);
}

/* Clients send max_deliver -1 if their program sets none, and send their request again at each start. So an existing
 * consumer keeps its values, also if the defaults or the values were changed since. A backoff is a schedule of its own. */
void retry_config_adapt(
	struct consumer_config *c, const struct consumers *consumers, const struct consumer *old, struct slice request)
{
	const struct stream_stages *station = &stream_config(consumers->stream)->stages;
	const bool has_defaults = station->default_max_deliveries || station->default_retry_delay.count;
	retry_write_in_hours(c);
	if (!has_defaults && !(old && old->retry_delays)) return;
	if (!c->durable || c->ack_policy != ACK_EXPLICIT || consumer_serves_source(c)) return;

	const int64_t max_deliver = old ? old->config.max_deliver : station->default_max_deliveries;
	if (c->max_deliver <= 0 && max_deliver > 0 && !js_settings_are_named(request, "max_deliver"))
		c->max_deliver = (int64_t)u64_max((uint64_t)max_deliver, c->backoff_count);
	const struct retry_delays *delays = old ? old->retry_delays : &station->default_retry_delay;
	if (!has_defaults || !delays || delays->count == 0 || retry_is_mentioned(c)) return;
	if (!old && c->backoff_count) return;
	if (!js_settings_are_named(request, RETRY_DELAY_KEY)) retry_write(c, delays);
}

/* ---- pending messages ---- */

uint64_t pending_retry_delay_ns(const struct pending *p)
{
	const struct consumer *c = p->consumer;
	if (!c->retry_delays || pending_is_on_last_delivery(p)) return 0;
	if (diag_fault(c->set->diag, FAULT_bug_retry_delay_ignored)) return 0;
	const uint64_t delay_ns =
		(uint64_t)c->retry_delays->ns[u64_min(u64_max(p->count, 1), c->retry_delays->count) - 1];
	return delay_ns + io_random_u64(c->set->io) % (delay_ns / JITTER_DIVISOR + 1);
}

int64_t pending_retry_ns(const struct pending *p)
{
	return p->phase == DELIVERY_FAILED && !pending_is_ending(p) && !pending_is_on_last_delivery(p) ? p->due_ns : 0;
}

uint64_t consumer_occupied_count(const struct consumer *c)
{
	return c->retry_delays ? c->leader.deadlines.count
			       : c->pending.map.count - c->pending.ending_count - c->leader.parked.count;
}

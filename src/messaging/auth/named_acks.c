/* SPDX-License-Identifier: Apache-2.0 */
/* The two spellings of an ack for a station by name. Only the station's own cluster and account know its partitions. So
 * anywhere else, an ack that only an entry for the name allows travels with the name, and they decide when it arrives:
 *
 *   $JS.ACK.jobs$2.workers.1.7.7.1700000000.0   <──>   $JS.ACK.jobs.workers.1.7.7.1700000000.0$2
 *
 * A plain stream and a station that is not by name take no such ack, so the entry gains nothing else. */
#include "thebes/auth_by_name.h"

#include "auth_internal.h"

#define ACK_PREFIX SLICE("$JS.ACK.")
#define FLOW_CONTROL_PREFIX SLICE("$JS.FC.")
enum { FLOW_CONTROL_TOKENS = 5, SHORT_ACK_TOKENS = 9, LONG_ACK_TOKENS = 11 };

/* Returns the token with this number, from 0; empty if there is none. */
static struct slice ack_token(struct slice subject, unsigned number)
{
	struct slice token = SLICE_NULL;
	size_t at = 0;
	for (unsigned i = 0; i <= number; i++)
		if (!subject_next(subject, &at, &token)) return SLICE_NULL;
	return token;
}

struct slice ack_short_stream(struct slice subject)
{
	const bool is_ack = slice_has_prefix(subject, ACK_PREFIX) || slice_has_prefix(subject, FLOW_CONTROL_PREFIX);
	return is_ack ? ack_token(subject, 2) : SLICE_NULL;
}

/* The long form has a domain and a cluster before the stream. */
bool ack_print_with_name(struct buf *to, struct slice subject)
{
	struct slice stream = ack_short_stream(subject);
	if (stream.n && slice_find(stream, '$') < 0 && subject_token_count(subject) >= LONG_ACK_TOKENS)
		stream = ack_token(subject, 4);
	const struct slice name = partition_station(stream);
	if (name.n == 0) return false;

	(void)subject_respelled(to, subject, stream, name, "");
	buf_append_slice(to, slice_from(stream, name.n));
	return true;
}

bool ack_print_with_partition(struct buf *to, struct slice subject)
{
	const size_t suffix_bytes = named_ack_suffix_bytes(subject);
	if (suffix_bytes == 0 || ack_short_stream(subject).n == 0) return false;
	const size_t count = subject_token_count(subject);
	const bool is_ack = slice_has_prefix(subject, ACK_PREFIX), is_long = is_ack && count == LONG_ACK_TOKENS;
	if (!is_long && count != (is_ack ? SHORT_ACK_TOKENS : FLOW_CONTROL_TOKENS)) return false;

	const struct slice name = ack_token(subject, is_long ? 4 : 2);
	const size_t name_end = (size_t)(name.p - subject.p) + name.n, end = subject.n - suffix_bytes;
	if (!token_is_station_name(name)) return false;
	buf_clear(to);
	buf_append_slice(to, slice_first(subject, name_end));
	buf_append_slice(to, slice_from(subject, end));
	buf_append_slice(to, slice_from(slice_first(subject, end), name_end));
	return true;
}

bool account_takes_named_ack(struct account *account, struct slice named)
{
	struct buf own = { 0 };
	const bool is_own = ack_print_with_partition(&own, named) &&
			    account_has_named_partition(account, ack_short_stream(buf_slice(&own)));
	buf_deinit(&own);
	return is_own || router_leads_to_station(&account->router, named);
}

bool auth_ack_needs_name(struct auth_session *s, struct slice subject, struct buf *named)
{
	struct permissions *p = s->permissions;
	return s->account && p && ack_print_with_name(named, subject) &&
	       permissions_allow_publish(p, buf_slice(named)) && !auth_denies_subject(s, subject) &&
	       router_leads_to_station(&s->account->router, buf_slice(named));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* problems — problems of JetStream for /healthz: streams that are missing or read-only, a damaged catalogue, a disk that hangs.
 * Readiness leaves out the problems that waiting cannot end, because they would keep clients from all other streams. */
#include <stdio.h>

#include "report.h"
#include "thebes/catalogue_search.h"

struct problem_search {
	const struct monitor_store *store;
	const struct auth *auth;
	const struct problem_scope *scope;
	problem_fn *each;
	void *to;
	bool has_account, has_stream, has_consumer; /* the scope names one */
};

static bool is_in_scope(struct problem_search *search, struct slice account, struct slice stream)
{
	const struct problem_scope *s = search->scope;
	if (s->account.n && !slice_eq(account, s->account)) return false;
	search->has_account = true;
	if (s->stream.n && !slice_eq(stream, s->stream)) return false;
	search->has_stream = true;
	return true;
}

static void report_stream(const struct problem_search *search, const struct catalogue_stream *row, const char *text)
{
	search->each(search->to,
		&(struct problem) {
			.kind = PROBLEM_STREAM, .account = row->account, .stream = row->name, .text = text });
}

/* Selects the rows that search_row has to look at. */
static bool row_is_suspect(void *arg, const struct catalogue_stream *row)
{
	struct problem_search *search = arg;
	if (!is_in_scope(search, row->account, row->name)) return false;
	const struct station *s = stations_find_any(search->store->stations, row->account, row->name);
	return !s || search->scope->consumer.n || stream_doubt(station_stream(s)) ||
	       (search->store->membership && membership_stream_problem(search->store->membership, row));
}

static bool search_row(void *arg, const struct catalogue_stream *row)
{
	struct problem_search *search = arg;
	char text[400];
	const struct station *s = stations_find_any(search->store->stations, row->account, row->name);
	const char *doubt = s ? stream_doubt(station_stream(s)) : NULL;
	struct membership *cluster = search->store->membership;
	if (cluster && !doubt) doubt = membership_stream_problem(cluster, row);
	if (s && search->scope->consumer.n)
		search->has_consumer = consumers_find(station_consumers(s), search->scope->consumer) != NULL;
	if (doubt) {
		report_stream(search, row, doubt);
	} else if (!s && !auth_account(search->auth, row->account)) {
		(void)snprintf(text, sizeof text,
			"stream %.*s is not served: its account %.*s is not in the server's configuration any more",
			SLICE_FMT(slice_first(row->name, 100)), SLICE_FMT(slice_first(row->account, 100)));
		report_stream(search, row, text);
	} else if (!s) {
		(void)snprintf(text, sizeof text, "stream %.*s is not served, the server's log says why",
			SLICE_FMT(slice_first(row->name, 200)));
		report_stream(search, row, text);
	}
	return true;
}

static bool row_is_catching_up(void *arg, const struct catalogue_stream *row)
{
	struct problem_search *search = arg;
	return is_in_scope(search, row->account, row->name) && auth_account(search->auth, row->account) &&
	       membership_stream_is_catching_up(search->store->membership, row);
}

static bool report_catching_up(void *arg, const struct catalogue_stream *row)
{
	struct problem_search *search = arg;
	report_stream(search, row, membership_stream_problem(search->store->membership, row));
	return true;
}

/* A single node has nothing to wait for. */
static void report_readiness(struct problem_search *search)
{
	struct membership *cluster = search->store->membership;
	if (!cluster) return;
	const char *problem = membership_problem(cluster);
	if (problem) search->each(search->to, &(struct problem) { .kind = PROBLEM_JETSTREAM, .text = problem });
	if (!search->scope->is_meta_only)
		catalogue_search(search->store->catalogue, row_is_catching_up, report_catching_up, search);

	/* It comes last, because the problem of a stream would be its cause. */
	const char *lag = "this node is catching up: it still lags behind the leader of a stream";
	if (!search->scope->is_meta_only && membership_still_lags(cluster))
		search->each(search->to, &(struct problem) { .kind = PROBLEM_JETSTREAM, .text = lag });
}

static void report_unknown(const struct problem_search *search)
{
	const struct problem_scope *s = search->scope;
	struct problem p = { .is_unknown = true, .account = s->account };
	char text[400];
	if (s->account.n && !search->has_account && !auth_account(search->auth, s->account)) {
		p.kind = PROBLEM_ACCOUNT;
		(void)snprintf(text, sizeof text, "JetStream account \"%.*s\" not found",
			SLICE_FMT(slice_first(s->account, 100)));
	} else if (s->stream.n && !search->has_stream) {
		p.kind = PROBLEM_STREAM;
		p.stream = s->stream;
		(void)snprintf(text, sizeof text, "JetStream stream \"%.*s\" not found on account \"%.*s\"",
			SLICE_FMT(slice_first(s->stream, 100)), SLICE_FMT(slice_first(s->account, 100)));
	} else if (s->consumer.n && !search->has_consumer) {
		p.kind = PROBLEM_CONSUMER;
		p.stream = s->stream;
		p.consumer = s->consumer;
		(void)snprintf(text, sizeof text,
			"JetStream consumer \"%.*s\" not found for stream \"%.*s\" on account \"%.*s\"",
			SLICE_FMT(slice_first(s->consumer, 100)), SLICE_FMT(slice_first(s->stream, 100)),
			SLICE_FMT(slice_first(s->account, 100)));
	} else {
		return;
	}
	p.text = text;
	search->each(search->to, &p);
}

void problems_each(const struct monitor *m, const struct problem_scope *scope, problem_fn *each, void *to)
{
	struct problem_search search = { &m->store, m->auth, scope, each, to, false, false, false };
	const char *hang = log_disk_hang(m->store.log);
	if (hang) each(to, &(struct problem) { .kind = PROBLEM_JETSTREAM, .text = hang });
	if (scope->is_readiness) {
		report_readiness(&search);
		return;
	}
	const char *doubt = catalogue_doubt(m->store.catalogue);
	if (!doubt && m->store.membership) doubt = membership_problem(m->store.membership);
	if (doubt) each(to, &(struct problem) { .kind = PROBLEM_JETSTREAM, .text = doubt });
	if (log_state_files(m->store.log) == 0)
		each(to, &(struct problem) { .kind = PROBLEM_JETSTREAM,
				 .text = "both files of the state store are damaged: back up the streams before you "
					 "restart the server" });
	if (scope->is_meta_only) return;
	catalogue_search(m->store.catalogue, row_is_suspect, search_row, &search);
	report_unknown(&search);
}

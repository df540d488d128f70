/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes, after a start, the streams whose restore was interrupted.
 *
 * A restore ends with a change of the row, and then of the stream's own configuration. Damage may take either change
 * away, so a row that is marked as restoring does not prove that its stream was never in service. */
#include "backup/restore.h"
#include "thebes/catalogue_loss.h"

enum verdict {
	VERDICT_INTERRUPTED, /* the stream is deleted */
	VERDICT_FINISHED,    /* the row gets the stream's configuration */
	VERDICT_UNKNOWN,     /* an operator decides */
};

struct unfinished { /* a row that is marked as restoring */
	struct list link;
	struct catalogue_req req;
	char *account, *stream; /* owned */
};

static void unfinished_free(struct catalogue_req *r)
{
	struct unfinished *u = CONTAINER_OF(r, struct unfinished, req);
	mem_free(u->account);
	mem_free(u->stream);
	mem_free(u);
}

struct unfinished_search {
	struct api *api;
	struct list found;
};

/* Each new leader of the catalogue tests all rows in one turn, so only those with the field's name are parsed. */
static bool row_is_restoring(const struct catalogue_stream *row)
{
	const struct slice field = SLICE("restoring");
	struct stream_config config;
	struct js_error e;
	if (row->config.n == 0 || !memmem(row->config.p, row->config.n, field.p, field.n)) return false;
	if (!stream_config_parse(&config, row->config, &e)) return false;
	bool is_restoring = config.is_restoring;
	stream_config_deinit(&config);
	return is_restoring;
}

static bool note_unfinished(void *arg, const struct catalogue_stream *row)
{
	struct unfinished_search *search = arg;
	if (!row_is_restoring(row)) return true;
	LIST_EACH (node, &jetstream_work_of_api(search->api)->restores) {
		const struct restore *w = CONTAINER_OF(node, struct restore, link);
		if (slice_eq_str(row->name, w->stream) && slice_eq(row->account, w->account->name)) return true;
	}
	struct unfinished *u = NEW(struct unfinished);
	*u = (struct unfinished) {
		.req = { .done = unfinished_free }, .account = api_text(row->account), .stream = api_text(row->name)
	};
	list_push_back(&search->found, &u->link);
	return true;
}

/* `stream` NULL: it is not open here. */
static enum verdict unfinished_judge(const struct api *a, const struct catalogue_stream *row, struct stream *stream)
{
	/* Another replica may lack a later configuration, and its limits would remove messages. */
	if (stream && !stream_config(stream)->is_restoring)
		return stream_is_leader(stream) ? VERDICT_FINISHED : VERDICT_UNKNOWN;
	if (!catalogue_row_may_be_old(a->catalogue, row)) return VERDICT_INTERRUPTED;
	/* A leader has applied its whole log. In a cluster, other replicas may have continued without this one. */
	return !a->membership && stream && stream_is_leader(stream) ? VERDICT_INTERRUPTED : VERDICT_UNKNOWN;
}

static void unfinished_repair_row(
	struct api *a, struct unfinished *u, const struct catalogue_stream *row, const struct stream_config *own)
{
	struct stream_config borrowed = *own;
	struct js_error why;
	if (a->membership) {
		const uint16_t placed = catalogue_placed_on(&row->placement);
		const struct place_request q = { .account = row->account, .config = own, .placed = placed };
		u->req.members = membership_place(a->membership, &q, &why);
		if (!u->req.members) u->req.members = placed;
	}
	borrowed.num_replicas = a->membership ? __builtin_popcount(u->req.members) : 1;
	diag_line(a->diag, DIAG_WARN,
		"the catalogue has lost the end of the restore of stream %s: the stream is kept, with its own "
		"configuration and num_replicas %d",
		u->stream, (int)borrowed.num_replicas);
	catalogue_stream_update(a->catalogue, row->account, &borrowed, &u->req);
}

static void unfinished_settle(struct api *a, struct unfinished *u)
{
	const struct slice account = slice_of_str(u->account), name = slice_of_str(u->stream);
	const struct catalogue_stream *row = catalogue_find(a->catalogue, account, name);
	ASSERT(row); /* no request is applied before it returns */
	const struct station *s = stations_find_any(a->stations, account, name);
	struct stream *stream = s && station_group(s) == row->group ? station_stream(s) : NULL;
	switch (unfinished_judge(a, row, stream)) {
	case VERDICT_INTERRUPTED:
		diag_line(a->diag, DIAG_WARN,
			"the restore of stream %s was not finished: the stream is deleted, restore it again",
			u->stream);
		catalogue_stream_delete(a->catalogue, account, name, &u->req);
		break;
	case VERDICT_FINISHED: unfinished_repair_row(a, u, row, stream_config(stream)); break;
	case VERDICT_UNKNOWN:
		diag_line(a->diag, DIAG_WARN,
			"the restore of stream %s may not have been finished: the stream is kept, and accepts no "
			"messages. To use or delete it, see docs/operate/recovery.md#a-stream-that-was-being-restored",
			u->stream);
		unfinished_free(&u->req);
		break;
	}
}

void api_delete_unfinished_restores(struct api *a)
{
	struct unfinished_search search = { .api = a };
	list_init(&search.found);
	catalogue_each(a->catalogue, note_unfinished, &search);
	for (struct list *node; (node = list_pop_front(&search.found)) != NULL;)
		unfinished_settle(a, CONTAINER_OF(node, struct unfinished, link));
}

struct station *api_station_or_kept(struct api_request *r)
{
	const struct slice name = slice_of_str(r->stream);
	const struct catalogue_stream *row = catalogue_find(r->api->catalogue, r->account->name, name);
	struct station *s = stations_find_any(r->api->stations, r->account->name, name);
	bool is_kept = s && row && catalogue_row_may_be_old(r->api->catalogue, row) && row_is_restoring(row);
	return is_kept ? s : api_station(r);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The download of an object: one chunk at a time, as fast as the client reads. The last chunk is sent only if size and
 * digest are those of the description, so a client that gets the end of the body has the whole object. */
#include "object.h"

struct download {
	struct object_call object;
	uint64_t next_seq, bytes;
	struct buf chunk; /* read, and not yet written */
	bool has_begun, has_followed_link;
};

static void download_deinit(void *state)
{
	struct download *d = state;
	buf_deinit(&d->chunk);
	object_deinit(&d->object);
}

static uint64_t download_size(const struct download *d)
{
	return (uint64_t)json_get_number(d->object.description, "size");
}

static bool download_is_intact(struct download *d)
{
	struct buf digest = { 0 };
	object_digest_print(&d->object, &digest);
	struct slice stored = slice_of_str(json_get_text(d->object.description, "digest"));
	/* Some clients leave out the padding. */
	bool is_same = slice_has_prefix(buf_slice(&digest), stored) && stored.n + 1 >= digest.n;
	buf_deinit(&digest);
	return d->bytes == download_size(d) && (is_same || stored.n == 0);
}

static store_read_fn download_read_done;

static void download_write(struct web_call *c)
{
	struct download *d = c->state;
	if (!d->has_begun) web_download_begin(c, slice_of_str(web_text(c, "name")));
	d->has_begun = true;
	if (web_has_ended(c)) return;
	if (!web_write(c, buf_slice(&d->chunk)))
		web_when_room(c, download_write);
	else if (d->bytes < download_size(d))
		store_read(&d->object.store, STORE_FROM_SEQ, d->next_seq, download_read_done);
	else
		web_stream_end(c);
}

static void download_read_done(struct web_call *c, const struct store_msg *m)
{
	struct download *d = c->state;
	if (m) {
		object_digest_add(&d->object, m->payload);
		d->bytes += m->payload.n;
		d->next_seq = m->seq + 1;
		buf_clear(&d->chunk);
		buf_append_slice(&d->chunk, m->payload);
	}
	if (m && (d->bytes < download_size(d) || download_is_intact(d)))
		download_write(c);
	else
		web_fail(c, 409,
			"the chunks of the object %s are not those of its description: it is being replaced, or a part "
			"has expired",
			buf_str(&d->object.name));
}

static void download_found(struct web_call *c);

static void download_follow_link(struct download *d)
{
	struct object_call *o = &d->object;
	const char *name = json_get_text(o->description, "options.link.name");
	struct slice store = slice_of_str(json_get_text(o->description, "options.link.bucket"));
	if (d->has_followed_link || !name[0] || !store_set_name(&o->store, store)) {
		web_fail(o->store.call, 409, "%s is a link that leads to no object", buf_str(&o->name));
		return;
	}
	d->has_followed_link = true;
	buf_clear(&o->name);
	buf_append_str(&o->name, name);
	object_find_description(o, download_found);
}

static void download_found(struct web_call *c)
{
	struct download *d = c->state;
	struct object_call *o = &d->object;
	if (object_fail_missing(o)) return;
	if (json_get_text(o->description, "options.link.bucket")[0])
		download_follow_link(d);
	else if (download_size(d) == 0)
		download_write(c);
	else if (object_chunk_subject(o, o->description))
		store_read(&o->store, STORE_FROM_SEQ, 1, download_read_done);
	else
		download_read_done(c, NULL);
}

void rest_object_download(struct web_call *c)
{
	struct download *d = object_open(c, sizeof *d, download_deinit);
	if (d) object_find_description(&d->object, download_found);
}

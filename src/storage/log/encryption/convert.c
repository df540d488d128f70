/* SPDX-License-Identifier: Apache-2.0 */
/* convert — files are copied byte for byte, with any damage. The state store is written anew, which changes its sum. So it
 * gets the next checkpoint's number, and the first start records that checkpoint as it does after a crash (S13). */
#include "encryption/encryption.h"
#include "recovery/recover.h"
#include "thebes/log_encrypt.h"

enum { COPY_BYTES = 1 << 20, COMMIT_BYTES = 8 << 20 };

struct conversion {
	struct log *log;               /* borrowed */
	struct encryption *encryption; /* owned: that of the copy */
	struct buf *what;              /* borrowed */
	enum err result;
	struct buf from, to; /* the current paths */
	struct buf piece;
	struct state *states[STATE_FILES]; /* owned */
	struct state_change change;
	struct state_batch batch;
};

/* Keeps the first error. Returns true while there is none. */
static bool conversion_note(struct conversion *c, enum err e)
{
	if (c->result == OK && e != OK) {
		c->result = e;
		buf_printf(c->what, "%s cannot be copied to %s: %s", buf_str(&c->from), buf_str(&c->to), err_text(e));
	}
	return c->result == OK;
}

static void conversion_set_paths(struct conversion *c, const char *from, const char *to)
{
	buf_clear(&c->from);
	buf_clear(&c->to);
	buf_append_str(&c->from, from);
	buf_append_str(&c->to, to);
}

static void conversion_enter(struct conversion *c, const char *name)
{
	buf_printf(&c->from, "/%s", name);
	buf_printf(&c->to, "/%s", name);
}

/* ---- files ---- */

/* Returns the file's name in the store; "" for a file of the side directory. */
static const char *conversion_name(struct conversion *c)
{
	const struct slice dir = slice_of_str(c->encryption->dir);
	const char *path = buf_str(&c->to);
	return slice_has_prefix(buf_slice(&c->to), dir) && path[dir.n] == '/' ? path + dir.n + 1 : "";
}

static enum err conversion_copy_bytes(struct conversion *c, struct io_file *from, struct io_file *to)
{
	struct cipher_xts_key key;
	enum cipher_layout layout;
	bool has_blocks = encryption_of_file(&c->encryption->key, conversion_name(c), &key, &layout) &&
			  layout == CIPHER_LAYOUT_BLOCKS;
	uint8_t *p = buf_reserve(&c->piece, COPY_BYTES);
	uint64_t size = 0;
	enum err e = io_file_size(from, &size);
	if (e == OK && has_blocks && size) e = io_file_allocate(to, 0, size);
	for (uint64_t at = 0; e == OK && at < size; at += COPY_BYTES) {
		size_t got = 0;
		e = io_file_read(from, at, p, COPY_BYTES, &got);
		const struct slice bytes = slice_of(p, has_blocks ? round_up(got, CIPHER_BLOCK_BYTES) : got);
		memset(p + got, 0, bytes.n - got);
		if (e == OK && !(has_blocks && slice_is_zero(bytes))) e = io_file_write(to, at, &bytes, 1);
	}
	return e == OK ? io_file_sync(to) : e;
}

static enum err conversion_copy_file(struct conversion *c)
{
	struct io *io = c->log->io;
	struct io_file *from = NULL, *to = NULL;
	const struct slice name = slice_of_str(conversion_name(c));
	if (slice_has_prefix(name, SLICE("identity.")) || slice_has_prefix(name, SLICE(JOURNAL_PLACE_FILE))) return OK;
	for (unsigned i = 0; i < STATE_FILES; i++)
		if (slice_has_prefix(name, slice_of_str(state_file_names[i]))) return OK;
	enum err e = io_file_open(io, buf_str(&c->from), IO_OPEN_READ, &from);
	if (e == OK)
		e = encryption_open_file(
			&c->encryption->layer, io, buf_str(&c->to), IO_OPEN_WRITE | IO_OPEN_CREATE, &to);
	if (e == OK) e = conversion_copy_bytes(c, from, to);
	io_file_close(from);
	io_file_close(to);
	return e;
}

static void conversion_note_name(void *arg, const char *name, bool is_dir)
{
	(void)is_dir; /* false for a link to a directory, such as a journal on another disk */
	if (strcmp(name, "lost+found") != 0) buf_append(arg, name, strlen(name) + 1);
}

/* Copies a file, or a directory with its content. */
static void conversion_copy_tree(struct conversion *c)
{
	struct io *io = c->log->io;
	struct buf names = { 0 };
	const size_t from_bytes = c->from.n, to_bytes = c->to.n;
	enum err e = io_dir_list(io, buf_str(&c->from), conversion_note_name, &names);
	if (e != OK) {
		(void)conversion_note(c, conversion_copy_file(c));
	} else if (conversion_note(c, ok_if(io_dir_make(io, buf_str(&c->to)), ERR_EXISTS))) {
		for (size_t at = 0; c->result == OK && at < names.n; at += strlen((char *)names.p + at) + 1) {
			conversion_enter(c, (char *)names.p + at);
			conversion_copy_tree(c);
			c->from.n = from_bytes;
			c->to.n = to_bytes;
		}
		(void)conversion_note(c, io_dir_sync(io, buf_str(&c->to)));
	}
	buf_deinit(&names);
}

/* ---- the state store ---- */

static bool conversion_commit(struct conversion *c)
{
	struct state_batch sealed = { 0 };
	unsigned count = c->change.group ? 1 : 0;
	c->change.batch = buf_slice(&c->batch.ops);
	encryption_seal_changes(c->encryption, &c->change, count, &sealed);
	for (unsigned i = 0; c->result == OK && i < STATE_FILES; i++) {
		struct state_head head = { .checkpoint = c->log->checkpoints.stored_checkpoint + 1 };
		(void)conversion_note(c, c->states[i]->ops->commit(c->states[i], &c->change, count, &head));
	}
	state_batch_deinit(&sealed);
	state_batch_deinit(&c->batch);
	return c->result == OK;
}

static bool conversion_on_value(void *arg, struct slice key, struct slice value)
{
	struct conversion *c = arg;
	state_batch_put(&c->batch, key, value);
	return c->batch.ops.n < COMMIT_BYTES || conversion_commit(c);
}

static bool conversion_on_group(void *arg, uint64_t group, struct slice meta)
{
	struct conversion *c = arg;
	c->change = (struct state_change) { .group = group, .meta = meta };
	enum err e = state_group_each(log_state(c->log), group, SLICE_NULL, SLICE_NULL, conversion_on_value, c);
	return conversion_note(c, e) && conversion_commit(c);
}

static void conversion_copy_state(struct conversion *c)
{
	const struct log *l = c->log;
	const struct state_ops *ops = l->options.state;
	for (unsigned i = 0; c->result == OK && i < STATE_FILES; i++) {
		conversion_set_paths(c, l->options.dir, c->encryption->dir);
		conversion_enter(c, state_file_names[i]);
		(void)conversion_note(c, ops->open(l->io, buf_str(&c->to), &c->states[i]));
	}
	if (l->checkpoints.stored_checkpoint && conversion_commit(c))
		(void)conversion_note(c, ops->groups(l->state, conversion_on_group, c));
	for (unsigned i = 0; i < STATE_FILES; i++)
		if (c->states[i]) ops->close(c->states[i]);
	state_batch_deinit(&c->batch);
}

enum err log_encrypt(struct log *l, const struct log_options *to, struct buf *what)
{
	ASSERT(!l->is_started && to->key && (l->options.side_dir || !to->side_dir));
	if (l->journal.is_stalled || l->checkpoints.stored_checkpoint != l->checkpoints.recorded.checkpoint) {
		buf_printf(what,
			"the store %s has not recovered from damage or a full disk: let a server run on it first",
			l->options.dir);
		return ERR_BUSY;
	}
	struct identity identity = l->identity;
	identity.has_journal_apart = false;
	struct conversion c = { .log = l, .encryption = encryption_create(l->io, to, &identity), .what = what };
	conversion_set_paths(&c, l->options.dir, to->dir);
	conversion_copy_tree(&c);
	if (c.result == OK && l->place.is_apart) {
		conversion_set_paths(&c, l->place.root, to->dir);
		conversion_enter(&c, JOURNAL_FOLDER);
		conversion_copy_tree(&c);
	}
	if (c.result == OK && to->side_dir) {
		conversion_set_paths(&c, l->options.side_dir, to->side_dir);
		conversion_copy_tree(&c);
	}
	conversion_copy_state(&c);
	conversion_set_paths(&c, l->options.dir, to->dir);
	if (c.result == OK && conversion_note(&c, io_dir_sync(l->io, to->dir)))
		(void)conversion_note(&c, identity_store(l->io, to->dir, &identity));
	encryption_free(c.encryption);
	buf_deinit(&c.from);
	buf_deinit(&c.to);
	buf_deinit(&c.piece);
	return c.result;
}

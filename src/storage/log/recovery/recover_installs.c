/* SPDX-License-Identifier: Apache-2.0 */
/* recover_installs — finishes installs that a crash interrupted after their commit point (S19). */
#include "checkpoint/relocation.h"
#include "recovery/recover.h"

struct move {
	struct state_change *changes; /* owned array; it refers to metas and files */
	struct buf *metas;            /* owned array */
	struct batch_file *files;     /* owned array */
	struct log_group **groups;    /* owned array */
	unsigned count;
};

static enum err move_read(struct recovery *s, struct move *m, struct log_group *g)
{
	struct segment_place place;
	log_group_place(g, &place);
	unsigned i = m->count++;
	m->groups[i] = g;
	enum err e = install_scan_state(s->io, &place, g->installed_state_bytes, g->installed_state_crc, &m->files[i]);
	struct group_meta meta;
	checkpoints_meta(g, &meta);
	if (e == ERR_CORRUPT || segment_is_lost(e)) {
		log_group_set_in_doubt(g, DOUBT_STATE, 1, "the state that came with an install is damaged");
		group_meta_lose_state(&meta);
		g->state_index = g->state_term = g->conf_index = 0;
		buf_clear(&g->conf);
		e = OK;
	}
	group_meta_encode(&meta, &m->metas[i]);
	group_meta_deinit(&meta);
	m->changes[i] = (struct state_change) {
		.group = g->id,
		.drop = true,
		.meta = buf_slice(&m->metas[i]),
		.source = batch_file_source(&m->files[i], s->io, s->log->encryption, g->id),
	};
	return e;
}

static enum err move_commit(struct recovery *s, struct move *m)
{
	struct log *l = s->log;
	struct checkpoints *t = &l->checkpoints;
	struct state_head head = { .checkpoint = t->checkpoint_next };
	enum err e = l->options.state->commit(l->state, m->changes, m->count, &head);
	for (unsigned i = 0; e == ERR_CANCELLED && i < m->count; i++)
		if (m->files[i].error != OK) e = m->files[i].error;
	if (e != OK) return e;
	struct checkpoint_record next = {
		.checkpoint = head.checkpoint,
		.sum = head.sum,
		.checkpoint_before = t->stored_checkpoint,
		.sum_before = t->stored_sum,
		.use = t->checkpointed_use,
		.use_before = u64_max(t->recorded.use_before, checkpoints_left_use(l, t->checkpointed_use)),
	};
	for (unsigned i = 0; i < m->count; i++) {
		m->groups[i]->is_installed = false;
		checkpoints_unlink_later_state(l, m->groups[i], head.checkpoint);
		m->groups[i]->is_stored = true;
		if (m->groups[i]->doubt && !(m->groups[i]->doubt & DOUBT_RECORDED))
			log_group_record_doubt(m->groups[i]);
	}
	t->stored_checkpoint = head.checkpoint;
	t->stored_sum = head.sum;
	t->checkpoint_next++;
	checkpoints_record(l, &next);
	return recover_write(l);
}

enum err recover_installs(struct recovery *s)
{
	struct log *l = s->log;
	unsigned count = 0;
	for (uint32_t i = 0; i < l->groups_count; i++) count += l->groups[i]->is_installed;
	if (count == 0) return OK;
	struct move m = {
		.changes = mem_zalloc(count * sizeof *m.changes),
		.metas = mem_zalloc(count * sizeof *m.metas),
		.files = mem_zalloc(count * sizeof *m.files),
		.groups = mem_zalloc(count * sizeof(struct log_group *)),
	};
	enum err e = OK;
	for (uint32_t i = 0; e == OK && i < l->groups_count; i++)
		if (l->groups[i]->is_installed) e = move_read(s, &m, l->groups[i]);
	if (e == OK) e = move_commit(s, &m);
	for (unsigned i = 0; i < count; i++) {
		buf_deinit(&m.metas[i]);
		batch_file_deinit(&m.files[i]);
	}
	mem_free(m.changes);
	mem_free(m.metas);
	mem_free(m.files);
	mem_free(m.groups);
	return recovery_fail(s, e, "an install cannot be finished: %s", err_text(e));
}

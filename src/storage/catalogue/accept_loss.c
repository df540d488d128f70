/* SPDX-License-Identifier: Apache-2.0 */
/* An operator accepts the loss of damaged entries of the catalogue (S24).
 *
 * If that fails, the group loads the stored state again and applies the entries behind it, over several turns. They go
 * to a second catalogue that nobody watches or reads. Otherwise an old deletion would remove the stream that has the
 * name now, and removed users and objects would exist again for a moment. */
#include "catalogue_internal.h"

#define EXCHANGE(type, field)                                                                                          \
	do {                                                                                                           \
		type kept = catalogue->field;                                                                          \
		catalogue->field = reloaded->field;                                                                    \
		reloaded->field = kept;                                                                                \
	} while (0)

static void catalogue_exchange_state(struct catalogue *catalogue, struct catalogue *reloaded)
{
	EXCHANGE(struct map, rows);
	EXCHANGE(struct sorted_array, order);
	EXCHANGE(struct schema_table *, schemas);
	EXCHANGE(struct user_table *, users);
	EXCHANGE(struct object_table *, objects.table);
	EXCHANGE(typeof(catalogue->deleted_groups), deleted_groups);
	catalogue->deleted_captured = 0;
	catalogue->members = reloaded->members;
	catalogue->index = reloaded->index;
	catalogue->next_group = reloaded->next_group;
	catalogue->hash = reloaded->hash;
	catalogue->lost_rows = reloaded->lost_rows;
	catalogue->has_left = reloaded->has_left;
	catalogue->users_revision++;
	object_tables_compare(reloaded->objects.table, catalogue->objects.table, &catalogue->objects.watches);
}

static void catalogue_loss_done(struct group_accept_loss *own)
{
	struct catalogue *catalogue = CONTAINER_OF(own, struct catalogue, loss.own);
	struct catalogue_loss *loss = &catalogue->loss;
	struct group_accept_loss *request = loss->request;
	/* If entries could not be read again, the present state stays. No checkpoint stores it then. */
	bool is_restored = loss->reloaded && loss->reloaded->index >= loss->index_before && !catalogue->closed;
	if (is_restored) catalogue_exchange_state(catalogue, loss->reloaded);
	if (is_restored || own->result == OK) loss->index_before = 0;
	catalogue_free(loss->reloaded);
	loss->reloaded = NULL;
	loss->request = NULL;
	catalogue->serving = !catalogue->closed;
	own->done = request->done;
	*request = *own;
	request->done(request);
}

enum err catalogue_accept_loss(struct catalogue *catalogue, struct group_accept_loss *a)
{
	struct catalogue_loss *loss = &catalogue->loss;
	if (loss->request) return ERR_BUSY;
	loss->own = (struct group_accept_loss) { .done = catalogue_loss_done };
	loss->request = a;
	if (!loss->index_before) loss->index_before = catalogue->index;
	enum err e = group_accept_loss(catalogue->group, &loss->own);
	if (e != OK) loss->request = NULL;
	return e;
}

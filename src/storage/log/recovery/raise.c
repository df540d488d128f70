/* SPDX-License-Identifier: Apache-2.0 */
/* raise — brings the store of an earlier version to LOG_FORMAT_LEVEL_MIN when it is opened, so that no other code has
 * to ask for a lower level (docs/internals/decisions/0006-format-levels.md).
 *
 * Only the identity changes, because the decoders read the records of all levels. It changes in one write of each copy,
 * before anything of the new level is stored. So after a crash the store is either raised, and older versions refuse it,
 * or it is as they left it. */
#include "recovery/recover.h"

#include "thebes/base/release.h"
#include "thebes/log_past.h"

enum { OLD_KEYS_LEVEL = 5 }; /* the only one at which sinks sent the idempotency keys of thebes/old_keys.h */

static bool identity_has_cluster(const struct identity *i)
{
	return !slice_is_zero(slice_of(i->id.cluster_uuid, sizeof i->id.cluster_uuid));
}

enum log_origin log_origin(struct io *io, const char *dir)
{
	struct identity i;
	int stale;
	const enum err e = identity_find(io, dir, &i, &stale);
	if (e != OK) return e == ERR_NOT_FOUND ? LOG_ORIGIN_NEW : LOG_ORIGIN_SETTLED;
	if (i.id.format_level < LOG_FORMAT_LEVEL_MIN) return LOG_ORIGIN_OLD;
	return identity_has_cluster(&i) ? LOG_ORIGIN_SETTLED : LOG_ORIGIN_NEW;
}

enum err raise_check(struct recovery *s)
{
	const struct identity *i = &s->log->identity;
	if (i->id.format_level >= LOG_FORMAT_LEVEL_MIN || !identity_has_cluster(i) || s->log->options.may_raise_member)
		return OK;
	return recovery_fail(s, ERR_INVALID,
		"belongs to a member of a cluster, and has the format level %u of an earlier version. Nothing was "
		"changed. First start the server once with its cluster block, which raises the level",
		i->id.format_level);
}

enum err raise_store(struct recovery *s)
{
	struct log *l = s->log;
	struct identity *i = &l->identity;
	const unsigned level = i->id.format_level;
	if (level >= LOG_FORMAT_LEVEL_MIN) return OK;

	i->counter++;
	i->id.format_level = LOG_FORMAT_LEVEL_MIN;
	i->has_left_level_5 |= level == OLD_KEYS_LEVEL;
	if (l->encryption && !i->key_rounds) identity_wrap_key(i, s->io, l->options.key, &l->encryption->key);

	const enum err e = identity_store(s->io, s->dir, i);
	if (e == OK)
		diag_line(l->diag, DIAG_INFO,
			"log store %s: format level %u becomes %u; versions before " THEBES_OLDEST_VERSION
			" cannot open it any more",
			s->dir, level, LOG_FORMAT_LEVEL_MIN);
	return recovery_fail(s, e, "the identity cannot be written: %s", err_text(e));
}

bool log_has_left_level_5(const struct log *l) { return l->identity.has_left_level_5; }

/* SPDX-License-Identifier: Apache-2.0 */
/* slot_summary — the file journal/current. It contains the number of the newest use of the journal and the groups that have
 * records in this use.
 *
 * If the file of the newest slot is missing, only the summary shows which groups had records in it. The summary is durable
 * before a group's first record in a use is acknowledged. The loss of the newest slot therefore affects only the groups
 * in the summary. The loss of a slot that was not begun yet, or is not needed any more, has no consequences.
 *
 * A slot summary that cannot be read is ignored. The next block writes a new one. */
#include "journal/journal.h"
#include "thebes/io_access.h"

enum { SUMMARY_HEAD_BYTES = 24, SUMMARY_AT_CRC = 20, SUMMARY_ALL = 1 };
#define SUMMARY_MAGIC ((uint32_t)0x4b52414d) /* "MARK" */
static_assert(SUMMARY_HEAD_BYTES + 8 * SUMMARY_GROUPS_MAX <= SUMMARY_BYTES, "one sector holds it");

/* Returns the checksum of a slot summary, without the field of the checksum. It is seeded with the secret of the store, so that
 * the summary of another store is not accepted. */
static uint32_t summary_crc(const struct block_key *key, const uint8_t *p)
{
	uint32_t crc = crc32c(0, key->secret, sizeof key->secret);
	return crc32c(crc32c(crc, p, SUMMARY_AT_CRC), p + SUMMARY_HEAD_BYTES, SUMMARY_BYTES - SUMMARY_HEAD_BYTES);
}

void summary_encode(const struct block_key *key, const struct summary *m, uint8_t out[SUMMARY_BYTES])
{
	memset(out, 0, SUMMARY_BYTES);
	le32_put(out, SUMMARY_MAGIC);
	le32_put(out + 4, m->is_all ? SUMMARY_ALL : 0);
	le64_put(out + 8, m->use);
	le32_put(out + 16, m->count);
	for (uint32_t i = 0; i < m->count; i++) le64_put(out + SUMMARY_HEAD_BYTES + 8 * (size_t)i, m->ids[i]);
	le32_put(out + SUMMARY_AT_CRC, summary_crc(key, out));
}

enum err summary_read(const struct block_key *key, struct io_file *f, struct summary *out)
{
	uint8_t in[SUMMARY_BYTES];
	size_t got = 0;
	*out = (struct summary) { 0 };
	enum err e = io_file_read(f, 0, in, sizeof in, &got);
	if (e == ERR_CRASHED || io_is_obstacle(e)) return e;
	if (e != OK || got < sizeof in || le32_get(in) != SUMMARY_MAGIC) return OK;
	uint32_t count = le32_get(in + 16);
	if (le32_get(in + SUMMARY_AT_CRC) != summary_crc(key, in) || count > SUMMARY_GROUPS_MAX) return OK;
	out->use = le64_get(in + 8);
	out->is_all = le32_get(in + 4) != 0;
	out->count = count;
	for (uint32_t i = 0; i < count; i++) out->ids[i] = le64_get(in + SUMMARY_HEAD_BYTES + 8 * (size_t)i);
	return OK;
}

/* Adds a group to the summary. Returns true if this changes the summary. */
static bool summary_add(struct summary *m, uint64_t id)
{
	for (uint32_t i = 0; i < m->count; i++)
		if (m->ids[i] == id) return false;
	if (m->is_all) return false;
	if (m->count == SUMMARY_GROUPS_MAX)
		m->is_all = true;
	else
		m->ids[m->count++] = id;
	return true;
}

bool summary_take(struct summary *m, const struct block *b)
{
	bool is_new = m->use != b->use || m->is_stale;
	if (m->use != b->use) *m = (struct summary) { .use = b->use };
	m->is_stale = false;
	for (uint32_t i = 0; i < b->touched_count; i++) {
		struct log_group *g = b->touched[i];
		if (g && g->marked_use == b->use) continue;
		if (g) g->marked_use = b->use;
		is_new |= summary_add(m, b->touched_ids[i]);
	}
	return is_new;
}

void summary_resume(struct summary *m, const struct summary *found, const struct journal *j)
{
	*m = *found;
	if (found->use == j->use || j->next_at == 0) return;
	/* The groups that already have records in this use are unknown, so the summary stands for all groups. */
	*m = (struct summary) { .use = j->use, .is_all = true, .is_stale = true };
}

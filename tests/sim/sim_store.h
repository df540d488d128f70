/* SPDX-License-Identifier: Apache-2.0 */
/* sim_store — one seed in five encrypts its stores. The simulators look into them with these functions. */
#ifndef THEBES_TESTS_SIM_STORE_H
#define THEBES_TESTS_SIM_STORE_H

#include "sim/sim.h"

/* Both have CIPHER_TEXT_BYTES_STRONG bytes without blanks, because below format level 7 a shorter key makes each start slow. */
#define SIM_STORE_KEY "the-key-of-every-simulated-store"
#define SIM_STORE_OTHER_KEY "another-key-for-a-simulated-store"

/* One seed in four of log_sim has the journal of its store "/store" in this directory. */
#define SIM_JOURNAL_DIR "/fast"

static inline bool sim_store_has_key(struct sim *s, const char *planted_bug)
{
	return !planted_bug && sim_seed(s) % 5 == 2;
}
static inline const char *sim_store_key_setting(struct sim *s, const char *planted_bug)
{
	return sim_store_has_key(s, planted_bug) ? ", key: \"" SIM_STORE_KEY "\"" : "";
}
/* Does what sim_disk_read does, and decrypts the journal, the files of groups and damaged entries. */
must_check enum err sim_store_read(
	struct sim_node *n, const char *path, uint64_t at, void *p, size_t size, bool from_device, size_t *got);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* log_keep — lets an install keep the segments that the group already has (S30). Their files stay in the directory of their
 * generation, so they need neither space nor writes. Part of the module log. */
#ifndef THEBES_LOG_KEEP_H
#define THEBES_LOG_KEEP_H

#include "thebes/log.h"

/* Begins to keep the entries up to the applied index, which the caller knows to be of the installed history. Call it before any
 * other request of the install. Returns false if too little can be kept; `r` is not used then. Otherwise `r` completes like
 * the other requests, after a checkpoint. The commit fails with ERR_AGAIN if the kept entries are in doubt by then. */
must_check bool log_install_keep(struct log_install *i, struct log_install_req *r);

/* The last entry that an install keeps, and the last sequence up to it. Only later entries may be added. */
struct log_kept {
	uint64_t index, seq; /* index 0: nothing is kept */
};
struct log_kept log_install_kept(const struct log_install *i);

#endif

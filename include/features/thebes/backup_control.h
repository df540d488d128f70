/* SPDX-License-Identifier: Apache-2.0 */
/* backup_control — how `thebes backup` steers a hold or a deferred snapshot (docs/internals/backups.md). The answer to
 * STREAM.SNAPSHOT has a subject, to which the client appends one of these verbs. They have two tokens like the end of
 * an ack, so that the same permissions cover them. */
#ifndef THEBES_BACKUP_CONTROL_H
#define THEBES_BACKUP_CONTROL_H

#define BACKUP_CONTROL_KEY "thebes_control"

#define BACKUP_KEEP "thebes.keep"       /* the client is still there */
#define BACKUP_SETTLE "thebes.settle"   /* a request to a hold: answered when no flow is in the middle of a batch */
#define BACKUP_SEND "thebes.send"       /* starts a deferred snapshot */
#define BACKUP_RELEASE "thebes.release" /* ends either. A hold answers with `is_intact` */

/* In the status that ends a snapshot: the number of messages that it lacks, because they were erased before their turn. */
#define BACKUP_ERASED_KEY "Thebes-Erased-Count"

#endif

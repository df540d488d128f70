/* SPDX-License-Identifier: Apache-2.0 */
/* main_login — the container image listens on all addresses and has no configuration file, so it would have no users.
 * It sets THEBES_LOGIN, and the server then writes a configuration file with the administrator's users. */
#ifndef THEBES_MAIN_LOGIN_H
#define THEBES_MAIN_LOGIN_H

#include "thebes/conf.h"
#include "thebes/io.h"

/* `conf` has only the flags. Appends the path of the file to load to `file`, or nothing if the server needs none.
 * Returns false if the server must not start. In either case `notice` may get lines for the operator. */
must_check bool main_login_prepare(struct io *io, const struct conf *conf, struct buf *file, struct buf *notice);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
#ifndef THEBES_ACCOUNTS_USER_WORK_H
#define THEBES_ACCOUNTS_USER_WORK_H

#include "thebes/api_request.h"

/* Ends a request whose sender may manage the users of the account. */
void user_work_answer(struct api_request *r, struct slice account, struct slice user);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* frontend_handlers — declares the functions of the requests that front ends handle. */
#ifndef THEBES_FRONTEND_HANDLERS_H
#define THEBES_FRONTEND_HANDLERS_H

#include "thebes/api_table.h"

#define FRONTEND_REQUEST(name, subject, type, names, tail, body, runs_on, order, rights, ...)                          \
	api_rights_fn api_rights_##rights;                                                                             \
	api_handler api_##name;
#define READ_REQUEST(name, subject, names, runs_on, rights, links)                                                     \
	api_rights_fn api_rights_##rights;                                                                             \
	api_receiver api_##name;
#include "thebes/operations.def"

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* functions — stands in for the functions of the commands, whose table the generator reads but never runs. */
#include "command.h"

#define COMMAND(function, words, arguments, least, most, section, help, examples)                                      \
	int cli_##function(struct nats_conn *conn, const struct options *o)                                            \
	{                                                                                                              \
		(void)conn;                                                                                            \
		(void)o;                                                                                               \
		UNREACHABLE();                                                                                         \
	}
#include "thebes/operations.def"

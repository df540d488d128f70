/* SPDX-License-Identifier: Apache-2.0 */
/* memory_streams — a stream in memory goes through the journal like any other, but `max_file_store: 0` promises that no
 * payload reaches a disk. Such a node therefore refuses new memory streams unless its store is on tmpfs or encrypted.
 * It still serves and rebuilds existing ones. Part of the station module. */
#ifndef THEBES_MEMORY_STREAMS_H
#define THEBES_MEMORY_STREAMS_H

#include "thebes/js_error.h"

#define MEMORY_STREAMS_PROBLEM "max_file_store is 0, but their messages would be written to a disk unencrypted"
#define MEMORY_STREAMS_REMEDY                                                                                          \
	"put the store and its journal on tmpfs, encrypt the store (jetstream.key_file), or set another "              \
	"max_file_store"

/* Sets *e, and returns false. */
static inline bool memory_stream_refuse(struct js_error *e)
{
	return js_error_set(e, JS_MEMORY_RESOURCES,
		"new memory streams are refused, because " MEMORY_STREAMS_PROBLEM ": " MEMORY_STREAMS_REMEDY);
}

#endif

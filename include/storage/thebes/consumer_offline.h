/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the index of a stream for log_check. Part of the module consumer, because acks remove messages. */
#ifndef THEBES_CONSUMER_OFFLINE_H
#define THEBES_CONSUMER_OFFLINE_H

#include "thebes/log.h"

extern const struct log_index_reader offline_stream_reader;

#endif

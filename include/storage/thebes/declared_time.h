/* SPDX-License-Identifier: Apache-2.0 */
/* declared_time — the text of a time in a configuration. Tools such as Terraform compare it with the one that they have
 * sent, so replies keep its zone, and a year that nanoseconds cannot hold. All decisions use the nanoseconds. Part of the
 * module stream. */
#ifndef THEBES_DECLARED_TIME_H
#define THEBES_DECLARED_TIME_H

#include "thebes/base.h"

struct json_t;

struct declared_time {
	char text[sizeof "2006-01-02T15:04:05.999999999+07:00"]; /* empty: none */
};

/* Returns a value that js_json_time accepts, or null, in the form in which nats-server prints it. */
struct declared_time declared_time_of(const struct json_t *value);
/* Appends the text in quotes; without one, `ns` in UTC. */
void declared_time_print(struct buf *b, const struct declared_time *t, int64_t ns);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* web_route — a ROUTE of operations.def. One row gives the route, the checks of its input, and its part of the OpenAPI
 * document and of the manual:
 *
 *   ROUTE(name, tag, method, pattern, summary, column, ...)       the handler is rest_<name>; the tag groups routes
 *
 * The columns are the macros below, in any order. A schema is named by its key in a file of src/frontends/web/schemas. */
#ifndef THEBES_WEB_ROUTE_H
#define THEBES_WEB_ROUTE_H

#include "thebes/base.h"
#include "thebes/operations/parameters.def"

struct web_call;
/* Must end the call, now or later. */
typedef void web_handler_fn(struct web_call *c);

enum { WEB_STATUSES_MAX = 6, WEB_TEXT_BYTES_MAX = 4096 };
#define WEB_BODY_BYTES (64 * KIB) /* the usual limit of a JSON body */

enum web_param_type {
	WEB_TEXT,  /* UTF-8 without control characters; not empty in a path */
	WEB_TEXTS, /* the same, and may be repeated */
	WEB_TOKEN, /* one token of a subject: not empty, and without space . * > */
	WEB_NUMBER,
	WEB_FLAG,
	WEB_CHOICE,
	WEB_DURATION, /* "1.5s", "7d" */
	WEB_TIME,     /* RFC 3339 */
	WEB_HEADER,   /* a header of the request: only documented */
};
/* Is in the path if the pattern has its name, else in the query. A parameter of the pattern without one is a WEB_TEXT. */
struct web_param {
	const char *name, *help;
	enum web_param_type type;
	uint64_t min, max, fallback; /* of a number; of a duration, in nanoseconds */
	const char *choices;         /* "newest|oldest"; the first is the default */
	bool is_required;
};
/* NOLINTBEGIN(bugprone-macro-parentheses) */
/* clang-format off */
#define PARAMS(...) .params = (const struct web_param[]) { __VA_ARGS__, { 0 } }
/* After the help, `.is_required = true` may follow. */
#define P_TEXT(name_, ...) { .name = name_, .type = WEB_TEXT, .help = __VA_ARGS__ }
#define P_TEXTS(name_, ...) { .name = name_, .type = WEB_TEXTS, .help = __VA_ARGS__ }
#define P_TOKEN(name_, ...) { .name = name_, .type = WEB_TOKEN, .help = __VA_ARGS__ }
#define P_FLAG(name_, ...) { .name = name_, .type = WEB_FLAG, .help = __VA_ARGS__ }
#define P_TIME(name_, ...) { .name = name_, .type = WEB_TIME, .help = __VA_ARGS__ }
#define P_HEADER(name_, ...) { .name = name_, .type = WEB_HEADER, .help = __VA_ARGS__ }
#define P_CHOICE(name_, choices_, ...) { .name = name_, .type = WEB_CHOICE, .choices = choices_, .help = __VA_ARGS__ }
#define P_NUMBER(name_, min_, max_, fallback_, ...) \
	{ .name = name_, .type = WEB_NUMBER, .min = min_, .max = max_, .fallback = fallback_, .help = __VA_ARGS__ }
#define P_DURATION(name_, max_ns, fallback_ns, ...) \
	{ .name = name_, .type = WEB_DURATION, .max = max_ns, .fallback = fallback_ns, .help = __VA_ARGS__ }

enum web_body { WEB_BODY_NONE, WEB_BODY_JSON, WEB_BODY_RAW, WEB_BODY_STREAMED };
/* An object, checked against the schema before the handler runs. An empty body counts as {}. */
#define JSON_BODY(schema, bytes_max) .body = WEB_BODY_JSON, .body_schema = schema, .body_bytes_max = bytes_max
/* A member of that object with any JSON of the user. The handler gets it as a string with its text, and checks it. */
#define VERBATIM(name) .verbatim_member = name
/* Any bytes. With a schema, the document describes them as JSON, which the handler parses and checks. */
#define RAW_BODY(schema, bytes_max) .body = WEB_BODY_RAW, .body_schema = schema, .body_bytes_max = bytes_max
#define STREAMED_BODY .body = WEB_BODY_STREAMED /* see web_body_read */

/* What the caller must be allowed before a body above WEB_BODY_BYTES is read (admission.c). The handler checks again. */
enum web_right {
	WEB_RIGHT_UNSTATED,   /* only for a smaller body */
	WEB_RIGHT_LOGIN,      /* the body decides which rights are needed */
	WEB_RIGHT_MANAGEMENT,
	WEB_RIGHT_PRODUCE,    /* to {station} */
	WEB_RIGHT_GROUP,      /* to acknowledge for {group} of {station} */
	WEB_RIGHT_CHANNEL,    /* to see {station} */
	WEB_RIGHT_SUBJECT,    /* to publish to {subject} */
	WEB_RIGHT_KEY,        /* to write {key} of {bucket} */
	WEB_RIGHT_SCHEMA_READ,
	WEB_RIGHT_SCHEMA_ADD,
};
#define NEEDS(right_) .right = WEB_RIGHT_##right_
#define MESSAGE_BODY RAW_BODY(NULL, 64 * MIB), .is_message = true /* one message, of at most max_payload */

enum web_answer { WEB_ANSWER_JSON, WEB_ANSWER_EMPTY, WEB_ANSWER_EVENTS, WEB_ANSWER_DOWNLOAD };
/* The statuses that have this schema; web_reply and web_api use the first. */
#define ANSWER(schema, ...) .answer = WEB_ANSWER_JSON, .answer_schema = schema, .statuses = { __VA_ARGS__ }
#define NO_ANSWER .answer = WEB_ANSWER_EMPTY, .statuses = { 204 }
#define EVENTS .answer = WEB_ANSWER_EVENTS, .statuses = { 200 }
#define DOWNLOAD .answer = WEB_ANSWER_DOWNLOAD, .statuses = { 200 }
/* Beyond those of every route: 400, 401, 403, 404, 409, 413, 429, 431, 503, 504, 507; with a body 408, 415. */
#define ERRORS(...) .errors = { __VA_ARGS__ }

#define COMMANDS(words) .commands = words /* of the command line that do the same: "station add,station set" */
#define DETAILS(text) .details = text     /* sentences after the summary */
#define NO_LOGIN .is_public = true
#define REVOKES .revokes = true /* is answered even if the token of the call is revoked meanwhile */
#define PROBE .is_public = true, .is_probe = true /* is also served under any host name */
/* A route of Memphis's gateway: takes `?authorization=`, ignores unknown parameters, and has errors of its own form. */
#define GATEWAY .is_gateway = true
/* clang-format on */
/* NOLINTEND(bugprone-macro-parentheses) */

struct web_route {
	const char *topic, *operation, *method, *pattern, *summary, *details, *commands;
	const struct web_param *params; /* ends with a NULL name; may be NULL */
	enum web_body body;
	enum web_right right;
	enum web_answer answer;
	const char *body_schema, *answer_schema, *verbatim_member;
	uint64_t body_bytes_max;
	unsigned statuses[WEB_STATUSES_MAX], errors[WEB_STATUSES_MAX];
	bool is_public, is_gateway, is_probe, is_message, revokes;
	web_handler_fn *handler;
};

#endif

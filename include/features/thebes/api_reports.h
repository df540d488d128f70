/* SPDX-License-Identifier: Apache-2.0 */
/* api_reports — for handlers that answer with a report of all nodes. */
#ifndef THEBES_API_REPORTS_H
#define THEBES_API_REPORTS_H

#include <jansson.h>

#include "thebes/api_request.h"

/* Must end the request. The arguments are those of report_gathering.done. */
typedef void api_gathered_fn(struct api_request *r, json_t *nodes, json_t *missing);
/* Takes over `params`. Uses r->extension. Refuses the request if its account has too many of these in progress. */
void api_gather_report(struct api_request *r, const char *report, json_t *params, api_gathered_fn *done);
/* Answers with the members of an object, which it takes over. The request is neither counted nor audited. */
void api_answer_report(struct api_request *r, json_t *members);
/* Adds to the question for other nodes for whom a link acts, beside the member "user". */
void report_question_set_remote(struct json_t *question, const struct auth_session *s);
/* Like auth_session_of_user for the user of such a question. */
must_check bool report_question_session(struct auth_session *s, struct account *account, const struct json_t *question);

#endif

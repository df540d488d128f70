/* SPDX-License-Identifier: Apache-2.0 */
/* forward — commands that only translate: each FORWARD_COMMAND of operations.def, and the parts that others share with them.
 *
 *   names ─> body ─> question ─> request ─> warnings ─> JSON, a line or a list ─> exit code
 *
 * In a template, {0} and {1} are the command's arguments, and {state.messages} is a text or an integer of the answer. */
#ifndef THEBES_CLI_FORWARD_H
#define THEBES_CLI_FORWARD_H

#include "command.h"

#define FUNCTION_WAIT_NS SECONDS(130) /* the server's longest timeouts for loading a function and for a message */

/* What the commands about one kind of thing have in common. */
struct noun {
	const char *words;  /* "a tier" */
	uint64_t wait_ns;   /* is added to --timeout */
	bool hides_success; /* --json lacks the member "success" */
	struct {
		enum js_error_id id;
		const char *text; /* a template with {name} and {error} */
	} refusals[2];
};
extern const struct noun account_noun, alert_noun, connector_noun, flow_noun, function_noun, tag_noun, tier_noun;

/* Returns false after a usage error, unless the name is one token of a subject. */
must_check bool noun_check_name(const struct noun *noun, const struct options *o, const char *name);
int noun_fail(const struct noun *noun, const struct options *o, const char *name, const struct api_failure *f);
/* Sends a request to SUBJECT.NAME, or SUBJECT if `name` is NULL. Returns the answer without "type", or NULL after an error
 * message. */
json_t *noun_request(const struct noun *noun, struct nats_conn *conn, const struct options *o, const char *subject,
	const char *name, json_t *body /* taken */);

/* Returns the answer, or NULL after an error message. */
typedef json_t *send_fn(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body /* taken */);
typedef void caution_fn(struct nats_conn *conn, const struct options *o);
typedef void show_fn(const struct options *o, json_t *answer);
/* Adds the table's columns if `item` is NULL, and else the item's row. */
typedef void row_fn(struct table *table, const struct options *o, json_t *item);
/* These two return the exit code, after an error message unless it is EXIT_DONE. */
typedef int prepare_fn(const struct options *o, json_t *body);
typedef int verdict_fn(const struct options *o, json_t *answer);

struct list_column {
	const char *title, *member;
	int width; /* as in printf: a negative one aligns left */
};

/* The column TO of a FORWARD_COMMAND. It needs the subject, and one of `done`, `show`, `columns` and `add_row`. */
struct forward_command {
	const char *subject; /* a template; its arguments must be single tokens */
	const struct noun *noun;
	const char *needs_thebes; /* the error with any other server */

	/* The body, with the options that name their field. An empty one is not sent. */
	const char *arguments[3]; /* the member for each argument */
	const char *fixed;        /* a JSON object with further members */
	prepare_fn *prepare;

	caution_fn *caution;  /* warns before the question, also with -y */
	const char *question; /* a template; is asked unless -y is given */
	const char *purpose;  /* a template, "remove tier {0}"; with it, only a terminal may answer the question */
	uint64_t wait_ns;     /* is added to --timeout */
	send_fn *send;        /* for a request that is repeated, or has errors of its own */

	show_fn *warn;       /* before the output, also with --json */
	const char *done;    /* a template for the line of success */
	const char *outcome; /* --json prints {"name": the first argument, OUTCOME: true} in place of the answer */
	show_fn *show;       /* without --json */
	verdict_fn *verdict; /* after the output, also with --json */

	/* A list has a line for each item, also with --json. */
	const char *list, *empty;          /* its member, and the line for no items */
	bool is_paged;                     /* the request takes "offset", and the answer has "total" */
	const struct list_column *columns; /* COLUMNS({ "TIER", "name", -24 }, …) */
	row_fn *add_row;                   /* in place of `columns`, for cells that are more than a member */
};

/* Prints the answer, which is NULL after an error message, as JSON or with `show`. Returns the exit code. */
int answer_print(const struct options *o, json_t *answer /* taken */, show_fn *show);

/* The functions that rows name. */
caution_fn account_warn_of_opening;
send_fn alerts_request, tier_request_removal;
prepare_fn function_prepare_add, function_prepare_version, oidc_prepare_test, scrub_prepare_start;
show_fn balance_show, connector_show, flow_show, flow_warn_of_state, function_show, function_show_added,
	function_warn_of_nodes, function_warn_of_problem, function_warn_of_source, gateway_show_list, leaf_show_list,
	link_show_list, link_show_summary, region_show, scrub_show_start, scrub_show_status, tier_show, tier_show_test;
row_fn account_add_row, alert_add_row, flow_add_row, function_add_row, mqtt_add_queued_row, mqtt_add_retained_row,
	quota_add_row, system_add_account_row, tag_add_row, user_add_row;
prepare_fn tag_prepare_change, tag_prepare_list;
show_fn tag_show;
prepare_fn flow_prepare_add, flow_prepare_change, user_prepare_add, user_prepare_change;
send_fn flow_request_change, user_request_change, user_request_with_password;
show_fn user_show_changed;
prepare_fn mqtt_prepare_removal;
send_fn mqtt_request_all_filters, mqtt_request_removal;
show_fn mqtt_show_removal, mqtt_show_retained, mqtt_show_session;
show_fn account_warn_of_removed, oidc_show_test, system_show_settings, system_warn_of_missing;
verdict_fn balance_verdict, oidc_test_verdict, scrub_verdict, tier_claim_verdict, tier_test_verdict;

/* ---- accounts.c, quotas.c ---- */

/* Appends the size in the largest unit that divides it, as the options take it. */
void limit_print_size(struct buf *to, uint64_t bytes);
void limit_add_cell(struct table *table, const json_t *limit /* NULL: none */, bool is_size);
extern const struct noun quota_noun;
prepare_fn quota_prepare_set;
show_fn quota_show_change;

/* ---- logs.c ---- */

/* Prints the log of the first argument, with --count and --follow. The member `origin` of a line names its writer. `warn` gets
 * the first answer. */
int logs_print(const struct noun *noun, struct nats_conn *conn, const struct options *o, const char *subject,
	const char *origin, show_fn *warn);

/* Returns a random key that signs the requests of a webhook (alerts.c). The caller releases it. */
json_t *signing_key_new(void);

#endif

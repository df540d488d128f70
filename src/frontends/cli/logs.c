/* SPDX-License-Identifier: Apache-2.0 */
/* Prints and follows the log of a flow or a function. */
#include "forward.h"

/* Prints the lines that are newer than the time in `shown`, which has one for each writer, and updates that. */
static void logs_show_new(const struct options *o, const char *origin, json_t *lines, size_t first, json_t *shown)
{
	json_t *before = json_copy(shown);
	for (size_t i = 0; i < json_array_size(lines); i++) {
		json_t *line = json_array_get(lines, i);
		const char *writer = json_get_text(line, origin);
		int64_t ns = json_get_time_ns(line, "time");
		if (ns <= json_integer_value(json_object_get(before, writer))) continue;
		json_field_set(shown, writer, json_integer(ns));
		if (i < first) continue;
		if (o->json)
			(void)output_json(line);
		else
			output_line("%.19sZ %s  %s", json_get_text(line, "time"), writer, json_get_text(line, "text"));
	}
	(void)fflush(stdout);
	json_decref(before);
}

int logs_print(const struct noun *noun, struct nats_conn *conn, const struct options *o, const char *subject,
	const char *origin, show_fn *warn)
{
	if (!noun_check_name(noun, o, o->args[0])) return EXIT_USAGE;
	json_t *shown = json_object(), *reply;
	struct wire_op op;
	bool is_first = true;
	while ((reply = noun_request(noun, conn, o, subject, o->args[0], NULL)) != NULL) {
		json_t *lines = json_object_get(reply, "lines");
		size_t count = json_array_size(lines);
		if (is_first) warn(o, reply);
		logs_show_new(o, origin, lines,
			is_first ? count - u64_min(count, option_count_limit(o, UINT64_MAX)) : 0, shown);
		json_decref(reply);
		is_first = false;
		if (!option_flag(o, "follow")) break;
		(void)nats_conn_next(conn, SECONDS(1), &op); /* waits, and answers PINGs */
	}
	json_decref(shown);
	return is_first || option_flag(o, "follow") ? EXIT_FAILED : EXIT_DONE;
}

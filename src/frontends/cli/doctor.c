/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes doctor`: prints the findings of the server. */
#include "command.h"
#include "thebes/json.h"

enum { EXIT_WARNING = 3, EXIT_CRITICAL = 4 };

static bool finding_is_critical(const json_t *finding)
{
	return strcmp(json_get_text(finding, "severity"), "critical") == 0;
}

static void finding_show(const json_t *finding)
{
	const char *account = json_get_text(finding, "account");
	bool names_account = *account && strcmp(account, "$G") != 0;
	output_line("%s %s%s%s", finding_is_critical(finding) ? "CRITICAL" : "warning", json_get_text(finding, "check"),
		names_account ? ", account " : "", names_account ? account : "");
	output_line("  %s", json_get_text(finding, "summary"));
	if (json_object_get(finding, "since")) output_line("  since: %s", json_get_text(finding, "since"));
	output_line("  to do: %s", json_get_text(finding, "remedy"));
	(void)putchar('\n');
}

static void doctor_show_names(const char *sentence, const json_t *names)
{
	struct buf list = { 0 };
	for (size_t i = 0; i < json_array_size(names); i++)
		buf_printf(&list, "%s%s", i ? ", " : "", json_string_value(json_array_get(names, i)));
	if (list.n) output_line("%s: %s", sentence, buf_str(&list));
	buf_deinit(&list);
}

static void doctor_show(const struct options *o, const json_t *answer, size_t critical_count)
{
	const json_t *findings = json_object_get(answer, "findings"), *missing = json_object_get(answer, "missing");
	size_t count = json_array_size(findings), warning_count = count - critical_count;
	size_t node_count = json_array_size(json_object_get(answer, "nodes")) - json_array_size(missing);
	for (size_t i = 0; i < count; i++) finding_show(json_array_get(findings, i));
	if (count)
		(void)printf(
			"%zu critical, %zu warning%s", critical_count, warning_count, warning_count == 1 ? "" : "s");
	else
		(void)printf("no findings");
	(void)printf("; %zu node%s answered\n", node_count, node_count == 1 ? "" : "s");
	doctor_show_names("no answer from", missing);
	doctor_show_names("there may be more findings of", json_object_get(answer, "cut"));
	if (o->arg_count == 0 && !json_is_true(json_object_get(answer, "is_operator")))
		(void)printf("only the stations that you may read were checked: for the nodes, log in to the system "
			     "account, "
			     "or read /doctor on their monitoring ports\n");
}

int cli_doctor(struct nats_conn *conn, const struct options *o)
{
	json_t *body = json_object();
	if (o->arg_count && json_object_set_new(body, "station", json_string(o->args[0])) != 0) {
		json_decref(body);
		return cli_usage_error(o, "the name of the station is not valid UTF-8");
	}
	if (option_is_given(o, "stuck-after"))
		(void)json_object_set_new(
			body, "stuck_after", json_integer((json_int_t)u64_max(option_number(o, "stuck-after"), 1)));
	json_t *answer = api_request(conn, o, "THEBES.DOCTOR", body, 0, NULL);
	if (!answer && !conn->info.jetstream)
		(void)fprintf(
			stderr, "without storage, /doctor on the monitoring port (-m) has the findings of the node\n");
	if (!answer) return EXIT_FAILED;
	const json_t *findings = json_object_get(answer, "findings");
	size_t critical_count = 0;
	for (size_t i = 0; i < json_array_size(findings); i++)
		critical_count += finding_is_critical(json_array_get(findings, i));
	bool is_clear = json_array_size(findings) == 0 && json_is_true(json_object_get(answer, "complete"));
	(void)json_object_del(answer, "type");
	if (o->json)
		(void)output_json(answer);
	else
		doctor_show(o, answer, critical_count);
	json_decref(answer);
	return critical_count ? EXIT_CRITICAL : is_clear ? EXIT_DONE : EXIT_WARNING;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Reports the languages that a node can run, and its counts of calls, to the requests about functions. */
#include "report.h"
#include "thebes/function.h"

json_t *report_functions(const struct monitor *m, const json_t *params, struct report *out)
{
	bool has_lines = false;
	if (!report_flag(params, "lines", &has_lines, out)) return NULL;
	return functions_report(functions_of_api(m->store.api), json_get_slice(params, "account"),
		json_get_slice(params, "name"), has_lines);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The lines of `thebes station info` about a mirror and sources. */
#include "stations/stations.h"

static void origin_print_state(struct buf *line, json_t *source)
{
	long long lag = json_get_number(source, "lag"), missed = json_get_number(source, "missed");
	if (json_get_field(source, "error"))
		buf_printf(line, ": not copying: %s", json_get_text(source, "error.description"));
	else if (json_get_number(source, "active") < 0)
		buf_append_str(line, ": connecting");
	else if (lag)
		buf_printf(line, ": %lld message%s behind", lag, lag == 1 ? "" : "s");
	else if (json_is_false(json_object_get(source, "up_to_date")))
		buf_append_str(line, ": waiting for the origin to confirm that nothing is missing");
	else
		buf_append_str(line, ": up to date");
	if (json_get_number(source, "origin_delayed"))
		buf_printf(line, "; delayed messages that wait in the origin: %lld",
			json_get_number(source, "origin_delayed"));
	if (missed)
		buf_printf(line, "; the origin removed %lld before they were copied, last sequences %lld to %lld",
			missed, json_get_number(source, "last_gap.first_seq"),
			json_get_number(source, "last_gap.last_seq"));
	if (json_get_flag(source, "needs_login"))
		buf_append_str(line, "; it stops whenever the login of its user expires");
	if (json_get_field(source, "recreated"))
		buf_printf(line, "; the origin was found recreated at %s", json_get_text(source, "recreated"));
}

static void origin_show(const char *label, json_t *source)
{
	struct buf line = { 0 };
	buf_append_str(&line, json_get_text(source, "name"));
	if (*json_get_text(source, "external.api")) buf_printf(&line, " at %s", json_get_text(source, "external.api"));
	if (*json_get_text(source, "filter_subject"))
		buf_printf(&line, " (%s)", json_get_text(source, "filter_subject"));
	origin_print_state(&line, source);
	output_field(12, label, "%s", buf_str(&line));
	buf_deinit(&line);
}

void origins_show(json_t *info)
{
	json_t *sources = json_object_get(info, "sources");
	if (json_get_field(info, "mirror")) origin_show("mirror of", json_object_get(info, "mirror"));
	for (size_t i = 0; i < json_array_size(sources); i++) origin_show("source", json_array_get(sources, i));
}

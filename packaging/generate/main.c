/* SPDX-License-Identifier: Apache-2.0 */
/* Writes one generated file to standard output. */
#include "command_table.h"
#include "generate.h"

#include <stdio.h>

#include "thebes/conf.h"

int main(int argc, char **argv)
{
	static const struct {
		const char *name;
		void (*print)(struct buf *out);
	} files[] = {
		{ "thebes.1", man_print_commands },
		{ "thebes.conf.5", man_print_settings },
		{ "thebes.conf", conf_print_service },
		{ "commands.md", reference_print_commands },
		{ "metrics.md", reference_print_metrics },
		{ "errors.md", reference_print_errors },
		{ "routes.md", reference_print_routes },
		{ "settings.md", reference_print_station_settings },
		{ "setting-rows.js", console_print_settings },
		{ "_reloadable.tpl", chart_print_reloadable },
		{ "thebes.bash", complete_print_bash },
		{ "thebes.zsh", complete_print_zsh },
		{ "thebes.fish", complete_print_fish },
	};
	struct buf out = { 0 };
	for (size_t i = 0; argc == 2 && i < COUNT_OF(files); i++)
		if (strcmp(argv[1], files[i].name) == 0) files[i].print(&out);
	bool ok = out.n > 0 && fwrite(out.p, 1, out.n, stdout) == out.n && fflush(stdout) == 0;
	if (!ok) (void)fprintf(stderr, "usage: thebes_generate FILE, one of:\n");
	for (size_t i = 0; !ok && i < COUNT_OF(files); i++) (void)fprintf(stderr, "  %s\n", files[i].name);
	buf_deinit(&out);
	return ok ? 0 : 1;
}

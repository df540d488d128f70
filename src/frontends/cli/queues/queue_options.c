/* SPDX-License-Identifier: Apache-2.0 */
/* The commands for queues and jobs run those for stations, groups and messages, so they take the options of these. */
#include "cli_internal.h"

static const struct {
	uint16_t command, station_command, group_command;
} bases[] = {
	{ COMMAND_queue_add, COMMAND_station_add, COMMAND_group_add },
	{ COMMAND_queue_set, COMMAND_station_set, COMMAND_group_set },
	{ COMMAND_queue_pause, COMMAND_NONE, COMMAND_group_pause },
	{ COMMAND_queue_purge, COMMAND_station_purge, COMMAND_NONE },
	{ COMMAND_queue_rm, COMMAND_station_rm, COMMAND_NONE },
	{ COMMAND_job_add, COMMAND_produce, COMMAND_NONE },
	{ COMMAND_job_cancel, COMMAND_cancel, COMMAND_NONE },
};

const struct setting *cli_option_setting(size_t option, const struct setting *table)
{
	const char *name = cli_options[option].name;
	if (strncmp(name, "no-", 3) == 0) name += 3;
	for (const struct setting *row = table; row->key; row++)
		if (strcmp(row->option + strlen("--"), name) == 0) return row;
	return NULL;
}

static bool option_suits_queues(size_t option)
{
	static const uint16_t others[] = { OPTION_exact, OPTION_group, OPTION_is_queue, OPTION_from, OPTION_since,
		OPTION_start, OPTION_promote, OPTION_take_over };
	const struct setting *row = cli_option_setting(option, station_settings);
	for (size_t i = 0; i < COUNT_OF(others); i++)
		if (others[i] == option) return false;
	return !row || setting_is_for_queues(row);
}

unsigned queue_option_base(size_t option, unsigned command)
{
	if (command == COMMAND_queue_add && option == OPTION_no_protect) return COMMAND_station_set;
	if (command == COMMAND_job_add && option == OPTION_wait_ns) return command;
	if (command == COMMAND_queue_set && option == OPTION_partitions) return COMMAND_station_add;
	for (size_t i = 0; i < COUNT_OF(bases); i++) {
		if (bases[i].command != command || !option_suits_queues(option)) continue;
		return cli_option_is_listed(option, bases[i].station_command) ? bases[i].station_command
									      : bases[i].group_command;
	}
	return command;
}

# The command line, an ordinary client. It uses only names and configurations of station, the offline check of log, and the offline part of membership.
thebes_module(cli SOURCES cli.c table.c help.c values.c nats_conn.c channel.c secure.c api.c delivery.c input.c output.c terminal.c find.c stations.c station_settings.c station_growth.c
	consumer_group.c group_config.c group_report.c group_reset.c groups.c recover.c cluster.c produce.c partition.c consume.c consume_join.c consume_exec.c subjects.c bench.c check.c
	schemas.c schema_file.c schema_search.c schema_check.c users.c
	upgrade.c cluster_members.c cluster_recover.c cluster_leave.c
	dead_letters.c dead_letter_changes.c dead_letter_settings.c
	DEPS base schema io wire log station membership PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL)

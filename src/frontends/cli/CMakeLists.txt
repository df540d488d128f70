# The command line, an ordinary client. It uses only names and configurations of station, the offline check of log, the offline part of membership, and apply.
thebes_module(cli SOURCES cli.c command_line.c completion.c command_table.c options.c option_table.c option_fields.c file_read.c forward.c logs.c help.c values.c connection/nats_conn.c connection/channel.c connection/secure.c connection/api.c connection/keys.c connection/contexts.c connection/fetch.c connection/tokens.c connection/sign_in.c messages/input.c output.c terminal.c text_table.c stations/find.c stations/loss.c stations/stations.c stations/origins.c stations/partitions.c stations/station_settings.c stations/request.c
	groups/consumer_group.c groups/group_config.c groups/group_report.c groups/group_guard.c groups/groups.c groups/group_channel.c groups/where.c stations/recover.c cluster/cluster.c cluster/links.c messages/produce.c messages/schedules.c messages/consume.c messages/consume_join.c messages/consume_exec.c stations/subjects.c messages/bench.c check.c encrypt.c key_file.c doctor.c
	schemas/schemas.c schemas/schema_file.c schemas/schema_search.c schemas/schema_check.c users.c oidc.c clients.c leafs.c gateways.c regions.c stan.c mqtt.c audit.c history_series.c events.c messages/trace.c messages/republish.c messages/query.c accounts.c quotas.c alerts.c flows.c flow_warnings.c functions.c connectors.c tags.c tiers.c apply.c
	messages/held_message.c messages/result_file.c messages/supervisor.c messages/work.c groups/retry.c
	messages/consume_print.c messages/tail.c buckets/buckets.c buckets/keys.c
	cluster/upgrade.c cluster/balance.c cluster/scrub.c cluster/cluster_members.c cluster/cluster_recover.c cluster/cluster_leave.c
	queues/queues.c queues/queue_report.c queues/job_get.c queues/job_name.c
	move/move.c move/move_consumers.c move/move_messages.c move/move_requests.c
	backup/backups.c backup/files.c backup/location.c backup/location_s3.c backup/progress.c backup/request.c backup/restore.c
	backup/restore_confirm.c backup/restore_copy.c backup/restore_definitions.c backup/restore_existing.c backup/restore_expiry.c backup/restore_flows.c
	backup/restore_mqtt.c backup/restore_station.c backup/save.c backup/save_cut.c backup/save_definitions.c backup/save_group.c backup/save_order.c backup/save_stream.c
	dead_letters/dead_letters.c dead_letters/dead_letter_changes.c groups/give_up.c groups/jobs.c groups/cancel.c cluster/system.c
	DEPS base jwt schema io diag wire conf net http s3 oidc log consumer backup station stations membership api alert apply query PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL PkgConfig::SODIUM)

thebes_module(stations
	SOURCES station_operation.c operation_runner.c find.c station_create.c station_copies.c station_naming.c
		station_change.c station_loss.c station_preview.c station_denial.c station_plan.c loss.c station_report.c groups.c group_reset.c group_report.c
		group_pause.c group_findings.c group_state.c settings.c settings_kept.c station_settings.c station_origins.c station_promotion.c dead_letters.c
		dead_letter_search.c group_defaults.c group_missed.c station_count.c group_give_up.c page.c partition.c delivery.c republication.c
		by_name_declarations.c by_name_groups.c by_name_reports.c requests/by_name.c
		station_retry.c requests/job_retry.c station_lookup.c requests/job_get.c requests/job_remove.c
		requests/job_name.c requests/job_rows.c
		stream_list.c group_list.c partial.c partition_scan.c scanned_msg.c queue.c queue_purge.c purge_keep.c queue_report.c bucket_format.c
		requests/stations.c requests/schedules.c requests/recurring.c requests/dead_letters.c requests/dead_letter_copy.c
		requests/dead_letter_reports.c requests/unacknowledged.c
		job_reply.c job_report.c station_jobs.c requests/job_list.c station_cancel.c requests/job_cancel.c
	HOT scanned_msg.c
	DEPS base wire expr client stream station api PRIVATE_DEPS PkgConfig::JANSSON)

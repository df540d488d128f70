thebes_module(monitor SOURCES metrics.c report.c varz.c routez.c leafz.c gatewayz.c healthz.c problems.c pages.c
		report_run.c connz.c jsz.c accountz.c account_rules.c clients.c inventory.c functions.c scrub.c tiers.c quotas.c system_requests.c system_events.c
	owned_work.c system_overview.c station_walk.c prometheus/scrape.c prometheus/series.c prometheus/text.c doctor/checkup.c doctor/node_checks.c doctor/station_checks.c doctor/dead_letter_checks.c doctor/memory_checks.c doctor/aggregate_checks.c doctor/table_checks.c doctor/region_checks.c doctor/quota_checks.c doctor/account_checks.c doctor/link_checks.c
	doctor/group_checks.c doctor/growth_checks.c doctor/owner_checks.c doctor/permission_checks.c doctor/secret_checks.c links/watch.c links/sampler.c links/report.c
	history_sampler.c history_report.c history_copies.c timeline/recorder.c timeline/conditions.c timeline/events.c timeline/sources.c
	DEPS base io diag conf wire expr jwt share net http log auth quota routes leaf gateway oidc raft stream consumer catalogue station stations membership audit tier flow mirror region accounts stan mqtt function connector alert history admin client jetstream
	PRIVATE_DEPS PkgConfig::JANSSON)

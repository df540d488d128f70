thebes_module(accounts
	SOURCES sharing/cross.c sharing/guest.c sharing/latency.c sharing/link.c sharing/mapping.c sharing/partitions.c sharing/responders.c sharing/responses.c sharing/service.c sharing/sharing.c sharing/stored_accounts.c sharing/stream.c
		resolver/changes.c resolver/exchange.c resolver/grants.c resolver/lookups.c resolver/requests.c resolver/resolver.c
		usage/account_usage.c usage/connection_counts.c usage/stream_sizes.c
		quotas/quota_requests.c quotas/stored_quotas.c account_leftovers.c oidc_test.c removed_accounts.c revoked_tokens.c station_leaks.c user_reduction.c user_suspensions.c user_work.c users.c
	DEPS base io diag jwt wire share conf net http auth quota router event local routes oidc client log stream catalogue station api audit
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL)

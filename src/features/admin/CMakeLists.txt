thebes_module(admin
	SOURCES doctor.c doctor_clocks.c inventory.c inventory_rows.c inventory_views.c clients.c leafs.c gateways.c links.c scrub.c system_overview.c operator.c upgrade.c objects.c
		events.c event_changes.c finding_rights.c account_purge.c first_account.c job_id_pause.c
	DEPS base cipher schema auth local relay catalogue membership api stations tier accounts flow connector alert history
	PRIVATE_DEPS PkgConfig::JANSSON)

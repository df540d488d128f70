thebes_module(region
	SOURCES regions.c state.c commands.c settings.c link.c chunk.c number_set.c sets.c history.c serve.c spool.c update.c update_store.c update_groups.c group_parts.c copier.c copier_plan.c copier_history.c copier_order.c strays.c describe.c deletions.c former_origins.c controller.c controller_streams.c controller_definitions.c controller_objects.c outdated.c sharing_records.c local_groups.c peers.c status.c
		requests.c refusals.c
	DEPS base jwt io diag wire log auth local leaf relay stream consumer backup catalogue station stations membership task flow mirror api
	PRIVATE_DEPS PkgConfig::JANSSON)

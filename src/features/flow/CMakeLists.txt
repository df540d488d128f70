thebes_module(flow
	SOURCES definition.c dialect.c aggregation.c template.c bytes.c names.c access.c admission.c inspection.c recopy.c batch.c context.c expressions.c lookups.c choices.c keys.c port.c call.c call_definition.c call_nats.c plan.c destinations.c run.c intake.c gaps.c source_watch.c claims.c release.c removed_routes.c naming.c activity.c status.c status_poll.c trial.c trial_fold.c trial_schemas.c journey.c flows.c reconciler.c restore.c restored_streams.c
		tables.c table_mode.c table_outputs.c target_keys.c moved_keys.c requests.c owners.c group_judge.c window/inputs.c window/state.c window/store.c window/feeder.c window/aggregator.c
	DEPS base io diag conf wire schema expr aggregate auth local stream consumer catalogue station stations membership task api
	PRIVATE_DEPS PkgConfig::JANSSON)

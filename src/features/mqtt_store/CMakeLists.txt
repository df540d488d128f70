thebes_module(mqtt_store
	SOURCES topic.c headers.c item.c link.c stores.c
		leader.c requests.c roles.c sessions.c received.c filters.c queue.c suspect_ids.c publish.c retained.c station_writer.c
		store.c load.c compact.c rollback.c broker_topics.c
		admin_page.c admin_job.c admin_messages.c admin_sessions.c admin_retained.c
	DEPS base io diag conf wire router auth local routes client log raft relay stream catalogue station api stations region
	PRIVATE_DEPS PkgConfig::JANSSON)

thebes_module(mqtt
	SOURCES packet.c topic.c headers.c item.c link.c server.c edge.c connection.c listing.c quota.c input.c output.c
		leader.c requests.c roles.c sessions.c received.c filters.c queue.c doubt.c publish.c retained.c station_writer.c
		store.c load.c compact.c rollback.c broker_topics.c
		admin_page.c admin_job.c admin_messages.c admin_sessions.c admin_retained.c
	DEPS base io diag conf wire net auth router local client log relay stream catalogue station stations api region
	PRIVATE_DEPS PkgConfig::JANSSON)

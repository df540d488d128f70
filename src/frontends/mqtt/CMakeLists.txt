thebes_module(mqtt
	SOURCES packet.c server.c edge.c connection.c listing.c quota.c input.c output.c
	DEPS base io diag conf wire net auth quota local client log relay stream station api mqtt_store
	PRIVATE_DEPS PkgConfig::JANSSON)

thebes_module(journey
	SOURCES journey.c applications.c message.c search.c targets.c
	DEPS base tracing local consumer station api stations flow
	PRIVATE_DEPS PkgConfig::JANSSON)

thebes_module(memphis
	SOURCES memphis.c request.c fields.c stations.c producers.c groups.c members.c
	DEPS base io diag conf wire auth router stream catalogue station client
	PRIVATE_DEPS PkgConfig::JANSSON)

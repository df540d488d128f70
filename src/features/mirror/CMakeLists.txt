thebes_module(mirror SOURCES mirror.c feed.c receive.c stall.c history.c queue.c recall.c leftovers.c protocol.c backup.c cycles.c
		requests.c owners.c
	DEPS base io diag wire auth router local relay stream station task api
	PRIVATE_DEPS PkgConfig::JANSSON)

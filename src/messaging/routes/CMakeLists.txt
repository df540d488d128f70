thebes_module(routes
	SOURCES cluster.c dialer.c route.c hello.c nodes.c interest.c forward.c holds.c backlog.c permissions.c bridge.c
		affiliation.c credits.c links.c protocol.c samples.c unsent.c
	DEPS base io diag conf wire net auth router event)

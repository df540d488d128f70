thebes_module(gateway
	SOURCES gateways.c connection.c handshake.c hosts.c remotes.c announce.c subs.c replies.c send.c receive.c rules.c samples.c
	DEPS base io diag conf wire share net auth pull_tracker router event leaf PRIVATE_DEPS PkgConfig::JANSSON)

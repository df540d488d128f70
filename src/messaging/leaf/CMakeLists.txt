thebes_module(leaf
	SOURCES leafs.c connection.c greeting.c accept.c solicit.c remote.c redial.c reread.c ack_routes.c by_name.c subs.c guards.c sent_pulls.c link.c messages.c notices.c queues.c rules.c protocol.c
		samples.c accounts.c announce.c announce_acks.c table.c
	DEPS base jwt io diag conf wire share net auth pull_tracker quota router event PRIVATE_DEPS PkgConfig::JANSSON)

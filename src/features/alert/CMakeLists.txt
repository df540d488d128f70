thebes_module(alert
	SOURCES alerts.c deferral.c definition.c triggers.c alert_state.c patch.c watch.c isolation.c alert_sender.c delivery.c message.c oauth.c smtp.c smtp_reply.c mail_queue.c
		requests.c
	DEPS base io diag conf net http log auth local relay catalogue station stations membership task api region
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL)

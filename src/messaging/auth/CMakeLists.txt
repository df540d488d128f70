# Only the interface of io: node links the implementation.
thebes_module(auth
	SOURCES account.c policy.c guard.c permission.c patterns.c replies.c station_rights.c manage.c revocation.c creator.c refusals.c by_name.c named_acks.c channels.c requests.c domain.c secret.c certificate.c describe.c login.c stored_users.c
		delegation.c bodies.c sender.c viewer.c push_inboxes.c trust.c grant.c principal.c intersection.c jwt_login.c oidc_login.c waits.c zones.c
		checks.c password_cache.c throttle.c
	HOT permission.c patterns.c replies.c
	DEPS base jwt wire share router
	PRIVATE_DEPS PkgConfig::CRYPT PkgConfig::JANSSON PkgConfig::OPENSSL)

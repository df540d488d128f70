thebes_module(oidc SOURCES client.c jws.c judge.c oidc.c provider.c withdrawn.c
	DEPS base diag jwt expr conf net http auth
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL)

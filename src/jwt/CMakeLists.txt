thebes_module(jwt
	SOURCES nkey.c creds.c token.c claims.c template.c hours.c
	DEPS base
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL)

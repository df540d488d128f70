thebes_module(share SOURCES account_hash.c check.c claims.c names.c
	DEPS base wire jwt PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL)

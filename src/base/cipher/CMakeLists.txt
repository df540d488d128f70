thebes_module(cipher SOURCES cipher.c file.c DEPS base io PRIVATE_DEPS PkgConfig::OPENSSL)

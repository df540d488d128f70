thebes_module(cipher SOURCES cipher.c file.c text.c rounds.c DEPS base io PRIVATE_DEPS PkgConfig::OPENSSL APART rounds.c)

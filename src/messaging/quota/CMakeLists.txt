thebes_module(quota SOURCES token_bucket.c quotas.c gate.c exemption.c DEPS base io wire net router auth)

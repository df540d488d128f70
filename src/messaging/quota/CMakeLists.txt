thebes_module(quota SOURCES token_bucket.c quotas.c payer.c gate.c exemption.c DEPS base io diag wire net router auth)

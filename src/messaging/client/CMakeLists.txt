thebes_module(client SOURCES client.c clients.c ops.c metering.c preview.c sub.c ping.c closed.c entries.c roles.c trace.c DEPS base io diag wire net auth quota router event)

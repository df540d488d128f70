thebes_module(proxy SOURCES proxy.c frame.c send.c upstreams.c offers.c serve.c DEPS base io diag wire conf router auth pull_tracker routes peer stream)

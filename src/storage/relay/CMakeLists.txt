thebes_module(relay SOURCES relay.c envelope.c DEPS base io diag net auth router pull_tracker raft peer)

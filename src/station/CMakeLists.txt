thebes_module(station SOURCES stations.c limits.c pipeline.c admit.c publish.c subjects.c names.c replicas.c
	DEPS base io diag wire auth router raft peer relay stream consumer catalogue)

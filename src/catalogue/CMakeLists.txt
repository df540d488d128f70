thebes_module(catalogue SOURCES catalogue.c requests.c row.c names.c DEPS base io diag raft stream)

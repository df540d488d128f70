thebes_module(catalogue SOURCES catalogue.c requests.c row.c names.c schemas.c schema_requests.c users.c DEPS base schema io diag auth raft stream)

thebes_module(catalogue SOURCES catalogue.c accept_loss.c requests.c row.c names.c schemas.c schema_requests.c users.c
	object_table.c objects.c items.c removed_users.c
	DEPS base schema io diag wire auth raft stream PRIVATE_DEPS PkgConfig::JANSSON
	APART catalogue.c)

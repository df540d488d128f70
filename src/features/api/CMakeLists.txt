thebes_module(api
	SOURCES attachments.c table.c gather.c permits.c queue.c report_gather.c partitions.c replica_get.c secrets.c missing_secrets.c cluster.c owners.c answer.c answer_memory.c loss.c message_json.c request.c rights.c run_as.c update_check.c
	HOT message_json.c request.c
	DEPS base io diag wire conf router auth event local client raft relay stream consumer catalogue station membership
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL PkgConfig::SODIUM)

thebes_module(jetstream
	SOURCES acks.c backup/hold.c backup/record.c backup/restore.c backup/restore_dead_letters.c
		backup/restore_items.c backup/restore_owners.c backup/restore_parts.c backup/restore_unfinished.c backup/snapshot.c backup/snapshot_archive.c cluster.c consumers.c
		direct/batch.c direct/multi_last.c dispatch.c lists.c messages.c protection.c pulls/client_pulls.c pulls/dispatcher.c pulls/dispatchers.c
		pulls/pending_counts.c pulls/sub_pulls.c recover.c removals.c republish_rights.c rights.c group_rights.c creators.c scan.c text_search.c
		scan_views.c source_identity.c stream_claims.c streams.c strict.c subject_page.c job_counts.c
	HOT acks.c dispatch.c messages.c
	DEPS base expr auth quota event local gateway stream consumer backup station membership api accounts stations audit registry tier task flow mirror region query
	PRIVATE_DEPS PkgConfig::JANSSON PkgConfig::OPENSSL)

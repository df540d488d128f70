# Groups over libraft: our raft_io, guards, backfill. No other module includes libraft's header.
thebes_module(raft
	SOURCES groups.c group.c accept_loss.c apply.c raft_io.c inbound.c propose.c member.c doubt.c open_late.c progress.c restored.c vacate.c backfill.c snapshot_send.c snapshot_receive.c frame.c members.c
		confirm.c early.c fetch.c salvage.c salvage_tail.c repair.c inspect.c compare.c history.c divergence.c
		catchup_window.c job_ranking.c pipeline.c recent.c room.c slow_links.c
	DEPS base io diag log
	PRIVATE_DEPS PkgConfig::RAFT
	APART apply.c)

target_sources(thebes_web PRIVATE forward.c work.c stations.c station_report.c groups.c queues.c dead_letters.c schedules.c users.c administration.c cluster.c apply.c)

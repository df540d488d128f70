# Simulates src/base/io (time, network, disks). All simulations link thebes_sim.
add_library(thebes_sim STATIC sim.c sim_fiber.c sim_node.c sim_net.c sim_pipe.c sim_client.c sim_child.c sim_page.c sim_tree.c sim_disk.c)
target_include_directories(thebes_sim PUBLIC ${CMAKE_SOURCE_DIR}/tests ${THEBES_INCLUDES})
target_link_libraries(thebes_sim PUBLIC thebes_io thebes_base PRIVATE thebes_warnings)
add_library(thebes_few_rounds OBJECT few_rounds.c)
target_include_directories(thebes_few_rounds PRIVATE ${THEBES_INCLUDES})
target_link_libraries(thebes_few_rounds PRIVATE thebes_warnings)
target_link_libraries(thebes_sim INTERFACE $<TARGET_OBJECTS:thebes_few_rounds>)
# The fortified longjmp refuses to switch between the stacks of fibers.
set_source_files_properties(sim_fiber.c PROPERTIES COMPILE_OPTIONS -U_FORTIFY_SOURCE)

# log.h without a disk. An object library, so that its definitions take precedence over src/storage/log in a test that links both.
add_library(thebes_mem_log OBJECT mem/mem_log.c mem/mem_disk.c mem/mem_image.c mem/mem_install.c)
target_include_directories(thebes_mem_log PRIVATE ${CMAKE_SOURCE_DIR}/tests ${THEBES_INCLUDES})
target_link_libraries(thebes_mem_log PRIVATE thebes_warnings)

thebes_test(sim_disk SOURCES test_sim_disk.c LIBS thebes_sim)
thebes_test(sim_echo SOURCES test_sim_echo.c echo_server.c LIBS thebes_sim)
thebes_test(sim_node SOURCES test_sim_node.c LIBS thebes_sim)
thebes_test(sim_net SOURCES test_sim_net.c LIBS thebes_sim)

# Runs the seeds and the planted bugs of a simulator.
add_library(thebes_sim_batch OBJECT sim_batch.c)
target_link_libraries(thebes_sim_batch PUBLIC thebes_sim PRIVATE thebes_warnings INTERFACE $<TARGET_OBJECTS:thebes_bug_names>)

# Looks into encrypted stores.
add_library(thebes_sim_store STATIC sim_store.c)
target_include_directories(thebes_sim_store PRIVATE ${CMAKE_SOURCE_DIR}/src/storage/log)
target_link_libraries(thebes_sim_store PUBLIC thebes_sim thebes_log PRIVATE thebes_warnings)
thebes_test(sim_journal_dir SOURCES test_journal_dir.c sim_state.c LIBS thebes_sim MODULES log PRIVATE_OF log)
thebes_test(sim_encryption SOURCES test_encryption.c sim_state.c LIBS thebes_sim MODULES log PRIVATE_OF log)
thebes_test(sim_spool SOURCES test_spool.c sim_state.c LIBS thebes_sim MODULES log PRIVATE_OF log)
thebes_test(sim_pacer SOURCES test_pacer.c sim_state.c LIBS thebes_sim MODULES log PRIVATE_OF log)
thebes_test(sim_slow_disk SOURCES test_slow_disk.c sim_state.c LIBS thebes_sim MODULES log PRIVATE_OF log)

# The log alone: random histories against a reference model.
add_library(thebes_log_sim STATIC sim_state.c log/log_model.c log/log_world.c log/log_actor.c log/log_owner.c log/log_machine.c log/log_raft.c log/log_catalogue.c
	log/log_reader.c log/log_refill.c log/log_oracle.c log/log_damage.c log/log_ends.c)
target_include_directories(thebes_log_sim PUBLIC ${CMAKE_SOURCE_DIR}/src/storage/log)
target_link_libraries(thebes_log_sim PUBLIC thebes_sim_store thebes_log PRIVATE thebes_warnings)
add_executable(log_sim log/log_sim.c)
target_link_libraries(log_sim PRIVATE thebes_sim_batch thebes_log_sim thebes_warnings)

# The client of whole nodes, and what makes their stores old.
add_library(thebes_sim_age STATIC age/age.c age/age_streams.c age/kept_watch.c node/node_peer.c refusals.c)
target_include_directories(thebes_sim_age PRIVATE ${CMAKE_SOURCE_DIR}/src/storage/log)
target_link_libraries(thebes_sim_age PUBLIC thebes_sim_store thebes_node PRIVATE thebes_warnings)

# The whole node: clients, crashes and damage, compared with a reference model.
add_library(thebes_node_sim STATIC node/node_faults.c node/node_audit.c node/node_ops.c node/node_server.c node/node_model.c sim_state.c)
target_include_directories(thebes_node_sim PUBLIC ${CMAKE_SOURCE_DIR}/src/storage/log)
target_link_libraries(thebes_node_sim PUBLIC thebes_sim_age PRIVATE thebes_warnings)
add_executable(node_sim node/node_sim.c node/node_age.c node/node_recover.c)
target_link_libraries(node_sim PRIVATE thebes_sim_batch thebes_node_sim thebes_warnings)
thebes_test(sim_node_stories SOURCES test_node.c node/node_fixture.c LIBS thebes_node_sim)
thebes_test(sim_compaction SOURCES test_compaction.c node/node_fixture.c LIBS thebes_node_sim)
thebes_test(sim_dead_damage SOURCES test_dead_damage.c node/node_fixture.c LIBS thebes_node_sim)
thebes_test(sim_full_disk SOURCES test_full_disk.c node/node_fixture.c LIBS thebes_node_sim)
thebes_test(sim_refused_acks SOURCES test_refused_acks.c node/node_fixture.c LIBS thebes_node_sim)
thebes_test(sim_deleted_files SOURCES test_deleted_files.c node/node_fixture.c LIBS thebes_node_sim)
thebes_test(sim_early_acks SOURCES test_early_acks.c node/node_fixture.c LIBS thebes_node_sim)
thebes_test(sim_removals SOURCES test_removals.c node/node_fixture.c LIBS thebes_node_sim)

thebes_test(sim_cluster SOURCES test_cluster.c LIBS thebes_sim thebes_node)
thebes_test(sim_slow_links SOURCES test_slow_links.c slow_links_bed.c sim_state.c LIBS thebes_sim_age PRIVATE_OF monitor)
thebes_test(sim_members SOURCES test_members.c slow_links_bed.c sim_state.c LIBS thebes_sim_age)
thebes_test(sim_core_bursts SOURCES test_core_bursts.c slow_links_bed.c sim_state.c LIBS thebes_sim_age)
thebes_test(sim_queue_groups SOURCES test_queue_groups.c slow_links_bed.c sim_state.c LIBS thebes_sim_age)
thebes_test(sim_tenants SOURCES test_tenants.c slow_links_bed.c sim_state.c LIBS thebes_sim_age)
thebes_test(sim_packing SOURCES test_packing.c slow_links_bed.c sim_state.c LIBS thebes_sim_age)
thebes_test(sim_far_links SOURCES test_far_links.c slow_links_bed.c sim_state.c LIBS thebes_sim_age)
thebes_test(sim_full_memory SOURCES test_full_memory.c slow_links_bed.c sim_state.c LIBS thebes_sim_age PRIVATE_OF peer)

# Groups of replicas over the log itself, on the simulated disk and network.
add_executable(raft_sim raft/raft_sim.c raft/raft_scenarios.c raft/raft_node.c raft/raft_chain.c raft/raft_links.c raft/raft_disk_log.c sim_state.c)
target_include_directories(raft_sim PRIVATE ${CMAKE_SOURCE_DIR}/src/storage/raft)
target_link_libraries(raft_sim PRIVATE thebes_sim_batch thebes_sim_store thebes_raft thebes_log thebes_warnings)

# Three or five whole nodes with replicated streams, and their clients.
add_executable(cluster_sim cluster/cluster_sim.c cluster/cluster_options.c cluster/cluster_bugs.c
	cluster/cluster_nodes.c cluster/cluster_clients.c cluster/cluster_links.c cluster/cluster_scenarios.c cluster/cluster_age.c cluster/cluster_absences.c cluster/cluster_histories.c
	cluster/cluster_by_name.c cluster/cluster_dispatcher.c cluster/cluster_reads.c cluster/cluster_pages.c cluster/cluster_disks.c cluster/cluster_balance.c cluster/cluster_scrub.c cluster/cluster_dead_letters.c cluster/cluster_retries.c cluster/cluster_cancel.c cluster/cluster_job_ids.c cluster/cluster_results.c cluster/cluster_schemas.c cluster/cluster_users.c
	cluster/cluster_large_groups.c cluster/cluster_tombstones.c cluster/cluster_leases.c cluster/cluster_recurring.c cluster/cluster_priorities.c cluster/cluster_backlog.c cluster/cluster_backlog_model.c
	cluster/cluster_objects.c cluster/cluster_audit_log.c cluster/cluster_origins.c cluster/cluster_schedules.c cluster/cluster_batches.c cluster/cluster_backups.c cluster/cluster_stations.c cluster/cluster_pump.c cluster/cluster_early.c cluster/cluster_flows.c cluster/cluster_windows.c cluster/cluster_devices.c cluster/cluster_mirrors.c cluster/cluster_regions.c cluster/cluster_region_states.c cluster/cluster_region_locals.c cluster/cluster_region_restores.c cluster/cluster_restores.c cluster/cluster_alerts.c cluster/cluster_tiers.c cluster/cluster_tier_forks.c cluster/cluster_bucket.c sim_state.c)
target_include_directories(cluster_sim PRIVATE ${CMAKE_SOURCE_DIR}/src/storage/log ${CMAKE_SOURCE_DIR}/src/features/tier ${CMAKE_SOURCE_DIR}/src/features/region ${CMAKE_SOURCE_DIR}/src/features/mqtt_store)
target_link_libraries(cluster_sim PRIVATE thebes_sim_batch thebes_sim_age PkgConfig::JANSSON thebes_warnings)

# A work queue against a model that follows the manual.
add_executable(queue_sim queue/queue_sim.c queue/queue_ops.c queue/queue_checks.c queue/queue_world.c queue/queue_model.c slow_links_bed.c sim_state.c)
target_link_libraries(queue_sim PRIVATE thebes_sim_batch thebes_sim_age PkgConfig::JANSSON ${CMOCKA_LIBRARY} thebes_warnings)

# What scripts/test runs in the optimised build.
get_property(tests DIRECTORY PROPERTY TESTS)
add_custom_target(simulators DEPENDS log_sim node_sim raft_sim cluster_sim queue_sim ${tests})

thebes_test(unit_consumer_config SOURCES test_config.c MODULES consumer PRIVATE_OF consumer)
thebes_test(unit_consumer_seq_set SOURCES test_seq_set.c MODULES consumer PRIVATE_OF consumer)
thebes_test(unit_consumer_pending_map SOURCES test_pending_map.c MODULES consumer PRIVATE_OF consumer)
thebes_test(unit_consumer_ack_parse SOURCES test_ack_parse.c MODULES consumer PRIVATE_OF consumer)
thebes_test(unit_consumer_pull_request SOURCES test_pull_request.c MODULES consumer LIBS PkgConfig::JANSSON)
# These tests use a client connection to a simulated node, whose time is exact except for the network.
thebes_test(unit_consumer_pull SOURCES test_pull.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)
thebes_test(unit_consumer_push SOURCES test_push.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)
thebes_test(unit_consumer_again SOURCES test_again.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)
thebes_test(unit_consumer_given_up SOURCES test_given_up.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)
thebes_test(unit_consumer_missed SOURCES test_missed.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)
thebes_test(unit_consumer_missed_ranges SOURCES test_missed_ranges.c MODULES consumer PRIVATE_OF consumer)
thebes_test(unit_consumer_retries SOURCES test_retries.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)
thebes_test(unit_consumer_lanes SOURCES test_lanes.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)
thebes_test(unit_consumer_fairness SOURCES test_fairness.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c
	LIBS thebes_node_sim)
thebes_test(unit_consumer_failures SOURCES test_failures.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)
thebes_test(unit_consumer_record SOURCES test_record.c MODULES consumer PRIVATE_OF consumer LIBS thebes_sim)
# The tests replace functions of the stream and the router.
thebes_test(unit_consumer_refused SOURCES test_refused.c MODULES consumer PRIVATE_OF consumer LIBS thebes_sim
	PkgConfig::JANSSON
	-Wl,--wrap=stream_reserve_for_dependent,--wrap=stream_disk_admits
	-Wl,--wrap=stream_propose_consumer,--wrap=stream_sync,--wrap=stream_is_live,--wrap=stream_config,--wrap=stream_catalogue_config,--wrap=stream_doubt,--wrap=router_publish
	-Wl,--wrap=stream_sweep_without_interest,--wrap=router_has_interest,--wrap=stream_state,--wrap=stream_time_search_start
	-Wl,--wrap=stream_consumers_may_grow,--wrap=stream_inflight_last_seq)
thebes_test(unit_consumer_work SOURCES test_work.c MODULES consumer PRIVATE_OF consumer LIBS thebes_sim
	-Wl,--wrap=stream_reserve_for_dependent,--wrap=stream_disk_admits
	-Wl,--wrap=stream_propose_consumer,--wrap=stream_is_live,--wrap=stream_config,--wrap=stream_catalogue_config,--wrap=stream_doubt,--wrap=router_publish
	-Wl,--wrap=router_has_interest,--wrap=router_has_receiver,--wrap=router_is_congested,--wrap=stream_state,--wrap=stream_count_begin,--wrap=stream_count_more,--wrap=stream_count_is_past,--wrap=stream_next_candidate,--wrap=stream_read_now,--wrap=stream_read_release
	-Wl,--wrap=group_needs_confirmation,--wrap=group_status,--wrap=stream_has_early_acks,--wrap=stream_step_share,--wrap=fair_step_queue)
thebes_test(unit_consumer_interest SOURCES test_interest.c MODULES consumer PRIVATE_OF consumer LIBS thebes_sim
	-Wl,--wrap=stream_reserve_for_dependent,--wrap=stream_disk_admits
	-Wl,--wrap=stream_propose_consumer,--wrap=stream_is_live,--wrap=stream_config,--wrap=stream_catalogue_config,--wrap=stream_doubt,--wrap=router_publish
	-Wl,--wrap=router_has_interest,--wrap=router_has_receiver,--wrap=router_is_congested,--wrap=stream_state,--wrap=stream_count_begin,--wrap=stream_count_more,--wrap=stream_count_is_past,--wrap=stream_next_candidate,--wrap=stream_read_now,--wrap=stream_read_release
	-Wl,--wrap=group_needs_confirmation,--wrap=group_status,--wrap=stream_step_share)
thebes_test(unit_consumer_outbox SOURCES test_outbox.c ${CMAKE_SOURCE_DIR}/tests/sim/node/node_fixture.c LIBS thebes_node_sim)

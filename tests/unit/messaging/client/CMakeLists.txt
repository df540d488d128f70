# Sessions in the simulator: timing (login, PING, stalls) and closing. tests/wire has the protocol.
foreach(part session flow roles metering leases)
	thebes_test(unit_client_${part} SOURCES test_${part}.c MODULES client LIBS thebes_sim)
endforeach()

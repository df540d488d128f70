# One test per source file of auth; account is tested with policy.
foreach(part policy permission patterns replies secret certificate login checks oidc_login station_rights named_acks stored_users delegation)
	thebes_test(unit_auth_${part} SOURCES test_${part}.c MODULES auth io PRIVATE_OF auth)
endforeach()

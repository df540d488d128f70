# One folder per kind of test.

# gold links the 240 test programs in half the time.
include(CheckLinkerFlag)
check_linker_flag(C -fuse-ld=gold HAVE_GOLD)
if(HAVE_GOLD AND (THEBES_SANITIZE OR THEBES_UNITY))
	add_link_options(-fuse-ld=gold)
endif()

add_subdirectory(sim)
add_subdirectory(bench)
add_custom_target(unit_tests DEPENDS thebes_generate) # each test of the next two folders adds itself
add_subdirectory(unit)
add_subdirectory(wire)
if(THEBES_TESTS)
	add_subdirectory(fuzz)
	add_subdirectory(reference)
endif()
